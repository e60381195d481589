# Not run on Kubernetes. tests/install runs the configuration below as four processes with the pods' host names.
#
# Four nodes, three copies of each key. Build packaging/Containerfile, set `image`, then:
#
#   kubectl apply -f kubernetes.yaml
#   kubectl exec quorate-0 -- /kvctl status
#
# Redis clients use quorate-clients:7379, HTTP clients quorate-clients:7380, native clients the pods' names.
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
  # A restarted pod is ready before its peers' cached DNS answers (30 s) have expired.
  minReadySeconds: 35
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
          image: registry.example.org/quorate:0.1.0
          ports:
            - {name: redis, containerPort: 7379}
            - {name: http, containerPort: 7380}
            - {name: native, containerPort: 7381}
          readinessProbe:
            httpGet: {path: /health/ready, port: http}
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
          configMap: {name: quorate}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 10Gi}
