# docs/operations/kubernetes.md explains these values.

# One node, or at least three. A higher number adds nodes.
replicas: 3
# A lower number needs the names of the nodes that leave, as in [weida-3, weida-4].
removeNodes: []

image:
  # The image of packaging/build. Push it to your registry, and name it here.
  repository: localhost/weida
  # The version of the chart by default.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# The name of the StatefulSet, which begins all other names. By default it is that of the release, and
# RELEASE-weida in a subchart.
fullnameOverride: ""
clusterDomain: cluster.local

# The volume of each node.
storage:
  size: 20Gi
  # The default class if empty.
  className: ""

# Confirms the small messages of many queues with one write, to a file of 64 MiB on each volume. It helps if many queues
# are busy on volumes that limit requests; see docs/operations/install.md. A change replaces the pods.
redo: false

# With 11, the cluster stays at the cluster version of the previous release, so that `helm rollback` can return to it.
# Set it in the same `helm upgrade` that brings this release; see docs/operations/upgrade.md. A change replaces the pods.
holdVersion: 0

# Lets the nodes start on volumes that keep nothing through a power cut, such as a tmpfs. Set it only for a test.
allowVolatileData: false

resources:
  requests: {cpu: "1", memory: 2Gi}
  limits: {memory: 2Gi}

# Settings of the node file, such as logFormat, rabbitmqAPI or amqp.plaintext. A change replaces the pods.
config:
  amqp:
    declare: admin

# Queues, exchanges, clients and other resources, which each install and upgrade applies. For example:
#   - kind: Client
#     metadata: {name: shop}
#     spec:
#       passwordSecret: {name: shop, key: password}
#       publish: [orders]
#   - kind: Queue
#     metadata: {name: orders}
#     spec: {}
manifests: []

# The Service for applications.
service:
  # The name of the StatefulSet by default.
  name: ""
  type: ClusterIP
  annotations: {}

# The headless Service that gives each node its address. It cannot be renamed later.
nodeService:
  # NAME-nodes by default.
  name: ""

tls:
  # More names for the certificates from the cluster's own authority, such as that of a load balancer.
  names: []
  # A Secret with tls.crt and tls.key, as from cert-manager, in place of those. A renewal needs no restart.
  secretName: ""

backup:
  # A PersistentVolumeClaim that you have created. With it, a CronJob takes backups.
  claim: ""
  schedule: "0 3 * * *"
  # How many stay.
  keep: 7

# Brings back a cluster whose volumes are all gone: latest, the name of a backup on backup.claim, or manual.
# It has no effect while a volume exists.
restore: ""

# A Secret with the credential files of connectors and issuers.
connectorCredentials: ""

# While nodes run, an upgrade is refused if a Secret, ConfigMap or claim for the pods does not exist. Set true if the
# same release creates it. The upgrade then waits for it, and a pod that is deleted meanwhile does too.
waitForMounts: false

# Each node needs a machine of its own, because replicas on one machine fail together. Set false to try weida on one.
antiAffinity: true
# The zones of the nodes' volumes, in the order of the nodes. By default a node takes the label
# topology.kubernetes.io/zone of its pod.
zones: []

monitoring:
  # These two need the Prometheus operator.
  serviceMonitor: false
  rules: false
  # A ConfigMap for Grafana's sidecar.
  dashboard: false
  # Adds about 25 series for each queue.
  queues: true
  # For all three, such as the label by which your Prometheus selects them.
  labels: {}

networkPolicy:
  enabled: false
  # Who may connect, as in the `from` of a NetworkPolicy.
  clients:
    - podSelector: {}
  monitoring:
    - namespaceSelector: {}

# For the pods of the nodes. A change replaces them.
podAnnotations: {}
podLabels: {}
affinity: {}
extraEnv: []
extraVolumes: []
extraVolumeMounts: []

# For all pods.
nodeSelector: {}
tolerations: []
priorityClassName: ""
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  seccompProfile: {type: RuntimeDefault}
# With true, the ids 65532 are left out, so that OpenShift assigns its own. auto looks for OpenShift's API.
openShift: auto

# For the admin pod and the jobs.
tools:
  podAnnotations: {}
  resources:
    requests: {cpu: 50m, memory: 128Mi}
    limits: {memory: 1Gi}
