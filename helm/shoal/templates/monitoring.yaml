{{- include "shoal.values" . -}}
{{- if .Values.metrics.prometheusRule.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  {{- include "shoal.metadata" (dict "top" . "name" (include "shoal.fullname" .) "labels" .Values.metrics.prometheusRule.labels) | nindent 2 }}
spec:
  {{- $rules := .Files.Get "files/alerts.yaml" | fromYaml }}
  {{- if .Values.backup.schedule }}
  {{- $_ := set $rules "groups" (append $rules.groups (include "shoal.backupAlerts" . | fromYaml)) }}
  {{- end }}
  {{- toYaml $rules | nindent 2 }}
{{- end }}
{{- if .Values.metrics.dashboard.enabled }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "shoal.metadata" (dict "top" . "name" (printf "%s-dashboard" (include "shoal.fullname" .)) "labels" .Values.metrics.dashboard.labels) | nindent 2 }}
data:
  shoal.json: |
    {{- .Files.Get "files/dashboard.json" | nindent 4 }}
{{- end }}
