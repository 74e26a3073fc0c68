{{- /*
The certificates with which the pods recognize each other until they are nodes. The cluster does not trust them, and
their CA's key is not kept.
*/ -}}
{{- if .Values.formCluster -}}
{{- $name := printf "%s-formation" (include "bascule.name" .) -}}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  labels: {{- include "bascule.labels" . | nindent 4 }}
type: Opaque
data:
  {{- with (lookup "v1" "Secret" .Release.Namespace $name).data }}
  {{- toYaml . | nindent 2 }}
  {{- else }}
  {{- $ca := genCA $name 3650 }}
  ca.pem: {{ $ca.Cert | b64enc }}
  {{- range $index := until 3 }}
  {{- $pod := printf "pod-%d" $index }}
  {{- $issued := genSignedCert $pod nil (list $pod) 3650 $ca }}
  {{ $pod }}.pem: {{ $issued.Cert | b64enc }}
  {{ $pod }}.key: {{ $issued.Key | b64enc }}
  {{- end }}
  {{- end }}
{{- end }}
