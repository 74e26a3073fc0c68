{{/*
Names, labels and pod settings that several templates share.

`helm upgrade --reuse-values` also keeps the defaults of the installed chart. So each value that version 0.3.0 lacks can
be missing, and the templates repeat its default.
*/}}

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

{{- define "bascule.hookSelector" -}}
app.kubernetes.io/name: bascule-hook
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{- define "bascule.labels" -}}
{{- $own := dict "app.kubernetes.io/version" .Chart.AppVersion "app.kubernetes.io/managed-by" .Release.Service -}}
{{- merge $own (include "bascule.selector" . | fromYaml) (.Values.commonLabels | default dict) | toYaml -}}
{{- end -}}

{{/* An object's metadata. Takes `root`, and optionally `suffix`, `labels`, `annotations` and `clusterWide`. */}}
{{- define "bascule.metadata" -}}
name: {{ include "bascule.name" .root }}{{ .suffix }}
{{- if not .clusterWide }}
namespace: {{ .root.Release.Namespace | quote }}
{{- end }}
labels: {{- merge (include "bascule.labels" .root | fromYaml) (.labels | default dict) | toYaml | nindent 2 }}
{{- with merge dict (.annotations | default dict) (.root.Values.commonAnnotations | default dict) }}
annotations: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end -}}

{{/* A pod's metadata. Takes `root`, `selector` and optionally `annotations`. */}}
{{- define "bascule.podMetadata" -}}
{{- $values := .root.Values -}}
labels: {{- merge (fromYaml .selector) (include "bascule.labels" .root | fromYaml) ($values.podLabels | default dict) | toYaml | nindent 2 }}
{{- with mergeOverwrite dict ($values.commonAnnotations | default dict) ($values.podAnnotations | default dict) (.annotations | default dict) }}
annotations: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end -}}

{{- define "bascule.replicas" -}}
{{ .Values.replicas | default 3 }}
{{- end -}}

{{- define "bascule.createsServiceAccount" -}}
{{ if ne (toString (.Values.serviceAccount).create) "false" }}true{{ end }}
{{- end -}}

{{- define "bascule.serviceAccount" -}}
{{ (.Values.serviceAccount).name | default (include "bascule.createsServiceAccount" . | empty | ternary "default" (include "bascule.name" .)) }}
{{- end -}}

{{/* The Secret with a server certificate that the cluster's CA has not issued, or nothing. */}}
{{- define "bascule.tlsSecret" -}}
{{- if (.Values.serverCertificate).secretName -}}
{{ .Values.serverCertificate.secretName }}
{{- else if (.Values.serverCertificate).issuerRef -}}
{{ include "bascule.name" . }}-tls
{{- end -}}
{{- end -}}

{{/* The Secrets that the values name, by the name of their volume. */}}
{{- define "bascule.secrets" -}}
{{- range $volume, $secret := dict "tls" (include "bascule.tlsSecret" .) "seal" (.Values.seal).secretName "previous-seal" (.Values.seal).previousSecretName "backup" (.Values.backup).credentialsSecretName "backup-ca" (.Values.backup).caSecretName }}
{{- with $secret }}
{{ $volume }}: {{ . | quote }}
{{- end }}
{{- end }}
{{- end -}}

{{- define "bascule.clusterDomain" -}}
{{ .Values.clusterDomain | default "cluster.local" }}
{{- end -}}

{{/* The names under which clients reach any node, separated by commas. */}}
{{- define "bascule.serverNames" -}}
{{- $services := list (include "bascule.name" .) -}}
{{- if .Values.console.enabled }}{{ $services = append $services (printf "%s-console" (first $services)) }}{{ end -}}
{{- $own := list -}}
{{- range $services -}}
{{- $short := printf "%s.%s" . $.Release.Namespace -}}
{{- $own = concat $own (list . $short (printf "%s.svc" $short) (printf "%s.svc.%s" $short (include "bascule.clusterDomain" $))) -}}
{{- end -}}
{{ concat $own (list "localhost" "127.0.0.1") .Values.tlsNames | uniq | join "," }}
{{- end -}}

{{/* How both Services for clients are reached. */}}
{{- define "bascule.serviceType" -}}
type: {{ .Values.service.type }}
{{- if ne .Values.service.type "ClusterIP" }}
externalTrafficPolicy: {{ .Values.service.externalTrafficPolicy }}
{{- end }}
{{- with .Values.service.loadBalancerSourceRanges }}
{{- if ne $.Values.service.type "LoadBalancer" }}
{{- fail (printf "service.loadBalancerSourceRanges would restrict nothing, because service.type is %s. Set it to LoadBalancer, or use networkPolicy.clients" $.Values.service.type) }}
{{- end }}
loadBalancerSourceRanges: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end -}}

{{/*
A security context. Takes the chart's `own` fields and the `changes` of the values, so that a change of one field keeps
the others. Helm's own merge would do that only without `--reuse-values`.
*/}}
{{- define "bascule.securityContext" -}}
{{- $fields := fromYaml .own -}}
{{- range $name, $value := .changes -}}
{{- if kindIs "invalid" $value }}{{ $_ := unset $fields $name }}{{ else }}{{ $_ := set $fields $name $value }}{{ end -}}
{{- end -}}
securityContext: {{- toYaml $fields | nindent 2 }}
{{- end -}}

{{- define "bascule.podSecurity" -}}
runAsNonRoot: true
runAsUser: 65532
runAsGroup: 65532
fsGroup: 65532
fsGroupChangePolicy: OnRootMismatch
seccompProfile: {type: RuntimeDefault}
{{- end -}}

{{- define "bascule.containerSecurity" -}}
allowPrivilegeEscalation: false
readOnlyRootFilesystem: true
capabilities: {drop: [ALL]}
{{- end -}}

{{/* Ends the name of the scripts' ConfigMap, so that a running pod never gets other scripts. */}}
{{- define "bascule.scriptsSuffix" -}}
-scripts-{{ (.Files.Glob "scripts/*").AsConfig | sha256sum | trunc 8 }}
{{- end -}}

{{/* What the nodes' pods and the hook's pod share. */}}
{{- define "bascule.pod" -}}
automountServiceAccountToken: false
enableServiceLinks: false
{{ include "bascule.securityContext" (dict "own" (include "bascule.podSecurity" .) "changes" .Values.podSecurityContext) }}
{{- with .Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ . | quote }}
  {{- end }}
{{- end }}
{{- with .Values.nodeSelector }}
nodeSelector: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.tolerations }}
tolerations: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.priorityClassName }}
priorityClassName: {{ . | quote }}
{{- end }}
{{- end -}}

{{- define "bascule.sharedVolumes" -}}
- name: account
  projected:
    defaultMode: 0440
    sources:
      - serviceAccountToken: {path: token, expirationSeconds: 3600}
      - configMap: {name: kube-root-ca.crt}
# In memory, because it briefly holds keys.
- name: tmp
  emptyDir: {medium: Memory, sizeLimit: 16Mi}
{{- end -}}

{{- define "bascule.image" -}}
{{- $repository := required "image.repository is not set, and no public registry has the image. Push it to your own, and name it there" .Values.image.repository -}}
image: {{ printf "%s:%s" $repository (.Values.image.tag | default .Chart.AppVersion) | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
{{ include "bascule.securityContext" (dict "own" (include "bascule.containerSecurity" .) "changes" .Values.containerSecurityContext) }}
{{- end -}}

{{/* Both containers of a node's pod. It ends with `volumeMounts`, so that a container can add its own. */}}
{{- define "bascule.container" -}}
{{- $host := printf "$(POD_NAME).%s" (include "bascule.domain" .) -}}
{{- $seal := .Values.seal | default dict -}}
{{ include "bascule.image" . }}
resources: {{- toYaml .Values.resources | nindent 2 }}
{{- with .Values.extraEnvFrom }}
envFrom: {{- toYaml . | nindent 2 }}
{{- end }}
env:
  - name: POD_NAME
    valueFrom: {fieldRef: {fieldPath: metadata.name}}
  - name: POD_INDEX
    valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}
  - {name: POD_DOMAIN, value: {{ include "bascule.domain" . | quote }}}
  - {name: POD_NAMESPACE, value: {{ .Release.Namespace | quote }}}
  - {name: TOPOLOGY_KEY, value: {{ .Values.topologyKey | quote }}}
  # The script `zone` can choose another.
  - {name: BASCULE__NODE__ZONE, value: "zone-$(POD_INDEX)"}
  - {name: BASCULE__NODE__REGION, value: {{ .Values.region | quote }}}
  - {name: BASCULE__NODE__ACCOUNT, value: {{ .Values.account | quote }}}
  - {name: BASCULE__NODE__DATA, value: /var/lib/bascule/data}
  - {name: BASCULE__KEYS__ROOT, value: /var/lib/bascule-keys/keys/root.key}
  - {name: BASCULE__TLS__FOLDER, value: /var/lib/bascule-keys/pki}
  - {name: BASCULE__TLS__NAMES, value: "{{ $host }},{{ $host }}.{{ include "bascule.clusterDomain" . }},{{ include "bascule.serverNames" . }}"}
  - {name: BASCULE__PEERS__ADDRESS, value: "{{ $host }}:6473"}
  - {name: BASCULE__LISTEN__GRPC, value: "0.0.0.0:6470"}
  {{- if or .Values.awsEndpoint .Values.workloadLogin }}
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
  {{- if include "bascule.tlsSecret" . }}
  - {name: BASCULE__TLS__CERTIFICATE, value: /run/bascule-tls/tls.crt}
  - {name: BASCULE__TLS__KEY, value: /run/bascule-tls/tls.key}
  {{- end }}
  {{- with .Values.recoveryPublicKey }}
  - {name: BASCULE__KEYS__RECOVERY_PUBLIC_KEY, value: {{ . | quote }}}
  {{- end }}
  {{- if $seal.secretName }}
  - {name: BASCULE__SEAL__SECRET_FILE, value: /run/bascule-seal/secret}
  {{- end }}
  {{- if $seal.previousSecretName }}
  - {name: BASCULE__SEAL__PREVIOUS_SECRET_FILE, value: /run/bascule-previous-seal/secret}
  {{- end }}
  {{- range $key, $value := omit (.Values.backup | default dict) "credentialsSecretName" "caSecretName" }}
  {{- with $value }}
  - {name: BASCULE__BACKUP__{{ upper $key }}, value: {{ . | toString | quote }}}
  {{- end }}
  {{- end }}
  {{- if (.Values.backup).credentialsSecretName }}
  - {name: BASCULE__BACKUP__CREDENTIALS_FILE, value: /run/bascule-backup/credentials}
  {{- end }}
  {{- if (.Values.backup).caSecretName }}
  - {name: BASCULE__BACKUP__CA_FILE, value: /run/bascule-backup-ca/ca.crt}
  {{- end }}
  {{- with (.Values.restore).from }}
  - {name: RESTORE_FROM, value: {{ . | quote }}}
  {{- end }}
  {{- if .Values.workloadLogin }}
  - {name: BASCULE__KUBERNETES__CREDENTIALS, value: /run/bascule-account}
  {{- end }}
  {{- with .Values.extraEnv }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
volumeMounts:
  - {name: data, mountPath: /var/lib/bascule}
  - {name: keys, mountPath: /var/lib/bascule-keys}
  - {name: config, mountPath: /etc/bascule, readOnly: true}
  - {name: live, mountPath: /run/bascule-live, readOnly: true}
  - {name: pod-ca, mountPath: /run/bascule-pod-ca, readOnly: true}
  - {name: tmp, mountPath: /tmp}
  {{- range $volume, $_ := include "bascule.secrets" . | fromYaml }}
  - {name: {{ $volume }}, mountPath: /run/bascule-{{ $volume }}, readOnly: true}
  {{- end }}
  {{- with .Values.extraVolumeMounts }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
{{- end -}}
