# docs/operations/kubernetes.md explains how to use these values.

# Number of nodes, 3 to 64. Change it with `helm upgrade`, not with `kubectl scale`.
replicas: 3

image:
  # No image is published. Build packaging/Containerfile, and push it to your registry.
  repository: quorate
  # Empty: the appVersion of the chart.
  tag: ""
  pullPolicy: IfNotPresent
  # Names of Secrets.
  pullSecrets: []

# A node uses up to three quarters of its memory limit.
resources:
  requests: {cpu: 500m, memory: 1Gi}
  limits: {memory: 1Gi}

# Kubernetes refuses to change these in an existing StatefulSet.
persistence:
  size: 10Gi
  # Empty: the default class.
  storageClass: ""

# Sections of cluster.toml, such as `limits: {request_deadline: 5s}`. A change restarts the pods one by one.
config: {}

# The [[keyspace]] entries of cluster.toml by name, such as `jobs: {serial: true}`.
keyspaces:
  default: {}

auth:
  # Users with their permissions, as in a users file. Each gets a random secret, which upgrades keep.
  # The chart adds `admin`, who may do everything, and `monitor`, who may observe.
  users:
    app: {read: ["*"], write: ["*"]}
  # Helm adds your users to the one above. Set this to false to remove `app`.
  appUser: true
  # A Secret with users.toml, admin.secret and monitor.secret, in place of the generated one.
  existingSecret: ""

tls:
  # Who makes the certificate of the nodes: "chart", "cert-manager", or "secret" for existingSecret.
  source: chart
  # A Secret with ca.crt, tls.crt and tls.key.
  existingSecret: ""
  # The issuer for cert-manager, such as `{kind: ClusterIssuer, name: quorate}`. Empty: a new CA for this release.
  # Every server certificate of this issuer can join the cluster, so it must sign nothing else.
  issuerRef: {}
  # Further DNS names by which clients reach the nodes. With a wildcard, browsers also need their name in config.http.hosts.
  hosts: []

# The Service for Redis and HTTP clients.
service:
  type: ClusterIP
  annotations: {}
  # The appProtocol of all ports. Set "tls" with Istio, which takes a port called `http` for plain HTTP.
  appProtocol: ""

# Whether the nodes answer clients that are set up for Redis Sentinel, on port 26379 with the name `mymaster`.
# `config.resp` has its settings, such as `sentinel_open: true`. Clients get the name of a pod, so they must run in the cluster.
sentinel:
  enabled: false

# Limits who can connect to the nodes. Both lists have the peers of a NetworkPolicy, such as `podSelector: {matchLabels: {app: shop}}`.
networkPolicy:
  enabled: false
  # Who may use Redis and HTTP, including Prometheus. Empty: all pods of the namespace.
  clients: []
  # Who may use the port of kvctl and the Rust client, apart from the pods of this release.
  nativeClients: []

clusterDomain: cluster.local

# Whether pods must be spread evenly ("DoNotSchedule"), or only where that is possible ("ScheduleAnyway").
spread:
  zones: ScheduleAnyway
  machines: ScheduleAnyway

# These apply to the pods of the nodes.
podLabels: {}
podAnnotations: {}
affinity: {}
priorityClassName: ""
# It must be longer than stop_delay and drain_timeout together.
terminationGracePeriodSeconds: 90

# These apply to all pods, also to those of jobs.
nodeSelector: {}
tolerations: []
podSecurityContext:
  runAsNonRoot: true
  fsGroup: 65532
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
# Leaves out fsGroup, which OpenShift assigns itself.
openshift: false

# The pods that run kvctl: the hook, backups and `helm test`.
jobs:
  # Such as those that turn off the sidecar of a service mesh, which would keep a job from ending.
  podAnnotations: {}
  resources:
    requests: {cpu: 100m, memory: 128Mi}
    limits: {memory: 512Mi}

# The hook that moves the copies off the pods that an upgrade or a rollback will delete.
# Never lower `replicas` without it.
scaleHook:
  enabled: true
  # For tools that only render the chart, such as Argo CD: the number of nodes that the cluster has now. While it equals
  # `replicas`, a sync runs no hook. Update it after each sync that has changed `replicas`. 0: every sync runs the hook.
  currentReplicas: 0

# Both need the Prometheus Operator.
monitoring:
  podMonitor: false
  rules: false
  # The labels by which your Prometheus selects them.
  labels: {}

backup:
  enabled: false
  schedule: "0 3 * * *"
  # s3://BUCKET/PATH. Leave it empty to use existingClaim.
  to: ""
  # A PersistentVolumeClaim to keep the backups in.
  existingClaim: ""
  # Number of backups to keep.
  keep: 7
  # A Secret with variables such as AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_REGION and AWS_ENDPOINT_URL.
  existingSecret: ""
  # Further variables, such as `AWS_REGION: eu-west-1`.
  env: {}
  # The account of the backup's pods. The chart gives it no permissions in Kubernetes.
  serviceAccount:
    create: false
    # Empty: the name of the CronJob if the chart creates the account, and otherwise the default one.
    name: ""
    # Such as eks.amazonaws.com/role-arn.
    annotations: {}
  # The CA of the S3 server, from a ConfigMap or a Secret. It replaces the public CAs.
  ca: {configMap: "", secret: "", key: ca.crt}
  # Whether a backup goes on without nodes that are down, as long as it gets every write at QUORUM.
  skipDown: true
  # Further arguments of `kvctl backup`, such as ["--limit", "20MiB"].
  args: []
  # A backup that takes longer is ended, so that it does not hold back the later ones.
  activeDeadlineSeconds: 43200
