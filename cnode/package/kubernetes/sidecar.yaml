# The companion as a container of its own beside the VM, from cnode/package/container/Containerfile: it is updated apart from
# the application, and has its own limits. Account, role, service, cookie and network policy are those of app.yaml.
#
# In the application:
#   remora.new() |> remora.with_binary(binary.managed_elsewhere("companion@" <> pod_ip))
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
            - --name=companion@$(POD_IP)
            - --app-node=app@$(POD_IP)
            - --discover=kubernetes:app@default/app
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
          securityContext: *restricted
