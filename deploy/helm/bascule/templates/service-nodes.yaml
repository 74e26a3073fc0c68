{{- /* A DNS name for each pod. */ -}}
apiVersion: v1
kind: Service
metadata: {{- include "bascule.metadata" (dict "root" . "suffix" "-nodes") | nindent 2 }}
spec:
  clusterIP: None
  # Nodes must find each other in order to become ready.
  publishNotReadyAddresses: true
  selector: {{- include "bascule.selector" . | nindent 4 }}
  ports:
    - {name: grpc, port: 6470, targetPort: grpc}
    - {name: admin, port: 6472, targetPort: admin}
    - {name: peer, port: 6473, targetPort: peer}
