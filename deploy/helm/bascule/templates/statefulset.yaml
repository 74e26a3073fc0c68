{{- /* The nodes. Nothing in the pod's template depends on `replicas` or `formCluster`, so changing them restarts no pod. */ -}}
{{- $name := include "bascule.name" . -}}
{{- /*
Kubernetes would put a changed ConfigMap into the running pods, where a mistake would fail all probes at once. An
annotation belongs to one revision of the pod.
*/ -}}
{{- $annotations := dict "bascule/config" (.Values.config | default "\n") "kubectl.kubernetes.io/default-container" "bascule" -}}
apiVersion: apps/v1
kind: StatefulSet
metadata: {{- include "bascule.metadata" (dict "root" .) | nindent 2 }}
spec:
  replicas: {{ include "bascule.replicas" . }}
  serviceName: {{ $name }}-nodes
  # No node is ready without a majority, so the pods must start together. Upgrades still replace one at a time.
  podManagementPolicy: Parallel
  updateStrategy: {type: RollingUpdate}
  minReadySeconds: 10
  selector:
    matchLabels: {{- include "bascule.selector" . | nindent 6 }}
  template:
    metadata: {{- include "bascule.podMetadata" (dict "root" . "selector" (include "bascule.selector" .) "annotations" $annotations) | nindent 6 }}
    spec:
      {{- include "bascule.pod" . | nindent 6 }}
      serviceAccountName: {{ include "bascule.serviceAccount" . | quote }}
      # The drain, the calls before it, and a clean stop, which can take `limits.stop_ms` (40 s).
      terminationGracePeriodSeconds: {{ add .Values.drainSeconds 120 }}
      {{- with .Values.affinity }}
      affinity: {{- toYaml . | nindent 8 }}
      {{- end }}
      topologySpreadConstraints:
        - topologyKey: {{ .Values.topologyKey | quote }}
          maxSkew: 1
          minDomains: 3
          whenUnsatisfiable: DoNotSchedule
          labelSelector:
            matchLabels: {{- include "bascule.selector" . | nindent 14 }}
        # These three remain when the cluster shrinks.
        - topologyKey: {{ .Values.topologyKey | quote }}
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- include "bascule.selector" . | nindent 14 }}
            matchExpressions:
              - {key: apps.kubernetes.io/pod-index, operator: In, values: ["0", "1", "2"]}
      initContainers:
        {{- with .Values.extraInitContainers }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
        - name: prepare
          command: [/etc/bascule/prepare]
          {{- include "bascule.container" . | nindent 10 }}
            - {name: account, mountPath: /run/bascule-account, readOnly: true}
            {{- if (.Values.restore).from }}
            - {name: restore, mountPath: /run/bascule-restore, readOnly: true}
            {{- end }}
      containers:
        - name: bascule
          command: [/etc/bascule/start]
          {{- include "bascule.container" . | nindent 10 }}
            {{- if .Values.workloadLogin }}
            - {name: account, mountPath: /run/bascule-account, readOnly: true}
            {{- end }}
          ports:
            - {name: grpc, containerPort: 6470}
            {{- if or .Values.awsEndpoint .Values.workloadLogin }}
            - {name: aws, containerPort: 6471}
            {{- end }}
            - {name: admin, containerPort: 6472}
            - {name: peer, containerPort: 6473}
            {{- if .Values.console.enabled }}
            - {name: console, containerPort: 6475}
            {{- end }}
          # Only the process is checked here: a restart does not help a node that has no majority.
          startupProbe:
            httpGet: {path: /healthz, port: admin}
            periodSeconds: 5
            failureThreshold: 720
          livenessProbe:
            httpGet: {path: /healthz, port: admin}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            exec: {command: [/etc/bascule/ready]}
            periodSeconds: 5
            timeoutSeconds: 5
          lifecycle:
            preStop:
              exec: {command: [/etc/bascule/drain, {{ .Values.drainSeconds | quote }}]}
        {{- with .Values.extraContainers }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      volumes:
        - name: config
          projected:
            defaultMode: 0555
            sources:
              - configMap: {name: {{ $name }}{{ include "bascule.scriptsSuffix" . }}}
              - downwardAPI:
                  items:
                    - {path: basculed.toml, mode: 0444, fieldRef: {fieldPath: "metadata.annotations['bascule/config']"}}
        - name: live
          configMap: {name: {{ $name }}-live}
        # A pod that has a node starts without it.
        - name: pod-ca
          secret: {secretName: {{ $name }}-pod-ca, defaultMode: 0440, optional: true}
        {{- if (.Values.restore).from }}
        # Pods must still start once it has been deleted.
        - name: restore
          secret:
            secretName: {{ required "restore.from needs restore.secretName, the Secret with the backup's key" .Values.restore.secretName | quote }}
            defaultMode: 0440
            optional: true
        {{- end }}
        {{- include "bascule.sharedVolumes" . | nindent 8 }}
        {{- range $volume, $secret := include "bascule.secrets" . | fromYaml }}
        - name: {{ $volume }}
          secret: {secretName: {{ $secret | quote }}, defaultMode: 0440}
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  volumeClaimTemplates:
    {{- range $volume, $storage := .Values.storage }}
    - metadata:
        name: {{ $volume }}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $storage.className }}
        storageClassName: {{ . | quote }}
        {{- end }}
        resources:
          requests: {storage: {{ $storage.size | quote }}}
    {{- end }}
