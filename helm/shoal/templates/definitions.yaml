{{- include "shoal.values" . -}}
{{- /* The job that applies the definitions after an install, an upgrade or a rollback: see helm/DESIGN.md. Argo CD runs it
after each sync. */ -}}
{{- define "shoal.definitionsText" -}}
{{- if kindIs "string" .Values.definitions }}{{ .Values.definitions }}{{ else }}{{ toYaml .Values.definitions }}{{ end }}
{{- end }}

{{- /* Refuses values with which the job could not work, or nobody could use what it stores. */ -}}
{{- define "shoal.checkDefinitions" -}}
{{- if .Values.definitions }}
{{- if not .Values.httpAPI.existingSecret }}
{{- fail "definitions wants httpAPI.existingSecret: a secret with a token of the role admin" }}
{{- end }}
{{- if hasKey .Values.apply.files "definitions.yaml" }}
{{- fail "apply.files: the name definitions.yaml is that of the value definitions: choose another" }}
{{- end }}
{{- $usesCluster := or (contains "\"cluster\"" (toJson .Values.configFile)) (include "shoal.setsKey" (dict "top" . "keys" (list "config"))) }}
{{- if and (regexMatch "(?m)^(users|groups|rules):" (include "shoal.definitionsText" .)) (not $usesCluster) }}
{{- fail "definitions has users or rules, but no listener would ask for them: add -f helm/shoal/fleet.yaml, or set configFile.authentication to [{cluster: {}}]" }}
{{- end }}
{{- end }}
{{- end }}

{{- define "shoal.applyPod" -}}
{{- $name := include "shoal.cronJob" (dict "top" . "suffix" "apply") -}}
serviceAccountName: {{ $name }}
container:
  args:
    - kubernetes-apply
    {{- range until (int (include "shoal.mostNodes" .)) }}
    - --nodes={{ include "shoal.fullname" $ }}-{{ . }}.{{ include "shoal.headless" $ }}:18083
    {{- end }}
    - --token-file=/etc/shoal/http/token
    - --secret={{ include "shoal.fullname" . }}-new-users
    - --timeout={{ int64 .Values.apply.timeoutSeconds }}s
    {{- range $value, $flag := dict "prune" "prune" "force" "force" "takeOver" "take-over" "noCheck" "no-check" }}
    {{- if get $.Values.apply $value }}
    - --{{ $flag }}
    {{- end }}
    {{- end }}
    - /etc/shoal/definitions/definitions.yaml
    {{- range keys .Values.apply.files | sortAlpha }}
    {{- if regexMatch "\\.ya?ml$" . }}
    - {{ print "/etc/shoal/definitions/" . | quote }}
    {{- end }}
    {{- end }}
  {{- with .Values.apply.env }}
  env: {{ toJson . }}
  {{- end }}
  volumeMounts:
    - {name: http-token, mountPath: /etc/shoal/http, readOnly: true}
    - {name: definitions, mountPath: /etc/shoal/definitions, readOnly: true}
volumes:
  - name: http-token
    secret: {secretName: {{ .Values.httpAPI.existingSecret | quote }}, defaultMode: 0440}
  - name: definitions
    configMap: {name: {{ $name }}}
{{- end }}
{{- if .Values.definitions }}
{{- $job := dict "top" . "suffix" "apply" "own" (include "shoal.applyPod" .) }}
{{- $name := include "shoal.cronJob" $job }}
{{- $pod := include "shoal.jobPod" $job }}
{{- $metadata := include "shoal.metadata" (dict "top" . "name" $name) }}
{{- /* A cluster that awaits a restore takes no change, and the backup brings its definitions. */}}
{{- $awaitsRestore := regexMatch "^(?i:true|yes|on|1)$" (toString (get .Values.config "await-restore")) }}
{{- $hook := dict "helm.sh/hook" (print ($awaitsRestore | ternary "" "post-install,") "post-upgrade,post-rollback") "helm.sh/hook-delete-policy" "before-hook-creation" "helm.sh/hook-output-log-policy" "hook-failed" }}
{{- $about := "Applies the value definitions; its log has the changes, or the mistakes. DeadlineExceeded without a log means that its pod did not start: check the secrets in apply.env." }}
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
  - apiGroups: [""]
    resources: [secrets]
    verbs: [get, update]
    resourceNames: [{{ include "shoal.fullname" . }}-new-users]
  - apiGroups: [""]
    resources: [secrets]
    verbs: [create]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  {{- $metadata | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects: [{kind: ServiceAccount, name: {{ $name }}, namespace: {{ .Release.Namespace | quote }}}]
{{- include "shoal.jobPolicy" $job }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  {{- /* Argo CD compares no hooks, so a change of only the job must show here. */}}
  {{- include "shoal.metadata" (dict "top" . "name" $name "annotations" (dict "checksum/job" (sha256sum $pod))) | nindent 2 }}
data:
  {{- merge (dict "definitions.yaml" (include "shoal.definitionsText" .)) .Values.apply.files | toYaml | nindent 2 }}
---
apiVersion: batch/v1
kind: Job
metadata:
  {{- /* The name is always the same, so that a job which still waits is deleted before a newer one starts. */}}
  {{- include "shoal.metadata" (dict "top" . "name" $name "annotations" (merge (dict "kubernetes.io/description" $about) $hook)) | nindent 2 }}
spec:
  backoffLimit: 0
  activeDeadlineSeconds: {{ int64 .Values.apply.timeoutSeconds }}
  ttlSecondsAfterFinished: 86400
  # A pod that is evicted has found no mistake, so another one goes on.
  podFailurePolicy:
    rules: [{action: Ignore, onPodConditions: [{type: DisruptionTarget, status: "True"}]}]
  template:
    {{- $pod | nindent 4 }}
{{- end }}
