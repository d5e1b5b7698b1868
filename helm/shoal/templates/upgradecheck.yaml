{{- include "shoal.values" . -}}
{{- /* The job that runs before an upgrade or a rollback: see _rollout.tpl. Argo CD runs it before
each sync, also the first. It has the new image, so an image that cannot start never reaches a node. */ -}}
{{- define "shoal.upgradeCheckPod" -}}
metadata:
  labels:
    app.kubernetes.io/name: {{ include "shoal.cronJob" (dict "top" . "suffix" "upgrade-check") }}
    app.kubernetes.io/instance: {{ .Release.Name | quote }}
    # The proxy of a service mesh would keep the job from ending.
    sidecar.istio.io/inject: "false"
  annotations:
    linkerd.io/inject: disabled
    {{- if or .Values.connectors .Values.histories }}
    # The ConfigMap still has the former connectors while the job runs.
    {{- $sections := dict "connectors" .Values.connectors }}
    {{- with .Values.histories }}{{ $_ := set $sections "histories" . }}{{ end }}
    connectors.yaml: {{ toYaml $sections | quote }}
    {{- end }}
spec:
  restartPolicy: Never
  enableServiceLinks: false
  serviceAccountName: {{ include "shoal.cronJob" (dict "top" . "suffix" "upgrade-check") }}
  {{- with .Values.imagePullSecrets }}
  imagePullSecrets:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with .Values.nodeSelector }}
  nodeSelector:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with .Values.tolerations }}
  tolerations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  securityContext:
    {{- toYaml .Values.podSecurityContext | nindent 4 }}
  containers:
    - name: check
      image: {{ include "shoal.image" . | quote }}
      imagePullPolicy: {{ .Values.image.pullPolicy }}
      securityContext:
        {{- toYaml .Values.securityContext | nindent 8 }}
      # The variables ask for the check. The image of a release that has none only prints its version.
      args: [version]
      env:
        - {name: SHOAL_UPGRADE_STATEFULSET, value: {{ include "shoal.fullname" . | quote }}}
        - {name: SHOAL_UPGRADE_CHECKSUM, value: {{ include "shoal.podsChecksum" . | quote }}}
        - {name: SHOAL_UPGRADE_IMAGE, value: {{ include "shoal.image" . | quote }}}
      terminationMessagePolicy: FallbackToLogsOnError
      resources:
        requests: {cpu: 50m, memory: 64Mi}
        limits: {cpu: 200m, memory: 128Mi}
    {{- if or .Values.connectors .Values.histories }}
    # A running node ignores a file with a mistake, but it would not start again with it.
    - name: connectors
      image: {{ include "shoal.image" . | quote }}
      imagePullPolicy: {{ .Values.image.pullPolicy }}
      securityContext:
        {{- toYaml .Values.securityContext | nindent 8 }}
      args: [config, check, --offline, --node-id=check, --data-dir=/data, /etc/shoal/check/connectors.yaml]
      terminationMessagePolicy: FallbackToLogsOnError
      resources:
        requests: {cpu: 50m, memory: 64Mi}
        limits: {cpu: 200m, memory: 128Mi}
      volumeMounts:
        - {name: data, mountPath: /data}
        - {name: connectors, mountPath: /etc/shoal/check, readOnly: true}
  volumes:
    - name: data
      emptyDir: {}
    - name: connectors
      downwardAPI:
        items:
          - path: connectors.yaml
            fieldRef:
              fieldPath: metadata.annotations['connectors.yaml']
    {{- end }}
{{- end }}
{{- if include "shoal.checksRollout" . }}
{{- $name := include "shoal.cronJob" (dict "top" . "suffix" "upgrade-check") }}
{{- $pod := include "shoal.upgradeCheckPod" . }}
{{- $hook := dict "helm.sh/hook" "pre-upgrade,pre-rollback" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
{{- $metadata := include "shoal.metadata" (dict "top" . "name" $name "annotations" (merge (dict "helm.sh/hook-weight" "-1") $hook)) }}
{{- $podNames := list }}
{{- range until 32 }}{{ $podNames = append $podNames (printf "%s-%d" (include "shoal.fullname" $) .) }}{{ end }}
{{- $about := "Refuses an upgrade that would stop a node while another one is not ready; its log says why. DeadlineExceeded means that its pod did not start: check image.repository and image.tag. To upgrade anyway, set upgradeCheck.enabled=false." }}
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- $metadata | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  {{- $metadata | nindent 2 }}
rules:
  - apiGroups: [apps]
    resources: [statefulsets]
    verbs: [get]
    resourceNames: [{{ include "shoal.fullname" . | quote }}]
  - apiGroups: [""]
    resources: [pods]
    verbs: [get]
    resourceNames: {{ toJson $podNames }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  {{- $metadata | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects: [{kind: ServiceAccount, name: {{ $name }}, namespace: {{ .Release.Namespace }}}]
{{- if .Values.networkPolicy.enabled }}
---
# For namespaces that deny egress. The address and the port of the API server differ among clusters.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- $metadata | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: {{ $name }}
      app.kubernetes.io/instance: {{ .Release.Name | quote }}
  policyTypes: [Egress]
  egress:
    - ports: [{protocol: TCP}]
{{- end }}
---
apiVersion: batch/v1
kind: Job
metadata:
  {{- /* A job cannot change, and kubectl apply, which knows no hooks, does not delete the last one. */}}
  {{- include "shoal.metadata" (dict "top" . "name" (printf "%s-%s" $name (sha256sum $pod | trunc 8)) "annotations" (merge (dict "helm.sh/hook-output-log-policy" "hook-failed" "kubernetes.io/description" $about) $hook)) | nindent 2 }}
spec:
  backoffLimit: 0
  activeDeadlineSeconds: {{ int64 .Values.upgradeCheck.timeoutSeconds }}
  ttlSecondsAfterFinished: 3600
  template:
    {{- $pod | nindent 4 }}
{{- end }}
