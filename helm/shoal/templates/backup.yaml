{{- include "shoal.values" . -}}
{{- define "shoal.backupPod" -}}
{{- $nodes := list }}
{{- range until (int (include "shoal.mostNodes" .)) }}
{{- $nodes = append $nodes (printf "%s-%d.%s:18083" (include "shoal.fullname" $) . (include "shoal.headless" $)) }}
{{- end -}}
container:
  args:
    - backup
    # It asks the first that is ready.
    - --http-addr={{ join "," $nodes }}
    - --http-token-file=/etc/shoal/http/token
    - --keep={{ .Values.backup.keep }}
    {{- /* Images before 0.4.0 refuse the flag. */}}
    {{- if not (regexMatch "^v?0\\.[1-3]\\." (toString .Values.image.tag)) }}
    - --histories{{ if eq (toString .Values.backup.histories) "false" }}=false{{ end }}
    {{- end }}
    - /backups/shoal.backup
  # A variable, because older images would refuse the flag.
  env: [{name: SHOAL_API_RETRY_FOR, value: 5m}]
  volumeMounts:
    - {name: http-token, mountPath: /etc/shoal/http, readOnly: true}
    - {name: backups, mountPath: /backups}
volumes:
  - name: http-token
    secret: {secretName: {{ .Values.httpAPI.existingSecret | quote }}, defaultMode: 0440}
  - name: backups
    persistentVolumeClaim: {claimName: {{ .Values.backup.existingClaim | quote }}}
{{- end }}
{{- if .Values.backup.schedule }}
{{- $job := dict "top" . "suffix" "backup" "own" (include "shoal.backupPod" .) }}
apiVersion: batch/v1
kind: CronJob
metadata:
  {{- include "shoal.metadata" (dict "top" . "name" (include "shoal.cronJob" $job)) | nindent 2 }}
spec:
  schedule: {{ .Values.backup.schedule | quote }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 2
      template:
        {{- include "shoal.jobPod" $job | nindent 8 }}
{{- include "shoal.jobPolicy" $job }}
{{- end }}
