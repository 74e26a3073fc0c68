{{- /* Keeps evictions from taking away the majority. */ -}}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "bascule.name" . }}
  labels: {{- include "bascule.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "bascule.selector" . | nindent 6 }}
