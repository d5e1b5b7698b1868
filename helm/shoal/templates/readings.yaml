{{- include "shoal.values" . -}}
{{- $readings := .Values.metrics.readings }}
{{- if $readings.enabled }}
{{- if not .Values.httpAPI.existingSecret }}
{{- fail "metrics.readings wants httpAPI.existingSecret: without a token, the API answers only the pod itself" }}
{{- end }}
{{- range prepend ($readings.exclude | default list) $readings.filter }}
{{- if not (regexMatch "^((\\+|[^/+#]*)/)*(\\+|#|[^/+#]*)$" .) }}
{{- fail (printf "metrics.readings: %q is no Topic Filter: + and # must fill a whole level, and # must be the last" .) }}
{{- end }}
{{- end }}
{{- $job := printf "%s-readings" (include "shoal.fullname" .) }}
{{- /* One Prometheus may have the rules of several releases. */}}
{{- $own := printf "namespace=%q, job=%q" .Release.Namespace $job }}
{{- $all := printf "shoal:reading_value:held{%s}" $own }}
{{- $fields := list }}
{{- $outside := list }}
{{- $silent := printf "shoal:topic_silence_seconds:held{%s} > %d" $own (int64 $readings.silentSeconds) }}
{{- $old := printf "shoal:reading_too_old:held{%s}" $own }}
{{- if $readings.silentSeconds }}{{ $old = printf "(%s unless ignoring (field) %s)" $old $silent }}{{ end }}
{{- $unchecked := list (printf "%s != %s" $all $all) (printf "shoal:reading_doubt:held{%s}" $own) $old }}
{{- $window := "" }}
{{- if has (kindOf $readings.windowSeconds) (list "invalid" "string") }}
{{- $_ := unset $readings "windowSeconds" }}
{{- if $readings.limits }}{{ $window = "auto" }}{{ end }}
{{- end }}
{{- with $readings.windowSeconds }}{{ $window = printf "%ds" (int64 .) }}{{ end }}
{{- $file := "files/readings.yaml" }}
{{- if $window }}
{{- $file = "files/readings-window.yaml" }}
{{- $old = printf "shoal:reading_unchecked:held{%s, reason=\"too_old\"}" $own }}
{{- if $readings.silentSeconds }}{{ $old = printf "%s unless ignoring (field, reason) %s" $old $silent }}{{ end }}
{{- $unchecked = list (printf "max without (reason) (shoal:reading_unchecked:held{%s, reason!=\"too_old\"})" $own) (printf "max without (reason) (%s)" $old) }}
{{- end }}
{{- range $limit := $readings.limits }}
{{- $fields = append $fields $limit.field }}
{{- $labels := printf "%s, field=%q" $own $limit.field }}
{{- with $limit.topicRegex }}
{{- /* Prometheus has the same syntax, and refuses all rules for one mistake. With an empty alternative, each valid expression matches. */}}
{{- if not (regexMatch (print . "|") "") }}
{{- fail (printf "metrics.readings.limits: the topicRegex %q of the field %q is no regular expression. Write .* for any text, as in \".*oven.*\"" . $limit.field) }}
{{- end }}
{{- $labels = printf "%s, topic=~%q" $labels . }}
{{- end }}
{{- $series := "" }}
{{- range $end := list "min" "max" }}
{{- if hasKey $limit $end }}
{{- $test := printf "%s %s" (ternary "<" ">" (eq $end "min")) (toJson (get $limit $end)) }}
{{- $series = printf "shoal:reading_%s:held{%s}" (ternary "value" $end (empty $window)) $labels }}
{{- $outside = append $outside (printf "%s %s" $series $test) }}
{{- if not $window }}
{{- $unchecked = append $unchecked (printf "max without (bound) (shoal:reading_rival_value:held{%s} %s)" $labels $test) }}
{{- end }}
{{- end }}
{{- end }}
{{- $unchecked = append $unchecked (printf "absent(%s)" $series) }}
{{- end }}
{{- range list "maxAgeSeconds" "windowSeconds" }}
{{- if and (get $readings .) (not $fields) }}
{{- fail (printf "metrics.readings.%s wants metrics.readings.limits, to whose fields it applies" .) }}
{{- end }}
{{- end }}
{{- /* These replace the examples of the file. An alert without any is left out. */}}
{{- $terms := dict "ShoalReadingOutside" $outside "ShoalReadingUnchecked" (ternary $unchecked list (not (empty $fields))) "ShoalTopicSilent" (ternary (list $silent) list (not (empty $readings.silentSeconds))) }}
{{- $group := first (.Files.Get $file | replace "job=\"shoal-readings\"" $own | fromYaml).groups }}
{{- if and $readings.windowSeconds (lt (int64 $readings.windowSeconds) (trimSuffix "s" $group.interval | int64)) }}
{{- fail (printf "metrics.readings.windowSeconds is below the scrape interval of %s, so samples between two scrapes would not be checked. Raise it, or set it to auto" $group.interval) }}
{{- end }}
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
        {{- with $readings.groupLevel }}
        group_level: ["{{ int64 . }}"]
        {{- end }}
        {{- with $readings.exclude }}
        exclude: {{ toJson . }}
        {{- end }}
        {{- with $window }}
        window: [{{ quote . }}]
        {{- end }}
        {{- with $readings.maxAgeSeconds }}
        max_age: ["{{ int64 . }}s"]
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
