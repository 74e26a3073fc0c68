# Values that turn on every optional part of the chart.
image: {tag: other, pullSecrets: [registry]}
config: |
  [delivery]
  allow_private = ["10.0.0.0/8"]
tlsNames: [events.example]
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
