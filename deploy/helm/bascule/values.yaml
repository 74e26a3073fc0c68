# The chart's settings and their defaults. See docs/deploy.md.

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

# Whether three pods with empty volumes form a new cluster. Turn it off once the cluster exists, and to restore a backup.
formCluster: true

# The text of basculed.toml; see docs/configuration.md. It is stored in a ConfigMap, so put no secret here.
# Keep `limits.stop_ms` below 90000, or Kubernetes may kill a node that is stopping.
# The chart overrides the listeners, the paths of data and keys, and the names and zone of each node.
config: ""

# Further names for the server certificates, such as that of a load balancer. Set them before the first start.
tlsNames: []

# Whether to serve the AWS endpoint, on port 6471.
awsEndpoint: false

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

# The addresses or ranges of load balancers that send the PROXY protocol; see docs/deploy.md#load-balancers.
proxyProtocolFrom: []

# The node label whose values must differ between the three pods. With kubernetes.io/hostname, one zone is enough.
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

podAnnotations: {}
nodeSelector: {}
tolerations: []
priorityClassName: ""
