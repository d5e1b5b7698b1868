{{/* The longest time between two runs of backup.schedule, in hours, and two more for a backup that takes long. */}}
{{- define "shoal.backupHours" -}}
{{- $named := dict "@yearly" "0 0 1 1 *" "@annually" "0 0 1 1 *" "@monthly" "0 0 1 * *" "@weekly" "0 0 * * 0" -}}
{{- $fields := regexSplit "\\s+" (get $named .Values.backup.schedule | default .Values.backup.schedule | replace "?" "*" | trim) -1 -}}
{{- $days := 1 -}}
{{- if ge (len $fields) 5 -}}
{{- $fields = reverse $fields -}}
{{- if ne (index $fields 1) "*" }}{{ $days = 366 }}
{{- else if ne (index $fields 0) "*" }}{{ $days = 7 }}
{{- else if ne (index $fields 2) "*" }}{{ $days = 31 }}
{{- end -}}
{{- end -}}
{{- add (mul $days 24) 2 -}}
{{- end -}}

{{- define "shoal.backupAlerts" -}}
{{- $hours := include "shoal.backupHours" . -}}
{{- $last := printf "max by (namespace, job) (shoal_backup_last_timestamp_seconds{namespace=%q, job=%q})" .Release.Namespace (include "shoal.headless" .) -}}
name: shoal-backups
rules:
  {{- range list (dict "expr" (printf "time() - (%s > 0) > %s * 3600" $last $hours) "for" "15m") (dict "expr" (printf "%s == 0" $last) "for" (printf "%sh" $hours)) }}
  - alert: ShoalBackupOverdue
    expr: {{ .expr | quote }}
    for: {{ .for }}
    labels: {severity: warning}
    annotations:
      summary: No whole backup was taken in the last {{ $hours }} hours
      description: "Read the log of the last job of the CronJob {{ include "shoal.cronJob" (dict "top" $ "suffix" "backup") }}. `shoal health` shows the time of the last backup."
  {{- end }}
{{- end -}}
