{{- /* Limits who can reach each port. */ -}}
{{- if .Values.networkPolicy.enabled -}}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {{- include "bascule.metadata" (dict "root" .) | nindent 2 }}
spec:
  podSelector:
    matchLabels: {{- include "bascule.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports: [{port: 6470}, {port: 6473}, {port: 6479}]
      from:
        - podSelector:
            matchLabels: {{- include "bascule.selector" . | nindent 14 }}
    - ports: [{port: 6470}]
      from:
        - podSelector:
            matchLabels: {{- include "bascule.hookSelector" . | nindent 14 }}
    - ports:
        - {port: 6470}
        {{- if or .Values.awsEndpoint .Values.workloadLogin }}
        - {port: 6471}
        {{- end }}
        {{- if .Values.console.enabled }}
        - {port: 6475}
        {{- end }}
      {{- with .Values.networkPolicy.clients }}
      from: {{- toYaml . | nindent 8 }}
      {{- end }}
    {{- with .Values.networkPolicy.monitoring }}
    - ports: [{port: 6472}]
      from: {{- toYaml . | nindent 8 }}
    {{- end }}
{{- end }}
