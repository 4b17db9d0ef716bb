# An application with named voters: each pod has the same name and the same disk after a restart. app.yaml needs neither.
# Account, role, cookie and network policy are those of app.yaml, and so are the probes.
#
# In the application, for nodes app@app-0.voters.default.svc.cluster.local and so on:
#   let voter = fn(n) { "app_remora@app-" <> n <> ".voters.default.svc.cluster.local" }
#   remora.new()
#   |> remora.discover(
#     discovery.kubernetes("app", "default")
#     |> discovery.with_service("voters")
#     |> discovery.with_addressing(discovery.Hostname),
#   )
#   |> remora.with_membership(membership.default_options())
#   |> remora.with_election(
#     election.default_options()
#     |> election.with_voters(list.map(["0", "1", "2"], voter))
#     |> election.with_state_dir("/data/election"),
#   )
apiVersion: v1
kind: Service
metadata:
  name: voters
spec:
  clusterIP: None
  # Nodes have to meet before they are ready.
  publishNotReadyAddresses: true
  selector:
    app: voters
  ports:
    - name: epmd
      port: 4369
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: app
spec:
  serviceName: voters
  replicas: 3
  # The first alone has no majority, and would not become ready.
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      app: voters # and not among the pods of app.yaml, which have other names
  template:
    metadata:
      labels:
        app: voters
    spec:
      serviceAccountName: app
      terminationGracePeriodSeconds: 45
      securityContext:
        fsGroup: 65532
      containers:
        - name: app
          image: app
          command: [sh, -ec]
          args:
            - |
              # With fsGroup each mount lets the group write everywhere, and remora refuses a folder that others may write.
              [ ! -d /data/election ] || chmod -R go-w /data/election
              export HOME=/tmp # the VM reads its cookie there; ps would show one in -setcookie
              (umask 077 && printf %s "$REMORA_COOKIE" >~/.erlang.cookie)
              ERL_FLAGS="-name $NODE" exec /app/entrypoint.sh run
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: NODE
              value: app@$(POD_NAME).voters.default.svc.cluster.local
            - name: REMORA_COOKIE # for the VM, and for `remora` when it asks this node
              valueFrom:
                secretKeyRef:
                  name: app-cookie
                  key: cookie
          readinessProbe:
            exec:
              command: [remora, probe, --quorum, "3"]
            timeoutSeconds: 5
          livenessProbe:
            exec:
              command: [sh, -c, 'exec remora probe --alive "$NODE"']
            initialDelaySeconds: 20
            timeoutSeconds: 10
          lifecycle:
            preStop:
              exec:
                command: [sh, -c, 'remora drain --within 20; sleep 5']
          volumeMounts:
            - name: data
              mountPath: /data
          securityContext:
            allowPrivilegeEscalation: false
            runAsNonRoot: true
            runAsUser: 65532 # without it, an image whose user is root or a name does not start
            capabilities:
              drop: [ALL]
            seccompProfile:
              type: RuntimeDefault
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests:
            storage: 100Mi
