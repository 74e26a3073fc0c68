# Values that turn on every optional part of the chart.
image: {tag: other, pullSecrets: [registry]}
config: |
  [delivery]
  allow_private = ["10.0.0.0/8"]
tlsNames: [events.example, 192.0.2.7, "2001:db8::7"]
awsEndpoint: true
console: {enabled: true, url: "https://events.example:6475"}
proxyProtocolFrom: [10.0.5.0/28, "2001:db8::5"]
service: {type: LoadBalancer, annotations: {example.com/internal: "true"}}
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
# The chart's own labels win, because its selectors need them.
commonLabels: {team: events, app.kubernetes.io/name: other}
commonAnnotations: {example.com/owner: platform}
podLabels: {tier: backend, app.kubernetes.io/instance: other}
