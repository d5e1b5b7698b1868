{{- include "shoal.values" . -}}
{{- if .Values.metrics.serviceMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  {{- include "shoal.metadata" (dict "top" . "name" (include "shoal.fullname" .) "labels" .Values.metrics.serviceMonitor.labels) | nindent 2 }}
spec:
  selector:
    matchLabels:
      {{- include "shoal.selector" . | nindent 6 }}
      app.kubernetes.io/component: headless
  endpoints:
    - port: http
      path: /metrics
      interval: {{ .Values.metrics.serviceMonitor.interval }}
      {{- if or (get .Values.configFile "http-protect-metrics") (contains "--http-protect-metrics" (toJson .Values.extraArgs)) }}
      authorization:
        credentials: {name: {{ .Values.httpAPI.existingSecret | quote }}, key: token}
      {{- end }}
{{- end }}
