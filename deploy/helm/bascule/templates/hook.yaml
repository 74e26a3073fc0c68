{{- /* Runs the script `hook` before each change. Helm deletes the Job and its rights when it has succeeded. */ -}}
{{- $name := include "bascule.name" . -}}
{{- $when := dict "helm.sh/hook" "pre-install,pre-upgrade,pre-rollback" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" -}}
{{- $first := dict "root" . "suffix" "-hook" "annotations" (merge (dict "helm.sh/hook-weight" "-1") $when) -}}
apiVersion: v1
kind: ServiceAccount
metadata: {{- include "bascule.metadata" $first | nindent 2 }}
automountServiceAccountToken: false
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{- include "bascule.metadata" $first | nindent 2 }}
rules:
  - {apiGroups: [""], resources: [secrets], verbs: [create]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{- include "bascule.metadata" $first | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}-hook}
subjects:
  - {kind: ServiceAccount, name: {{ $name }}-hook, namespace: {{ .Release.Namespace | quote }}}
---
apiVersion: batch/v1
kind: Job
metadata: {{- include "bascule.metadata" (dict "root" . "suffix" "-hook" "annotations" $when) | nindent 2 }}
spec:
  backoffLimit: 1
  template:
    metadata: {{- include "bascule.podMetadata" (dict "root" . "selector" (include "bascule.hookSelector" .)) | nindent 6 }}
    spec:
      {{- include "bascule.pod" . | nindent 6 }}
      serviceAccountName: {{ $name }}-hook
      restartPolicy: Never
      {{- /* A rule that keeps the nodes' pods apart could leave no machine for this one. */}}
      {{- with (.Values.affinity).nodeAffinity }}
      affinity:
        nodeAffinity: {{- toYaml . | nindent 10 }}
      {{- end }}
      containers:
        - name: hook
          command:
            - sh
            - -c
            - |
              {{- print (.Files.Get "scripts/kubernetes") (.Files.Get "scripts/hook") | trim | nindent 14 }}
          {{- include "bascule.image" . | nindent 10 }}
          resources:
            requests: {cpu: 50m, memory: 64Mi}
            limits: {cpu: "1", memory: 64Mi}
          env:
            - {name: NAME, value: {{ $name | quote }}}
            - {name: POD_NAMESPACE, value: {{ .Release.Namespace | quote }}}
            - {name: POD_DOMAIN, value: {{ include "bascule.domain" . | quote }}}
            - {name: REPLICAS, value: {{ include "bascule.replicas" . | quote }}}
            # The maximum in values.schema.json.
            - {name: MAX_REPLICAS, value: "15"}
          volumeMounts:
            - {name: account, mountPath: /run/bascule-account, readOnly: true}
            - {name: tmp, mountPath: /tmp}
      volumes: {{- include "bascule.sharedVolumes" . | nindent 8 }}
