{{- /* One address for clients, which leads to the ready nodes. */ -}}
apiVersion: v1
kind: Service
metadata: {{- include "bascule.metadata" (dict "root" . "annotations" .Values.service.annotations) | nindent 2 }}
spec:
  {{- include "bascule.serviceType" . | nindent 2 }}
  selector: {{- include "bascule.selector" . | nindent 4 }}
  ports:
    - {name: grpc, port: 6470, targetPort: grpc}
    {{- if or .Values.awsEndpoint .Values.workloadLogin }}
    - {name: aws, port: 6471, targetPort: aws}
    {{- end }}
