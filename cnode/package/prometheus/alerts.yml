# Alerts for remora nodes (`remora run --metrics`), for `rule_files` of Prometheus. test/beam/face_SUITE.erl tries them.
# What each metric means: cnode/doc/metrics.md.
groups:
  - name: remora
    rules:
      - alert: RemoraNodeDown
        expr: up{job=~".*remora.*"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          description: "The program has exited, is hung, or is unreachable. Check its log."
      - alert: RemoraNoLeader
        expr: max without (kind) (remora_problems{kind="leader"}) > 0 or remora_election_has_leader == 0
        for: 30s
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} knows no leader"
          description: "A leader needs a connected majority of the voters, or the Kubernetes Lease. `remora doctor` names the cause."
      - alert: RemoraCutOff
        expr: max by (instance) (remora_problems{kind="minority"}) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} sees less than half of the members"
          description: "It is on the minority side of a partition, so /readyz fails."
      - alert: RemoraUnhealthy
        expr: remora_problems{kind=~"starting|vm|link|scope|voter|election_name|singleton|entities|entity_store|service"} > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has a problem of the kind {{ $labels.kind }}"
          description: "`remora status` of that node names it, and says what to do."
      - alert: RemoraEntitiesFailToStart
        expr: remora_problems{kind="entity_starts"} > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "entities fail to start on {{ $labels.instance }}"
          description: "`remora entities` names the keys and the reason. Check what the start function needs, such as its database."
      - alert: RemoraEntitiesCrash
        expr: remora_problems{kind="entity_crashes"} > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "entities keep crashing on {{ $labels.instance }}"
          description: "`remora entities` names the keys and where they fail. Fix the code, or the state or message that causes it."
      - alert: RemoraEntitiesOverloaded
        expr: remora_problems{kind="entity_overload"} > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "entities are overloaded on {{ $labels.instance }}"
          description: "`remora entities` names the keys. Unless they wait for a slow database, make the handler faster, send less, or spread the work over more keys."
      - alert: RemoraEntitiesLoseMessages
        expr: increase(remora_entity_dropped_messages_total[5m]) > 0 or increase(remora_entity_abandoned_messages_total[5m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "messages for {{ $labels.name }} were lost on {{ $labels.instance }}"
          description: "The VM's log has the keys and the cause. Use a call with retries where a message must not be lost."
      - alert: RemoraDurableSendsLate
        # Callers are refused only when a backlog is full, so the age warns first. A burst or a deploy ends within the minute.
        expr: remora_durable_oldest_send_age_seconds > 10
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "sends of {{ $labels.name }} have waited for {{ $value | humanizeDuration }} on {{ $labels.instance }}"
          description: "`remora doctor` names a failing send, a slow receiver or a failing database. remora_durable_pending_sends shows whether the backlog grows."
      - alert: RemoraConnectionsFlap
        # A node that stops or restarts is no flap.
        expr: sum by (instance) (rate(remora_peer_reconnections_total[10m])) * 600 > 10
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} keeps losing connections"
          description: "The label reason of remora_peer_losses_total says why."
      - alert: RemoraRestarts
        # Its peers cannot tell a VM that keeps crashing from one that is deployed.
        expr: changes(process_start_time_seconds{job=~".*remora.*"}[10m]) > 3
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} keeps restarting"
          description: "The program or its VM keeps exiting. Check the VM's log."
      - alert: RemoraSlowPeer
        expr: max by (instance, peer) (remora_peer_busy) == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.peer }} does not read what {{ $labels.instance }} sends"
          description: "Senders wait for it. At outbox-bytes-max its connection is closed."
      - alert: RemoraSuspicions
        expr: rate(remora_suspicions_total[5m]) * 60 > 5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} keeps suspecting members"
          description: "Datagrams are lost, or hosts are short of CPU time."
      - alert: RemoraDiscoveryFails
        expr: remora_discovery_source_up == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: {{ $labels.source }} does not answer"
          description: "Existing connections stay, but new nodes are not found. `remora status` has the last answer."
      - alert: RemoraCertificateExpires
        expr: remora_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        labels: {severity: warning}
        annotations:
          summary: "a certificate in the chain of {{ $labels.instance }} has less than 14 days left"
          description: "`remora status` names it. After its end, nodes that verify it cannot connect, and their applications cannot start."
      - alert: RemoraLimitNear
        expr: remora_limit_used_ratio > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}: {{ $labels.limit }} is {{ $value | humanizePercentage }} full"
          description: "Requests beyond the limit are refused. cnode/doc/operations.md has the settings."
      - alert: RemoraLoopLate
        expr: histogram_quantile(0.99, sum by (instance, le) (rate(remora_loop_delay_seconds_bucket[5m]))) > 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is late by more than 100 ms"
          description: "The host is short of CPU time, or the program is blocked. Leases and probes may time out."
