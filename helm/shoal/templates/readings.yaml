{{- include "shoal.values" . -}}
{{- $readings := .Values.metrics.readings }}
{{- if $readings.enabled }}
{{- if not .Values.httpAPI.existingSecret }}
{{- fail "metrics.readings wants httpAPI.existingSecret: without a token, the API answers only the pod itself" }}
{{- end }}
{{- $job := printf "%s-readings" (include "shoal.fullname" .) }}
{{- /* One Prometheus may have the rules of several releases. */}}
{{- $own := printf "namespace=%q, job=%q" .Release.Namespace $job }}
{{- $all := printf "shoal:reading_value:held{%s}" $own }}
{{- $fields := list }}
{{- $outside := list }}
{{- $unchecked := list (printf "%s != %s" $all $all) }}
{{- range $limit := $readings.limits }}
{{- $fields = append $fields $limit.field }}
{{- $labels := printf "%s, field=%q" $own $limit.field }}
{{- with $limit.topicRegex }}{{ $labels = printf "%s, topic=~%q" $labels . }}{{ end }}
{{- $series := printf "shoal:reading_value:held{%s}" $labels }}
{{- if hasKey $limit "min" }}{{ $outside = append $outside (printf "%s < %s" $series (toJson $limit.min)) }}{{ end }}
{{- if hasKey $limit "max" }}{{ $outside = append $outside (printf "%s > %s" $series (toJson $limit.max)) }}{{ end }}
{{- $unchecked = append $unchecked (printf "absent(%s)" $series) }}
{{- end }}
{{- $silent := list (printf "shoal:topic_silence_seconds:held{%s} > %d" $own (int64 $readings.silentSeconds)) }}
{{- /* These replace the examples of the file. An alert without any is left out. */}}
{{- $terms := dict "ShoalReadingOutside" $outside "ShoalReadingUnchecked" (ternary $unchecked list (not (empty $fields))) "ShoalTopicSilent" (ternary $silent list (not (empty $readings.silentSeconds))) }}
{{- $group := first (.Files.Get "files/readings.yaml" | replace "job=\"shoal-readings\"" $own | fromYaml).groups }}
{{- $rules := list }}
{{- range $rule := $group.rules }}
{{- $name := get $rule "alert" }}
{{- if hasKey $terms $name }}{{ $_ := set $rule "expr" (get $terms $name | join "\nor ") }}{{ end }}
{{- if $rule.expr }}{{ $rules = append $rules $rule }}{{ end }}
{{- end }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  {{- include "shoal.metadata" (dict "top" . "name" $job "labels" .Values.metrics.serviceMonitor.labels) | nindent 2 }}
spec:
  selector:
    matchLabels:
      {{- include "shoal.selector" . | nindent 6 }}
      app.kubernetes.io/component: headless
  endpoints:
    - port: http
      path: /api/v1/readings/metrics
      params:
        filter: [{{ toJson $readings.filter }}]
        {{- with $fields }}
        field: {{ uniq . | toJson }}
        {{- end }}
      interval: {{ $group.interval }}
      authorization:
        credentials: {name: {{ $readings.existingSecret | default .Values.httpAPI.existingSecret | quote }}, key: token}
      relabelings:
        - {action: replace, targetLabel: job, replacement: {{ $job | quote }}}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  {{- include "shoal.metadata" (dict "top" . "name" $job "labels" .Values.metrics.prometheusRule.labels) | nindent 2 }}
spec:
  {{- dict "groups" (list (set $group "rules" $rules)) | toYaml | nindent 2 }}
{{- end }}
