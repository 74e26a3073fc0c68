{{- /* The contents of /etc/bascule: the configuration and the scripts. */ -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "bascule.name" . }}
  labels: {{- include "bascule.labels" . | nindent 4 }}
data:
  basculed.toml: {{ .Values.config | quote }}
  {{- (.Files.Glob "scripts/*").AsConfig | nindent 2 }}
