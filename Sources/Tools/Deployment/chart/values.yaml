# See: a2 help kubernetes

# Built from `a2 generate dockerfile`.
image: a2:0.12.0

# As in a pod.
imagePullSecrets: []

# The number of nodes. Change it with helm upgrade, not with kubectl scale.
size: 3

# How many nodes of the region hold each key. With 0, all do.
copies: 0

# Requires this many zones, and keeps copies in different ones. With 0, pods only prefer different zones.
zones: 0

# Of each node.
resources: {requests: {cpu: "1", memory: 2Gi}, limits: {memory: 2Gi}}

# The event loops of each node.
threads: 2

# A size, or a share of the memory limit.
maxmemory: "70%"

# Further options of a2 serve, such as fsync: always.
options: {}

# As in a pod.
nodeSelector: {}

# As in a pod.
tolerations: []

# As in a pod.
affinity: {}

# As in a pod.
priorityClassName: ""

# Of each pod.
podAnnotations: {}

# For example the role with which the pods reach S3.
serviceAccountAnnotations: {}

# The disruption budget.
maxUnavailable: 1

storage:
  # Of each node's volume.
  size: 10Gi
  # Empty for the default class.
  className: ""
  # Of the tier, such as 20Gi. The volume needs four times as much. See a2 help tier.
  tierSize: ""

# A secret with the keys password and peers, the same in all regions.
secretName: a2

tls:
  # For clients. Links between nodes are always encrypted.
  enabled: true
  # With tls.crt, tls.key and ca.crt, as cert-manager writes it.
  secretName: a2-tls

backups:
  # s3://BUCKET/PREFIX. Empty for no backups.
  to: ""
  # Seconds between full backups.
  everySeconds: 21600
  # How far back the backups reach. The last complete one is never deleted.
  keepSeconds: 604800
  # Encrypts the backups, as a2 backup key prints it.
  publicKey: ""
  # Allows backups without a publicKey.
  unencrypted: false
  # A secret with the AWS variables of a2-backup(1). Empty if the pods have a role.
  secretName: a2-backups

monitoring:
  # Adds the prometheus.io annotations to the pods.
  annotations: true
  # For the Prometheus Operator.
  serviceMonitor: false

# The region of these nodes.
region: default

# The id of the first pod. Regions need separate ranges. Never change it.
firstNodeID: 1

# Gives each pod a load balancer named POD.DOMAIN, for other regions.
domain: ""

# For those load balancers, for example to make them internal.
loadBalancerAnnotations: {}

# The peer addresses of nodes in another region.
join: []
