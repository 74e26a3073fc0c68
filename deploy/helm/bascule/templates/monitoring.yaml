{{- /* The objects of the Prometheus Operator. alerts.yaml is a link to deploy/prometheus/alerts.yaml. */ -}}
{{- $monitoring := .Values.monitoring | default dict -}}
{{- $metadata := include "bascule.metadata" (dict "root" . "labels" $monitoring.labels) -}}
{{- $job := $monitoring.job | default "bascule" -}}
{{- if $monitoring.podMonitor }}
{{- if and .Values.networkPolicy.enabled (not .Values.networkPolicy.monitoring) }}
{{- fail "monitoring.podMonitor is on, but the NetworkPolicy lets nobody read the metrics. Name Prometheus' pods in networkPolicy.monitoring" }}
{{- end }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata: {{- $metadata | nindent 2 }}
spec:
  selector:
    matchLabels: {{- include "bascule.selector" . | nindent 6 }}
  podMetricsEndpoints:
    - port: admin
      relabelings:
        - {action: replace, targetLabel: job, replacement: {{ $job | quote }}}
        # A pod keeps its name when it is replaced, but not its address.
        - {action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
{{- end }}
{{- if $monitoring.rules }}
{{- $rules := .Files.Get "alerts.yaml" | replace "job=\"bascule\"" (printf "job=%q" $job) | fromYaml }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata: {{- $metadata | nindent 2 }}
spec:
  groups: {{- required "the chart's alerts.yaml has no rules. Use the packaged chart, or a checkout with symbolic links" $rules.groups | toYaml | nindent 4 }}
{{- end }}
