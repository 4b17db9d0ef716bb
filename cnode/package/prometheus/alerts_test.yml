# `promtool test rules alerts_test.yml`: each alert fires for what it is for, and a cluster that is well has none.
rule_files: [alerts.yml]
evaluation_interval: 30s
tests:
  - interval: 30s
    input_series:
      - {series: 'remora_election_has_leader{instance="a"}', values: '1x10 0x20'}
      - {series: 'remora_problems{instance="a",kind="minority"}', values: '0x10 1x20'}
      - {series: 'remora_limit_used_ratio{instance="a",limit="processes_max"}', values: '0.5x10 0.9x20'}
      - {series: 'remora_peer_busy{instance="a",peer="b@h"}', values: '0x10 1x20'}
      - {series: 'remora_problems{instance="a2",kind="link"}', values: '0x10 1x20'}
      - {series: 'remora_problems{instance="a2",kind="minority"}', values: '0x30'}
      - {series: 'remora_members{instance="a2",status="alive"}', values: '3x30'}
      - {series: 'remora_members{instance="a2",status="dead"}', values: '9x30'} # They were replaced.
    alert_rule_test:
      - {eval_time: 4m, alertname: RemoraUnhealthy, exp_alerts: []}
      - eval_time: 14m
        alertname: RemoraUnhealthy
        exp_alerts:
          - exp_labels: {severity: warning, instance: a2, kind: link}
            exp_annotations:
              summary: "a2 has a problem of the kind link"
              description: "`remora status` of that node names it, and says what to do."
      - {eval_time: 4m, alertname: RemoraNoLeader, exp_alerts: []}
      - {eval_time: 4m, alertname: RemoraCutOff, exp_alerts: []}
      - {eval_time: 4m, alertname: RemoraLimitNear, exp_alerts: []}
      - {eval_time: 4m, alertname: RemoraSlowPeer, exp_alerts: []}
      - eval_time: 14m
        alertname: RemoraNoLeader
        exp_alerts:
          - exp_labels: {severity: critical, instance: a}
            exp_annotations:
              summary: "a knows no leader"
              description: "A leader needs a connected majority of the voters, or the Kubernetes Lease. `remora doctor` names the cause."
      - eval_time: 14m
        alertname: RemoraCutOff
        exp_alerts:
          - exp_labels: {severity: critical, instance: a}
            exp_annotations:
              summary: "a sees less than half of the members"
              description: "It is on the minority side of a partition, so /readyz fails."
      - eval_time: 14m
        alertname: RemoraLimitNear
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, limit: processes_max}
            exp_annotations:
              summary: "a: processes_max is 90% full"
              description: "Requests beyond the limit are refused. cnode/doc/operations.md has the settings."
      - eval_time: 14m
        alertname: RemoraSlowPeer
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, peer: b@h}
            exp_annotations:
              summary: "b@h does not read what a sends"
              description: "Senders wait for it. At outbox-bytes-max its connection is closed."
  - interval: 30s
    input_series:
      - {series: 'remora_peer_losses_total{instance="visited",reason="connection_closed"}', values: '0+5x40'}
      - {series: 'remora_peer_reconnections_total{instance="visited"}', values: '0x40'}
      - {series: 'remora_peer_losses_total{instance="flapping",reason="connection_closed"}', values: '0+1x40'}
      - {series: 'remora_peer_reconnections_total{instance="flapping"}', values: '0+1x40'}
      - {series: 'process_start_time_seconds{job="remora",instance="deployed"}', values: '1x30 2x10'}
      - {series: 'process_start_time_seconds{job="remora",instance="crashing"}', values: '0+30x40'}
    alert_rule_test:
      - eval_time: 18m
        alertname: RemoraRestarts
        exp_alerts:
          - exp_labels: {severity: warning, job: remora, instance: crashing}
            exp_annotations:
              summary: "crashing keeps restarting"
              description: "The program or its VM keeps exiting. Check the VM's log."
      - eval_time: 18m
        alertname: RemoraConnectionsFlap
        exp_alerts:
          - exp_labels: {severity: warning, instance: flapping}
            exp_annotations:
              summary: "flapping keeps losing connections"
              description: "The label reason of remora_peer_losses_total says why."
  - interval: 30s
    input_series:
      - {series: 'remora_problems{instance="a",kind="entity_starts"}', values: '0x10 1x20'}
      - {series: 'remora_problems{instance="a",kind="entity_crashes"}', values: '0x10 1x20'}
      - {series: 'remora_problems{instance="a",kind="entity_overload"}', values: '0x10 1x20'}
      - {series: 'remora_entity_dropped_messages_total{instance="a",name="lots"}', values: '0x10 1x20'}
    alert_rule_test:
      - {eval_time: 4m, alertname: RemoraEntitiesFailToStart, exp_alerts: []}
      - eval_time: 8m
        alertname: RemoraEntitiesFailToStart
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, kind: entity_starts}
            exp_annotations:
              summary: "entities fail to start on a"
              description: "`remora entities` names the keys and the reason. Check what the start function needs, such as its database."
      - {eval_time: 4m, alertname: RemoraEntitiesCrash, exp_alerts: []}
      - eval_time: 8m
        alertname: RemoraEntitiesCrash
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, kind: entity_crashes}
            exp_annotations:
              summary: "entities keep crashing on a"
              description: "`remora entities` names the keys and where they fail. Fix the code, or the state or message that causes it."
      - {eval_time: 4m, alertname: RemoraEntitiesOverloaded, exp_alerts: []}
      - eval_time: 8m
        alertname: RemoraEntitiesOverloaded
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, kind: entity_overload}
            exp_annotations:
              summary: "entities are overloaded on a"
              description: "`remora entities` names the keys. Unless they wait for a slow database, make the handler faster, send less, or spread the work over more keys."
      - {eval_time: 4m, alertname: RemoraEntitiesLoseMessages, exp_alerts: []}
      - eval_time: 8m
        alertname: RemoraEntitiesLoseMessages
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, name: lots}
            exp_annotations:
              summary: "messages for lots were lost on a"
              description: "The VM's log has the keys and the cause. Use a call with retries where a message must not be lost."
  - interval: 30s
    input_series:
      - {series: 'remora_problems{instance="a",kind="entity_store"}', values: '0x10 1x20'}
    alert_rule_test:
      - {eval_time: 4m, alertname: RemoraUnhealthy, exp_alerts: []}
      - eval_time: 8m
        alertname: RemoraUnhealthy
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, kind: entity_store}
            exp_annotations:
              summary: "a has a problem of the kind entity_store"
              description: "`remora status` of that node names it, and says what to do."
  - interval: 15s
    input_series:
      - {series: 'remora_durable_oldest_send_age_seconds{instance="a",name="stuck"}', values: '0+15x12'}
      - {series: 'remora_durable_oldest_send_age_seconds{instance="a",name="behind"}', values: '0 20x11'}
      - {series: 'remora_durable_oldest_send_age_seconds{instance="a",name="burst"}', values: '0 15 30 45 60 0x7'}
      - {series: 'remora_durable_oldest_send_age_seconds{instance="a",name="deploy"}', values: '0 12 27 stale _ 14 2 16 1 0x3'}
      - {series: 'remora_durable_oldest_send_age_seconds{instance="a",name="busy"}', values: '3x12'}
    alert_rule_test:
      - {eval_time: 1m, alertname: RemoraDurableSendsLate, exp_alerts: []}
      - eval_time: 2m
        alertname: RemoraDurableSendsLate
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, name: stuck}
            exp_annotations:
              summary: "sends of stuck have waited for 2m 0s on a"
              description: "`remora doctor` names a failing send, a slow receiver or a failing database. remora_durable_pending_sends shows whether the backlog grows."
          - exp_labels: {severity: warning, instance: a, name: behind}
            exp_annotations:
              summary: "sends of behind have waited for 20s on a"
              description: "`remora doctor` names a failing send, a slow receiver or a failing database. remora_durable_pending_sends shows whether the backlog grows."
  - interval: 1m
    input_series:
      # That is 14 days and five minutes.
      - {series: 'remora_certificate_expiry_timestamp_seconds{instance="a"}', values: '1209900x10'}
    alert_rule_test:
      - {eval_time: 4m, alertname: RemoraCertificateExpires, exp_alerts: []}
      - eval_time: 8m
        alertname: RemoraCertificateExpires
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations:
              summary: "a certificate in the chain of a has less than 14 days left"
              description: "`remora status` names it. After its end, nodes that verify it cannot connect, and their applications cannot start."
