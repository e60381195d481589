# Not run on Kubernetes. tests/install runs the commands and the configuration below, with four processes for the pods.
#
# Four nodes, three copies of each key, with TLS and users (security.md). Build packaging/Containerfile, set `image`, then,
# in a directory that you keep:
#
#   kubectl apply -f kubernetes.yaml
#   kubectl get configmap quorate -o 'jsonpath={.data.cluster\.toml}' > cluster.toml
#   kvctl cert init --host quorate-clients
#   kvctl user add admin --read '*' --write '*' --operate --write-secret admin.secret
#   kubectl create secret generic quorate --from-file={ca.crt,users.toml,admin.secret} --from-file=quorate-{0..3}.{crt,key}
#
# The pods wait for the Secret. Then `kubectl exec quorate-0 -- /kvctl status` works, as admin. Nodes reload a changed Secret
# without a restart. Each pod can read the keys of all four; ca.key stays with you.
#
# Redis clients use quorate-clients:7379, HTTP clients quorate-clients:7380, native clients the pods' names. All need ca.crt
# and a user. Clients in other namespaces need a further --host, such as quorate-clients.NAMESPACE.svc.
apiVersion: v1
kind: ConfigMap
metadata:
  name: quorate
data:
  cluster.toml: |
    [cluster]
    name = "quorate"

    [server]
    listen_host = "::"
    # A pod gets SIGTERM before it is removed from the endpoints.
    stop_delay = "5s"

    [tls]
    mode = "required"
    ca = "ca.crt"
    cert = "{node}.crt"
    key = "{node}.key"

    [auth]
    users_file = "users.toml"

    [[node]]
    id = "quorate-0"
    addr = "quorate-0.quorate:7381"
    resp_addr = "quorate-0.quorate:7379"
    http_addr = "quorate-0.quorate:7380"

    [[node]]
    id = "quorate-1"
    addr = "quorate-1.quorate:7381"
    resp_addr = "quorate-1.quorate:7379"
    http_addr = "quorate-1.quorate:7380"

    [[node]]
    id = "quorate-2"
    addr = "quorate-2.quorate:7381"
    resp_addr = "quorate-2.quorate:7379"
    http_addr = "quorate-2.quorate:7380"

    [[node]]
    id = "quorate-3"
    addr = "quorate-3.quorate:7381"
    resp_addr = "quorate-3.quorate:7379"
    http_addr = "quorate-3.quorate:7380"
---
# The pods' names. A pod is ready only when it reaches its peers, so the names must resolve before that.
apiVersion: v1
kind: Service
metadata:
  name: quorate
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: quorate}
  ports:
    - {name: native, port: 7381}
---
# The pods that are ready.
apiVersion: v1
kind: Service
metadata:
  name: quorate-clients
spec:
  selector: {app: quorate}
  ports:
    - {name: redis, port: 7379}
    - {name: http, port: 7380}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: quorate
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: quorate}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: quorate
spec:
  serviceName: quorate
  # One for each [[node]] above.
  replicas: 4
  # By default the second pod would wait for the first, which is never ready alone.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {app: quorate}
  template:
    metadata:
      labels: {app: quorate}
    spec:
      terminationGracePeriodSeconds: 90
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app: quorate}
      containers:
        - name: replica
          image: registry.example.org/quorate:0.9.0
          # For /kvctl. The node needs no user.
          env:
            - {name: KV_USER, value: admin}
            - {name: KV_SECRET_FILE, value: /etc/quorate/admin.secret}
          ports:
            - {name: redis, containerPort: 7379}
            - {name: http, containerPort: 7380}
            - {name: native, containerPort: 7381}
          # /health needs neither TLS nor a user. A restarted pod is ready once its peers have connected to its new address.
          readinessProbe:
            httpGet: {path: /health/serving, port: http}
            periodSeconds: 2
          # It succeeds during recovery, so no startup probe is needed.
          livenessProbe:
            httpGet: {path: /health/live, port: http}
            timeoutSeconds: 5
          resources:
            # A node uses up to three quarters of its limit.
            requests: {cpu: 500m, memory: 1Gi}
            limits: {memory: 1Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - {name: config, mountPath: /etc/quorate}
            - {name: data, mountPath: /var/lib/quorate}
      volumes:
        - name: config
          projected:
            # 0440: the node reads by fsGroup.
            defaultMode: 288
            sources:
              - configMap: {name: quorate}
              - secret: {name: quorate}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 10Gi}
