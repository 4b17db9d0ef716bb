# Probes of BEAM nodes without remora: of RabbitMQ, of ejabberd and of a release of Phoenix. They say what such a node can say:
# that it answers, that its `global` is in sync, and with how many others it is connected. Put the program into the image:
#
#   COPY --from=remora /remora /usr/local/bin/remora
#
# It asks only nodes of the user that it runs as: the container runs as that user from the beginning. The rest of each object,
# storage and how the nodes find each other, is yours.
#
# A node is ready when it sees a majority. So all pods start at once, and are in DNS before they are ready: the headless service
# of each needs publishNotReadyAddresses, as this one has.
apiVersion: v1
kind: Service
metadata:
  name: rabbitmq
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app: rabbitmq
  ports:
    - name: epmd
      port: 4369
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: rabbitmq
spec:
  serviceName: rabbitmq
  podManagementPolicy: Parallel
  replicas: 3
  selector:
    matchLabels:
      app: rabbitmq
  template:
    metadata:
      labels:
        app: rabbitmq
    spec:
      securityContext:
        runAsNonRoot: true
        runAsUser: 999 # rabbitmq
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: rabbitmq
          image: rabbitmq
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop: [ALL]
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: RABBITMQ_USE_LONGNAME
              value: "true"
            - name: RABBITMQ_NODENAME
              value: rabbit@$(POD_NAME).rabbitmq.default.svc.cluster.local
          # Its node answers before it serves; that it listens is the last step of its start.
          startupProbe:
            tcpSocket:
              port: 5672
            failureThreshold: 60
          livenessProbe:
            exec:
              command: [sh, -c, 'exec remora probe --alive --cookie-file /var/lib/rabbitmq/.erlang.cookie "$RABBITMQ_NODENAME"']
            timeoutSeconds: 10
          readinessProbe:
            exec:
              command: [sh, -c, 'exec remora probe --quorum 3 --cookie-file /var/lib/rabbitmq/.erlang.cookie "$RABBITMQ_NODENAME"']
            timeoutSeconds: 5
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: ejabberd
spec:
  serviceName: ejabberd
  podManagementPolicy: Parallel
  replicas: 3
  selector:
    matchLabels:
      app: ejabberd
  template:
    metadata:
      labels:
        app: ejabberd
    spec:
      securityContext:
        runAsNonRoot: true
        runAsUser: 9000 # ejabberd
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: ejabberd
          image: ejabberd
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop: [ALL]
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            - name: ERLANG_NODE_ARG
              value: ejabberd@$(POD_NAME).ejabberd.default.svc.cluster.local
            - name: REMORA_COOKIE
              valueFrom:
                secretKeyRef:
                  name: ejabberd-cookie
                  key: cookie
            - name: ERLANG_COOKIE
              value: $(REMORA_COOKIE)
          startupProbe:
            tcpSocket:
              port: 5222
            failureThreshold: 60
          livenessProbe:
            exec:
              command: [sh, -c, 'exec remora probe --alive "$ERLANG_NODE_ARG"']
            timeoutSeconds: 10
          readinessProbe:
            exec:
              command: [sh, -c, 'exec remora probe --quorum 3 "$ERLANG_NODE_ARG"']
            timeoutSeconds: 5
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: phoenix
spec:
  replicas: 3
  selector:
    matchLabels:
      app: phoenix
  template:
    metadata:
      labels:
        app: phoenix
    spec:
      securityContext:
        runAsNonRoot: true
        runAsUser: 65534 # nobody
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: phoenix
          image: phoenix
          securityContext:
            allowPrivilegeEscalation: false
            capabilities:
              drop: [ALL]
          env:
            - name: POD_IP
              valueFrom:
                fieldRef:
                  fieldPath: status.podIP
            - name: RELEASE_DISTRIBUTION
              value: name
            - name: RELEASE_NODE
              value: shop@$(POD_IP)
            - name: RELEASE_COOKIE
              valueFrom:
                secretKeyRef:
                  name: phoenix-cookie
                  key: cookie
            - name: REMORA_COOKIE
              value: $(RELEASE_COOKIE)
          startupProbe:
            tcpSocket:
              port: 4000
            failureThreshold: 60
          livenessProbe:
            exec:
              command: [sh, -c, 'exec remora probe --alive "$RELEASE_NODE"']
            timeoutSeconds: 10
          readinessProbe:
            exec:
              command: [sh, -c, 'exec remora probe --quorum 3 "$RELEASE_NODE"']
            timeoutSeconds: 5
