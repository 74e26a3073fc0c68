{{- /* Asks cert-manager for the server certificate that all nodes share. */ -}}
{{- with (.Values.serverCertificate).issuerRef }}
{{- $pods := printf "*.%s" (include "bascule.domain" $) }}
{{- $hosts := list $pods (printf "%s.%s" $pods (include "bascule.clusterDomain" $)) }}
{{- $addresses := list }}
{{- range include "bascule.serverNames" $ | splitList "," }}
{{- if regexMatch "^[0-9.]+$|:" . }}{{ $addresses = append $addresses . }}{{ else }}{{ $hosts = append $hosts . }}{{ end }}
{{- end }}
apiVersion: cert-manager.io/v1
kind: Certificate
metadata: {{- include "bascule.metadata" (dict "root" $) | nindent 2 }}
spec:
  secretName: {{ include "bascule.tlsSecret" $ | quote }}
  issuerRef: {{- toYaml . | nindent 4 }}
  dnsNames: {{- toYaml $hosts | nindent 4 }}
  ipAddresses: {{- toYaml $addresses | nindent 4 }}
  usages: [digital signature, server auth]
  privateKey: {algorithm: ECDSA, size: 256, encoding: PKCS8, rotationPolicy: Always}
{{- end }}
