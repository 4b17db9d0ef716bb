# An application whose VMs start their own companions. The manual (kubernetes.md) has its options and its image, in
# which `remora` must be in PATH for the probes.
#
#   kubectl create secret generic app-cookie --from-literal=cookie="$(openssl rand -hex 20)"
#   kubectl apply -f app.yaml
#
# Keep `replicas` equal to the application's cluster size. With fewer than three replicas, prefer lease.yaml.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: app
---
# What discovery reads, and nothing else. To select pods by their own labels, add `list` and `watch` of pods.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: remora-discovery
rules:
  - apiGroups: [discovery.k8s.io]
    resources: [endpointslices]
    verbs: [get, list, watch]
  - apiGroups: [""] # for with_endpoints
    resources: [endpoints]
    verbs: [get, list]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: remora-discovery
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: remora-discovery
subjects:
  - kind: ServiceAccount
    name: app
---
apiVersion: v1
kind: Service
metadata:
  name: app
spec:
  clusterIP: None
  # Nodes have to meet before they are ready, and readiness may wait for them.
  publishNotReadyAddresses: true
  selector:
    app: app
  ports:
    - name: epmd
      port: 4369
---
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
      containers:
        - name: app
          image: app
          command: [sh, -ec]
          args:
            - |
              export HOME=/tmp # the VM reads its cookie there; ps would show one in -setcookie
              (umask 077 && printf %s "$REMORA_COOKIE" >~/.erlang.cookie)
              ERL_FLAGS="-name app@$POD_IP" exec /app/entrypoint.sh run
          env:
            - name: POD_IP
              valueFrom:
                fieldRef:
                  fieldPath: status.podIP
            - name: REMORA_COOKIE # for the VM, and for `remora` when it asks this node
              valueFrom:
                secretKeyRef:
                  name: app-cookie
                  key: cookie
          # The companion knows whether its node is in the cluster; a VM that hangs is started again.
          readinessProbe:
            exec:
              command: [remora, probe]
            timeoutSeconds: 5
          livenessProbe:
            exec:
              command: [sh, -c, 'exec remora probe --alive "app@$POD_IP"']
            initialDelaySeconds: 20
            timeoutSeconds: 10
          # Hand off leadership and entities before SIGTERM. Proxies need a few seconds to stop sending requests.
          lifecycle:
            preStop:
              exec:
                command: [sh, -c, 'remora drain --within 20; sleep 5']
          securityContext:
            allowPrivilegeEscalation: false
            runAsNonRoot: true
            runAsUser: 65532 # without it, an image whose user is root or a name does not start
            capabilities:
              drop: [ALL]
            seccompProfile:
              type: RuntimeDefault
---
# Whoever reaches these ports and has the cookie can run code in every VM. This lets nobody else in, at any port: add a rule
# for those of your application, and one for the metrics.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: app-distribution
spec:
  podSelector:
    matchExpressions: &nodes [{key: app, operator: In, values: [app, voters]}]
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchExpressions: *nodes
