# 1 gives a replica set, and more give a cluster. A release cannot change between the two.
shards: 1
# Of each shard. There are shards * (1 + replicas) pods, but at least three.
replicas: 2

# The objects are named RELEASE-holdfast, or RELEASE-ALIAS in a dependency with an alias. Set these
# only at installation: other names would mean new, empty volumes, so `helm upgrade` refuses them.
nameOverride: ""
fullnameOverride: ""
# On all objects and pods.
commonLabels: {}

image:
  registry: ""
  repository: holdfast
  # The chart's appVersion by default. A digest takes its place.
  tag: ""
  digest: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

resources:
  requests: {cpu: 250m, memory: 1Gi}
  limits: {memory: 1Gi}
# maxmemory as a share of the memory limit. The rest is for buffers and fragmentation.
maxmemoryPercent: 70

# Further directives, as in redis.conf. They override the chart's.
config: ""

persistence:
  # Without volumes, the data survives as long as one copy of it is running.
  enabled: true
  # With everysec, writes do not wait for the disks, but the last second is lost if all copies crash.
  appendfsync: always
  # To raise it later, see "Grow the volumes" in the manual.
  size: 8Gi
  storageClass: ""

auth:
  # The clients' password. It is generated if it is empty, and then kept across upgrades.
  password: ""
  # Accepted too, while the clients change to a new password.
  previousPassword: ""
  # Instead of those two, a Secret with the keys `password` and `peer-password`.
  existingSecret: ""
  # That Secret has `previous-password` too.
  hasPreviousPassword: false
  # The ACL rules of the clients' user. By default, it has all keys and channels, and cannot change
  # the servers. The tools in the pods are the user holdfast-admin, which has the `peer-password`.
  defaultRules: ""
  # Further users, with their ACL rules. The Secret has the password as `user-NAME`.
  #   app: "~app:* &* +@all -@dangerous"
  users: {}

tls:
  # A Secret with tls.crt, tls.key and ca.crt turns TLS on. The servers reload it when it changes.
  secret: ""
  requireClientCertificates: false

# Both Services also take loadBalancerClass and loadBalancerSourceRanges.
service:
  type: ClusterIP
  annotations: {}
  # HOST:PORT to which a stopping pod sends the clients that ask for maintenance notifications.
  # By default the Service's full name, unless a Service has another type than ClusterIP or TLS is on.
  maintenanceAddress: ""
# Its clients read from replicas, on port 6381.
readService:
  enabled: true
  type: ClusterIP
  annotations: {}

# ScheduleAnyway or DoNotSchedule: whether an uneven spread over nodes or zones keeps a pod pending.
spread:
  nodes: DoNotSchedule
  zones: ScheduleAnyway
  # With DoNotSchedule, pods share a node only if there are this many nodes. 0 means 3 for three
  # pods, and 2 for more. Set it to 1 for a test cluster with one node.
  minDomains: 0
# These replace the constraints of `spread`.
topologySpreadConstraints: []

# For all pods.
nodeSelector: {}
tolerations: []
# These override single settings, or drop all with `enabled: false`. The defaults meet the restricted
# Pod Security Standard, as user and group 999. On OpenShift, the chart leaves the IDs to the cluster;
# global.compatibility.openshift.adaptSecurityContext is auto, force or disabled.
podSecurityContext: {}
containerSecurityContext: {}

# For the servers' pods.
podLabels: {}
podAnnotations: {}
priorityClassName: ""
affinity: {}
extraEnvVars: []
extraVolumes: []
extraVolumeMounts: []
initContainers: []
sidecars: []
serviceAccount:
  create: false
  name: ""
  annotations: {}
  automountServiceAccountToken: false

# For the pods of the hooks, the test, the dashboard and the backup.
tools:
  resources:
    requests: {cpu: 10m, memory: 32Mi}
    limits: {memory: 256Mi}

networkPolicy:
  # Only the release's own pods reach the cluster bus.
  enabled: true
  # Who else reaches the client ports and the metrics, as NetworkPolicy peers. Empty means all.
  clients: []
  monitoring: []
  # Further rules, such as for the port of a sidecar.
  extraIngress: []

# These need the Prometheus Operator. One release's rules cover all releases.
metrics:
  serviceMonitor: false
  alertRules: false
  labels: {}

backup:
  # s3://BUCKET/PREFIX, or /backups, turns continuous backup on.
  location: ""
  snapshotEvery: 6h
  keep: 7d
  # For S3: a Secret with the AWS_* variables, or a service account with a role.
  existingSecret: ""
  serviceAccount: ""
  # Mounted at /backups, such as {persistentVolumeClaim: {claimName: backups}}.
  volume: {}
  # The volume on which writes wait while the location is down, in persistence.storageClass. If this
  # is empty or persistence is off, the writes wait in the pod, and are lost with it.
  spoolSize: 8Gi
  # Instead of tools.resources.
  resources: {}
  # Public keys from age-keygen, which turn encryption on.
  recipients: []
  rehearsal:
    # A cron schedule, such as "0 3 * * *", turns on rehearsals of a restore.
    schedule: ""
    # For encrypted backups: a Secret whose key `identity` has the secret keys.
    existingSecret: ""
    # It needs the memory for the data of all shards. The default has no limit.
    resources: {}

dashboard:
  enabled: false

clusterDomain: cluster.local
