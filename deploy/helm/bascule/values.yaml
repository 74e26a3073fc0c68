# The chart's settings and their defaults. See docs/operate/deploy.md.

image:
  # Required: where you pushed the image. No public registry has it.
  repository: ""
  # Defaults to the chart's version.
  tag: ""
  pullPolicy: IfNotPresent
  # The names of Secrets with credentials for the registry.
  pullSecrets: []

# Both are part of every ARN, and cannot be changed after the first start.
region: eu-central-1
account: "000000000000"

# The number of nodes: 1, or 3 to 15. Before you lower it, see docs/operate/deploy.md#change-the-number-of-nodes.
replicas: 3

# Whether a new cluster forms if the volumes of all pods are empty. Turn it off once the cluster exists.
formCluster: true

# The text of basculed.toml; see docs/reference/configuration.md. It is stored in an annotation of each pod, so put no secret here.
# Keep `limits.stop_ms` below 90000, or Kubernetes may kill a node that is stopping.
# The chart overrides the listeners, the paths of data and keys, and the names and zone of each node.
config: ""

# Further names for the server certificates, such as that of a load balancer.
tlsNames: []

# A server certificate from another CA than the cluster's; see docs/operate/deploy.md#server-certificates.
serverCertificate:
  # A Secret with tls.crt, tls.key and ca.crt.
  secretName: ""
  # Has cert-manager write that Secret, which then needs no name. For example: {kind: ClusterIssuer, name: company}
  issuerRef: {}

# The public half of the recovery key; see docs/operate/backup.md#the-recovery-key.
recoveryPublicKey: ""

# Encrypts the key files; see docs/operate/deploy.md#the-seal. It needs a recovery key.
seal:
  # A Secret whose entry `secret` has at least 32 random characters.
  secretName: ""
  # While you change the seal: the earlier Secret.
  previousSecretName: ""

# Scheduled backups; see docs/operate/deploy.md#backups. They need a recovery key. Empty values and 0 keep the daemon's defaults.
backup:
  # s3://BUCKET/PREFIX, or the path of a volume in extraVolumeMounts that all pods share. If empty, there are none.
  location: ""
  interval: ""
  time: ""
  keep: 0
  # For a bucket.
  endpoint: ""
  region: ""
  # A Secret whose entry `credentials` has the form of ~/.aws/credentials. Without it, the ServiceAccount needs a role.
  credentialsSecretName: ""

# Makes a new cluster begin from a backup; see docs/operate/deploy.md#restore. It never changes a cluster that exists.
restore:
  # A location, for its newest backup, or a name that `bascule backup list` shows.
  from: ""
  # A Secret with the entry `recovery.key` or `root.key`, and with the files of customer-managed keys.
  secretName: ""

# Whether to serve the AWS endpoint, on port 6471.
awsEndpoint: false

# Lets the pods of this Kubernetes cluster log in with their tokens; see docs/security/workload-login.md.
# It also serves the AWS endpoint, and gives the nodes the token of their ServiceAccount.
workloadLogin: false

console:
  # Whether to serve the web console, with TLS on port 6475.
  enabled: false
  # The address at which browsers reach it, such as https://events.example:6475. Add its host to tlsNames.
  url: ""

service:
  type: ClusterIP
  annotations: {}
  # For the types NodePort and LoadBalancer. With Cluster, nodes see the address of a machine instead of the sender's.
  externalTrafficPolicy: Local

# The addresses or ranges of load balancers that send the PROXY protocol; see docs/operate/deploy.md#load-balancers.
proxyProtocolFrom: []

# The label of machines over whose values the pods are spread evenly. It needs three values.
# With kubernetes.io/hostname, one zone is enough.
topologyKey: topology.kubernetes.io/zone

# Each pod has two volumes, so that a snapshot of the data does not include its keys. They cannot be changed by an
# upgrade. An empty class selects the default one.
storage:
  data:
    className: ""
    size: 50Gi
  keys:
    className: ""
    size: 1Gi

resources:
  requests:
    cpu: "2"
    memory: 2Gi

# How long a pod that is told to stop waits until that is safe.
drainSeconds: 120

networkPolicy:
  enabled: true
  # Who may reach the API and the console, as the `from` of a NetworkPolicy. If empty, anyone may.
  # Calls are authenticated either way.
  clients: []
  # Who may read the metrics on port 6472, which has no authentication. If empty, nobody may.
  monitoring: []

# For the Prometheus Operator.
monitoring:
  # Whether to create a PodMonitor. It needs networkPolicy.monitoring.
  podMonitor: false
  # Whether to create a PrometheusRule with Bascule's alerts.
  rules: false
  # The labels by which your Prometheus selects both.
  labels: {}
  # The value of the label `job`. Clusters that share a Prometheus need different ones.
  job: bascule

serviceAccount:
  create: true
  # Defaults to the name of the StatefulSet, or to `default` if `create` is off.
  name: ""
  annotations: {}

# For both containers of each node's pod, in the form of Kubernetes' env, envFrom, volumes and volumeMounts.
# Give a Secret's volume `defaultMode: 0440`, because a node refuses keys that all users may read.
extraEnv: []
extraEnvFrom: []
extraVolumes: []
extraVolumeMounts: []

# For all objects of the release, and their pods.
commonLabels: {}
commonAnnotations: {}

# These also apply to the pod of the hook.
podLabels: {}
podAnnotations: {}
nodeSelector: {}
tolerations: []
priorityClassName: ""
