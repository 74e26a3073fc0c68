{{- /* Keeps evictions from taking away the majority. */ -}}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {{- include "bascule.metadata" (dict "root" .) | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "bascule.selector" . | nindent 6 }}
