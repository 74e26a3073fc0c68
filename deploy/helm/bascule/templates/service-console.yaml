{{- /* The console of the first pod. Links work only on the node that made them. */ -}}
{{- if .Values.console.enabled }}
apiVersion: v1
kind: Service
metadata: {{- include "bascule.metadata" (dict "root" . "suffix" "-console" "annotations" .Values.service.annotations) | nindent 2 }}
spec:
  {{- include "bascule.serviceType" . | nindent 2 }}
  selector:
    statefulset.kubernetes.io/pod-name: {{ include "bascule.name" . }}-0
  ports:
    - {name: console, port: 6475, targetPort: console}
{{- end }}
