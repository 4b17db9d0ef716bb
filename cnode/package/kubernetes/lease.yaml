# A singleton with any number of replicas, including one and two. The holder of the Lease `app` leads, so there are no voters.
#
# In the application:
#   remora.new()
#   |> remora.with_election(
#     election.default_options() |> election.with_kubernetes_lease("app"),
#   )
#
# This is the least that a singleton needs: pods that are not connected are standbys for the holder of the Lease. To connect them,
# so that all can call it and it moves within milliseconds, keep the Role and the RoleBinding, and take the rest from app.yaml.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: app
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: remora-lease
rules:
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [create] # Kubernetes cannot restrict this verb to a name.
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    resourceNames: [app]
    verbs: [get, update]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: remora-lease
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: remora-lease
subjects:
  - kind: ServiceAccount
    name: app
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: app
spec:
  replicas: 2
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
              export HOME=/tmp # The VM reads its cookie there. One that OTP makes up can be guessed.
              (umask 077 && od -An -N20 -tx1 /dev/urandom | tr -d ' \n' >~/.erlang.cookie)
              ERL_FLAGS="-name app@$POD_IP" exec /app/entrypoint.sh run
          env:
            - name: POD_IP
              valueFrom:
                fieldRef:
                  fieldPath: status.podIP
          # As for app.yaml, `remora` must be in PATH.
          readinessProbe:
            exec:
              command: [sh, -c, 'HOME=/tmp remora probe']
            timeoutSeconds: 5
          livenessProbe:
            exec:
              command: [sh, -c, 'HOME=/tmp remora probe --alive "app@$POD_IP"']
            initialDelaySeconds: 20
            timeoutSeconds: 10
          # The container ends with its VM, so the Lease is released first.
          lifecycle:
            preStop:
              exec:
                command: [sh, -c, 'HOME=/tmp remora drain --within 20; sleep 5']
          securityContext:
            allowPrivilegeEscalation: false
            runAsNonRoot: true
            runAsUser: 65532
            capabilities:
              drop: [ALL]
            seccompProfile:
              type: RuntimeDefault
---
# No other pod needs the ports of epmd, the VM or the companion. This lets nobody in, at any port: add a rule for those of your
# application, and one for the metrics. The policy of app.yaml has the same name, and replaces this one.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: app-distribution
spec:
  podSelector:
    matchLabels:
      app: app
  policyTypes: [Ingress]
