{{- /* The scripts in /etc/bascule. An upgrade keeps the earlier ones, because pods that it has not replaced yet need them to start. */ -}}
apiVersion: v1
kind: ConfigMap
metadata: {{- include "bascule.metadata" (dict "root" . "suffix" (include "bascule.scriptsSuffix" .) "annotations" (dict "helm.sh/resource-policy" "keep")) | nindent 2 }}
immutable: true
data: {{- (.Files.Glob "scripts/*").AsConfig | nindent 2 }}
---
{{- /* The values that running pods follow. The schema checks each, so that a mistake cannot reach all pods at once. */}}
apiVersion: v1
kind: ConfigMap
metadata: {{- include "bascule.metadata" (dict "root" . "suffix" "-live") | nindent 2 }}
data:
  replicas: {{ include "bascule.replicas" . | quote }}
  formCluster: {{ .Values.formCluster | quote }}
