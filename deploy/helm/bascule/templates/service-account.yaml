{{- /* The identity of the nodes' pods. It has rights only in a cluster of more than three, for the script `zone`. */ -}}
{{- $name := include "bascule.name" . -}}
{{- $account := include "bascule.serviceAccount" . -}}
{{- if include "bascule.createsServiceAccount" . }}
{{- $metadata := include "bascule.metadata" (dict "root" . "annotations" (.Values.serviceAccount).annotations) | fromYaml }}
apiVersion: v1
kind: ServiceAccount
metadata: {{- set $metadata "name" $account | toYaml | nindent 2 }}
automountServiceAccountToken: false
{{- end }}
{{- if gt (include "bascule.replicas" . | int) 3 }}
{{- $wide := dict "root" . "suffix" (printf ".%s" .Release.Namespace) "clusterWide" true }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{- include "bascule.metadata" (dict "root" .) | nindent 2 }}
rules:
  - apiGroups: [""]
    resources: [pods]
    verbs: [get]
    resourceNames:
      {{- range until (include "bascule.replicas" . | int) }}
      - {{ $name }}-{{ . }}
      {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{- include "bascule.metadata" (dict "root" .) | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects:
  - {kind: ServiceAccount, name: {{ $account | quote }}, namespace: {{ .Release.Namespace | quote }}}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {{- include "bascule.metadata" $wide | nindent 2 }}
rules:
  - {apiGroups: [""], resources: [nodes], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {{- include "bascule.metadata" $wide | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ $name }}{{ $wide.suffix }}}
subjects:
  - {kind: ServiceAccount, name: {{ $account | quote }}, namespace: {{ .Release.Namespace | quote }}}
{{- end }}
