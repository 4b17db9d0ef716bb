# The companion as a container of its own beside the VM, from cnode/package/container/Containerfile: it is updated apart from
# the application, and has its own limits. Account, role, service, cookie and network policy are those of app.yaml, and so is the
# application's image, with `remora` in PATH. All containers run as one user, because only that user may drain the companion.
#
# In the application:
#   remora.new() |> remora.with_binary(binary.managed_elsewhere("app_remora@" <> pod_ip))
apiVersion: apps/v1
kind: Deployment
metadata:
  name: app
spec:
  replicas: 3
  selector:
    matchLabels:
      app: app
  template:
    metadata:
      labels:
        app: app
    spec:
      serviceAccountName: app
      terminationGracePeriodSeconds: 45
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      # Sidecars start in this order, and before the application (Kubernetes 1.29 and later).
      initContainers:
        # The VM would start epmd, too, but the companion registers before.
        - name: epmd
          image: app
          command: [epmd]
          restartPolicy: Always
          startupProbe:
            tcpSocket:
              port: 4369
            periodSeconds: 1
          securityContext: &restricted
            allowPrivilegeEscalation: false
            capabilities:
              drop: [ALL]
        - name: companion
          image: remora
          args:
            - run
            - --name=app_remora@$(POD_IP)
            - --app-node=app@$(POD_IP)
            - --discover=kubernetes:app@default/app
            - --membership
            - --election
            - --cluster-size=3
            - --log-format=json
          restartPolicy: Always
          env: &environment
            - name: POD_IP
              valueFrom:
                fieldRef:
                  fieldPath: status.podIP
            - name: REMORA_COOKIE
              valueFrom:
                secretKeyRef:
                  name: app-cookie
                  key: cookie
          livenessProbe:
            exec:
              command: [/remora, probe, --alive]
            initialDelaySeconds: 20
            timeoutSeconds: 10
          resources:
            limits:
              memory: 128Mi
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
      containers:
        - name: app
          image: app
          command: [sh, -ec]
          args:
            - |
              export HOME=/tmp # the VM reads its cookie there; ps would show one in -setcookie
              (umask 077 && printf %s "$REMORA_COOKIE" >~/.erlang.cookie)
              ERL_FLAGS="-name app@$POD_IP" exec /app/entrypoint.sh run
          env: *environment
          # The sidecar starts first, so readiness also asks for its connection to the VM.
          readinessProbe:
            exec:
              command: [sh, -c, 'exec remora probe --sees "app@$POD_IP"']
            timeoutSeconds: 5
          livenessProbe:
            exec:
              command: [sh, -c, 'exec remora probe --alive "app@$POD_IP"']
            initialDelaySeconds: 20
            timeoutSeconds: 10
          # The hook belongs to this container, because one of the sidecar would not delay the VM's SIGTERM.
          lifecycle:
            preStop:
              exec:
                command: [sh, -c, 'remora drain --within 20; sleep 5']
          securityContext: *restricted
