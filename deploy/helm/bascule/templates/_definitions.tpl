{{/* Names, labels and container settings that several templates share. */}}

{{- define "bascule.name" -}}
{{- $name := ternary .Release.Name (printf "%s-bascule" .Release.Name) (contains "bascule" .Release.Name) -}}
{{- if not (regexMatch "^[a-z][a-z0-9-]{0,51}$" $name) -}}
{{- fail (printf "`%s` cannot name a StatefulSet and a Service: it must start with a letter and have at most 52 letters, digits and hyphens. Choose another release name" $name) -}}
{{- end -}}
{{- $name -}}
{{- end -}}

{{/* What follows a pod's name in its DNS name. The pods' search path adds the cluster's domain. */}}
{{- define "bascule.domain" -}}
{{ include "bascule.name" . }}-nodes.{{ .Release.Namespace }}.svc
{{- end -}}

{{- define "bascule.selector" -}}
app.kubernetes.io/name: bascule
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{- define "bascule.labels" -}}
{{ include "bascule.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end -}}

{{- define "bascule.container" -}}
{{- $name := include "bascule.name" . -}}
{{- $host := printf "$(POD_NAME).%s" (include "bascule.domain" .) -}}
{{- $names := list $host $name (printf "%s.%s" $name .Release.Namespace) (printf "%s.%s.svc" $name .Release.Namespace) "localhost" "127.0.0.1" -}}
{{- $repository := required "image.repository is not set, and no public registry has the image. Push it to your own, and name it there" .Values.image.repository -}}
image: {{ printf "%s:%s" $repository (.Values.image.tag | default .Chart.AppVersion) | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
resources: {{- toYaml .Values.resources | nindent 2 }}
env:
  - name: POD_NAME
    valueFrom: {fieldRef: {fieldPath: metadata.name}}
  - name: POD_INDEX
    valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}
  - {name: POD_DOMAIN, value: {{ include "bascule.domain" . | quote }}}
  # A pod cannot read the labels of its machine. Each pod is in a different zone, so its index can name the zone.
  - {name: BASCULE__NODE__ZONE, value: "zone-$(POD_INDEX)"}
  - {name: BASCULE__NODE__REGION, value: {{ .Values.region | quote }}}
  - {name: BASCULE__NODE__ACCOUNT, value: {{ .Values.account | quote }}}
  - {name: BASCULE__NODE__DATA, value: /var/lib/bascule/data}
  - {name: BASCULE__KEYS__ROOT, value: /var/lib/bascule-keys/keys/root.key}
  - {name: BASCULE__TLS__FOLDER, value: /var/lib/bascule-keys/pki}
  - {name: BASCULE__TLS__NAMES, value: {{ concat $names .Values.tlsNames | join "," | quote }}}
  - {name: BASCULE__PEERS__ADDRESS, value: "{{ $host }}:6473"}
  - {name: BASCULE__LISTEN__GRPC, value: "0.0.0.0:6470"}
  {{- if .Values.awsEndpoint }}
  - {name: BASCULE__LISTEN__AWS, value: "0.0.0.0:6471"}
  {{- end }}
  {{- if .Values.console.enabled }}
  - {name: BASCULE__LISTEN__CONSOLE, value: "0.0.0.0:6475"}
  {{- with .Values.console.url }}
  - {name: BASCULE__CONSOLE__URL, value: {{ . | quote }}}
  {{- end }}
  {{- end }}
  {{- with .Values.proxyProtocolFrom }}
  - {name: BASCULE__LISTEN__PROXY_PROTOCOL_FROM, value: {{ join "," . | quote }}}
  {{- end }}
  - {name: BASCULE__LISTEN__ADMIN, value: "0.0.0.0:6472"}
  - {name: BASCULE__LISTEN__ADMIN_EXPOSED, value: "true"}
  - {name: BASCULE__LISTEN__PEER, value: "0.0.0.0:6473"}
volumeMounts:
  - {name: data, mountPath: /var/lib/bascule}
  - {name: keys, mountPath: /var/lib/bascule-keys}
  - {name: config, mountPath: /etc/bascule, readOnly: true}
  - {name: formation, mountPath: /run/bascule-formation, readOnly: true}
  - {name: tmp, mountPath: /tmp}
{{- end -}}
