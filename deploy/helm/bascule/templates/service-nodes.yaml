{{- /* A DNS name for each pod. */ -}}
apiVersion: v1
kind: Service
metadata:
  name: {{ include "bascule.name" . }}-nodes
  labels: {{- include "bascule.labels" . | nindent 4 }}
spec:
  clusterIP: None
  # Nodes must find each other in order to become ready.
  publishNotReadyAddresses: true
  selector: {{- include "bascule.selector" . | nindent 4 }}
  ports:
    - {name: grpc, port: 6470, targetPort: grpc}
    - {name: admin, port: 6472, targetPort: admin}
    - {name: peer, port: 6473, targetPort: peer}
