# Values that turn on every optional part of the chart.
image: {tag: other, pullSecrets: [registry]}
config: |
  [delivery]
  allow_private = ["10.0.0.0/8"]
tlsNames: [events.example, 192.0.2.7, "2001:db8::7"]
awsEndpoint: true
console: {enabled: true, url: "https://events.example:6475"}
proxyProtocolFrom: [10.0.5.0/28, "2001:db8::5"]
clusterDomain: k8s.example
service: {type: LoadBalancer, loadBalancerSourceRanges: [10.0.0.0/8, "2001:db8::/32"], annotations: {example.com/internal: "true"}}
storage: {data: {className: fast}, keys: {className: encrypted}}
networkPolicy:
  clients: [{podSelector: {}}]
  monitoring: [{namespaceSelector: {matchLabels: {name: monitoring}}}]
podAnnotations: {example.com/team: events}
nodeSelector: {disk: ssd}
tolerations: [{key: events, operator: Exists}]
priorityClassName: high
replicas: 5
serverCertificate: {issuerRef: {kind: ClusterIssuer, name: company}}
recoveryPublicKey: example
seal: {secretName: seal, previousSecretName: earlier-seal}
backup: {location: s3://backups/prod, interval: 6h, time: "03:30", keep: 28, credentialsSecretName: bucket}
restore: {from: s3://backups/old, secretName: keys}
workloadLogin: true
monitoring: {podMonitor: true, rules: true, labels: {release: prometheus}, job: events}
serviceAccount: {name: team, annotations: {example.com/role: events}}
extraEnv: [{name: BASCULE__LOG__LEVEL, value: debug}]
extraEnvFrom: [{secretRef: {name: variables}}]
extraVolumes: [{name: providers, secret: {secretName: providers, defaultMode: 0440}}]
extraVolumeMounts: [{name: providers, mountPath: /run/providers, readOnly: true}]
extraContainers: [{name: shipper, image: registry.example/shipper}]
extraInitContainers: [{name: agent, image: registry.example/agent, restartPolicy: Always}]
affinity:
  nodeAffinity:
    requiredDuringSchedulingIgnoredDuringExecution: {nodeSelectorTerms: [{matchExpressions: [{key: pool, operator: Exists}]}]}
  podAntiAffinity:
    requiredDuringSchedulingIgnoredDuringExecution: [{topologyKey: kubernetes.io/hostname, labelSelector: {}}]
podSecurityContext: {runAsUser: 1000, supplementalGroups: [7]}
containerSecurityContext: {readOnlyRootFilesystem: false}
# The chart's own labels win, because its selectors need them.
commonLabels: {team: events, app.kubernetes.io/name: other}
commonAnnotations: {example.com/owner: platform}
podLabels: {tier: backend, app.kubernetes.io/instance: other}
