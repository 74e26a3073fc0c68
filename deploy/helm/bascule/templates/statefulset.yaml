{{- /* The three nodes. */ -}}
{{- $name := include "bascule.name" . -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "bascule.labels" . | nindent 4 }}
spec:
  replicas: 3
  serviceName: {{ $name }}-nodes
  # No node is ready without a majority, so the pods must start together. Upgrades still replace one at a time.
  podManagementPolicy: Parallel
  updateStrategy: {type: RollingUpdate}
  minReadySeconds: 10
  selector:
    matchLabels: {{- include "bascule.selector" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "bascule.labels" . | nindent 8 }}
      annotations:
        kubectl.kubernetes.io/default-container: bascule
        # Most settings take effect at a start, so a change must replace the pods.
        checksum/config: {{ include (print .Template.BasePath "/configmap.yaml") . | sha256sum | quote }}
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      # The drain, the calls before it, and a clean stop, which can take `limits.stop_ms` (40 s).
      terminationGracePeriodSeconds: {{ add .Values.drainSeconds 120 }}
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - topologyKey: {{ .Values.topologyKey | quote }}
          maxSkew: 1
          minDomains: 3
          whenUnsatisfiable: DoNotSchedule
          labelSelector:
            matchLabels: {{- include "bascule.selector" . | nindent 14 }}
      {{- with .Values.image.pullSecrets }}
      imagePullSecrets:
        {{- range . }}
        - name: {{ . | quote }}
        {{- end }}
      {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . | quote }}
      {{- end }}
      initContainers:
        - name: prepare
          command: [/etc/bascule/prepare]
          {{- include "bascule.container" . | nindent 10 }}
      containers:
        - name: bascule
          command: [/etc/bascule/start]
          {{- include "bascule.container" . | nindent 10 }}
          ports:
            - {name: grpc, containerPort: 6470}
            {{- if .Values.awsEndpoint }}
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
      volumes:
        - name: config
          configMap: {name: {{ $name }}, defaultMode: 0555}
        - name: formation
          secret: {secretName: {{ $name }}-formation, defaultMode: 0440, optional: true}
        # In memory, because it briefly holds keys.
        - name: tmp
          emptyDir: {medium: Memory, sizeLimit: 16Mi}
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
