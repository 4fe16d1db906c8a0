# 1 gives a replica set, and more give a cluster. A release cannot change between the two.
shards: 1
# Of each shard. There are shards * (1 + replicas) pods, but at least three.
replicas: 2

image:
  repository: holdfast
  # The chart's appVersion by default.
  tag: ""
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
  # ACL rules by user name. The Secret has the password as `user-NAME`.
  #   app: "~app:* &* +@all -@dangerous"
  users: {}

tls:
  # A Secret with tls.crt, tls.key and ca.crt turns TLS on. The servers reload it when it changes.
  secret: ""
  requireClientCertificates: false

service:
  type: ClusterIP
  annotations: {}

# ScheduleAnyway or DoNotSchedule: whether an uneven spread over nodes or zones keeps a pod pending.
spread:
  nodes: DoNotSchedule
  zones: ScheduleAnyway
nodeSelector: {}
tolerations: []
podAnnotations: {}
priorityClassName: ""

networkPolicy:
  # Only the release's own pods reach the cluster bus, which has no password.
  enabled: true
  # Who else reaches the client ports and the metrics, as NetworkPolicy peers. Empty means all.
  clients: []
  monitoring: []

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

dashboard:
  enabled: false

clusterDomain: cluster.local
