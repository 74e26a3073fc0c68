# The chart's settings and their defaults. See docs/operate/deploy.md.
#
# The chart renders the same each time and holds no Secret, so you can keep its output in Git. As a dependency of another
# chart, it accepts the value `enabled`. `helm uninstall` keeps the volumes, the Secret `bascule-pod-ca`, and one ConfigMap
# with scripts for each version of the chart.

image:
  # Required: where you pushed the image. No public registry has it.
  # `/var/lib/dpkg/status.d` in the image lists the Debian packages that its files come from.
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
# Changing it restarts no pod. With more than three pods, a joining pod asks Kubernetes for its zone. The chart then
# adds a ClusterRole to read Nodes, and a Role to read its own pods.
# `/etc/bascule/shrink` refuses if the remaining pods are in fewer than three zones. To go down to one node, run `shrink
# 1 --without-redundancy` and lower this value at once. Until then, that pod would not become ready after a restart.
replicas: 3

# Whether a new cluster forms if the volumes of all pods are empty. Turn it off once the cluster exists.
# Changing it restarts nothing. A cluster forms in these steps:
# - Before each installation, upgrade and rollback, the Job `bascule-hook` creates the Secret `bascule-pod-ca` if it is
#   missing. The Job must reach Kubernetes' API, and may create Secrets while it runs.
# - A pod without a node listens on port 6479, with mutual TLS under that CA. The cluster itself does not trust that CA.
# - Pod 0 creates the cluster only if it is empty and all other pods prove that they are empty too.
# - Pod 0 sends a join token to each new pod. A pod that has lost its node waits for `/etc/bascule/replace`.
#   That script refuses if the pod still has its node, or if a group has no majority.
formCluster: true

# The text of basculed.toml; see docs/reference/configuration.md. It is stored in an annotation of each pod, so put no secret here.
# Keep `limits.stop_ms` below 90000, or Kubernetes may kill a node that is stopping.
# The chart overrides the listeners, the paths of data and keys, and the names and zone of each node.
# A mistake here stops only the first pod that an upgrade replaces, until you upgrade again or roll back. A pod that you
# delete meanwhile may get the mistake too.
config: ""

# The DNS domain of the Kubernetes cluster. The server certificates name the Services and pods with and without it.
# A change replaces the pods, which then get new certificates.
clusterDomain: cluster.local

# Further names for the server certificates, such as that of a load balancer.
# A change replaces the pods, which then get new certificates.
tlsNames: []

# A server certificate from another CA than the cluster's; see docs/operate/deploy.md#server-certificates.
# Nodes load a renewed certificate without a restart. The cluster's CA still issues the certificates of clients and
# peers.
serverCertificate:
  # A Secret with tls.crt, tls.key and ca.crt.
  secretName: ""
  # Has cert-manager write that Secret, which then needs no name. For example: {kind: ClusterIssuer, name: company}
  issuerRef: {}

# The public half of the recovery key; see docs/operate/backup.md#the-recovery-key.
recoveryPublicKey: ""

# Encrypts the key files; see docs/operate/deploy.md#the-seal. It needs a recovery key.
# `/etc/bascule/cli` still works on a sealed node. To work from outside, run `basculed issue --operator` into the pod's
# /tmp, which is in memory.
seal:
  # A Secret whose entry `secret` has at least 32 random characters.
  secretName: ""
  # To change the seal, name the new Secret in secretName and the earlier Secret here. Clear this value when all pods
  # have been replaced.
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
  # A Secret whose entry `ca.crt` has the CA of the bucket's server, if that is a private one.
  caSecretName: ""

# Makes a new cluster begin from a backup; see docs/operate/deploy.md#restore. It never changes a cluster that exists.
# It uses the bucket settings in `backup`. A restore that fails is started again.
restore:
  # A location, for its newest backup, or a name that `bascule backup list` shows.
  from: ""
  # A Secret with the entry `recovery.key` or `root.key`, and with the files of customer-managed keys.
  secretName: ""

# Whether to serve the AWS endpoint, on port 6471.
awsEndpoint: false

# Lets the pods of this Kubernetes cluster log in with their tokens; see docs/security/workload-login.md.
# It also serves the AWS endpoint, and gives the nodes the token of their ServiceAccount.
# Without it, a running node's container has no token for Kubernetes' API.
workloadLogin: false

console:
  # Whether to serve the web console, with TLS on port 6475.
  # This adds a Service whose name ends in `-console`. Login links work only on the node that made them, so that Service
  # leads only to the first pod, and has no console while that pod is down. Get a link there with `/etc/bascule/cli
  # console`.
  enabled: false
  # The address at which browsers reach it, such as https://events.example:6475. Add its host to tlsNames.
  url: ""

service:
  type: ClusterIP
  annotations: {}
  # For the types NodePort and LoadBalancer. With Cluster, nodes see the address of a machine instead of the sender's.
  externalTrafficPolicy: Local
  # For the type LoadBalancer: the ranges from which it accepts clients, also of the console. If empty, it accepts all.
  loadBalancerSourceRanges: []

# The addresses or ranges of load balancers that send the PROXY protocol; see docs/operate/deploy.md#load-balancers.
# A listed address cannot connect without the header, so listing loopback would break `/etc/bascule/cli` and `kubectl
# port-forward`.
proxyProtocolFrom: []

# The label of machines over whose values the pods are spread evenly. It needs three values.
# With kubernetes.io/hostname, one zone is enough.
# Bascule names a zone after the first pod in it, such as zone-0.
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
# After its start, a pod is not ready until every group can lose a voter. If another pod's node is down, that is
# impossible, and the pod is ready at once. A pod whose node you have drained is not ready until you resume the node.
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
  # Most rules cover every job, so each cluster's PrometheusRule then raises those alerts.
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

# Further containers of each node's pod, in Kubernetes' form and with their own security context. They can mount
# extraVolumes. The init containers start before the chart's own, so a sidecar among them can supply credentials.
extraContainers: []
extraInitContainers: []

# The affinity of the nodes' pods, in Kubernetes' form. The pod of the hook gets only its nodeAffinity.
affinity: {}

# For all objects of the release, and their pods.
commonLabels: {}
commonAnnotations: {}

# These also apply to the pod of the hook.
podLabels: {}
podAnnotations: {}
nodeSelector: {}
tolerations: []
priorityClassName: ""
# Each field replaces the chart's field of that name, and null removes it. The chart's fields meet the Pod Security
# Standard `restricted`. Choose the user before the first start, because the files on the volumes keep their owner.
# The chart sets runAsNonRoot, runAsUser, runAsGroup and fsGroup (all three 65532), fsGroupChangePolicy and seccompProfile.
podSecurityContext: {}
# The chart sets allowPrivilegeEscalation, readOnlyRootFilesystem and capabilities.
containerSecurityContext: {}
