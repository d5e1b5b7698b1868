{{/* Translates the names of chart 0.1 in .Values to today's, and sets .Former:
  names          the former names in use, each with today's
  used           whether a name is in use that only chart 0.1 had; then what it accepted is accepted
  saidWildcards  whether nodes.wildcards is set or implied, and not the default
  makeGossip     the certificates are given, and the job makes the gossip key
  ownUsers       extraArgs or extraEnv say who may connect, so the chart makes no user */}}
{{- define "shoal.formerValues" -}}
{{- $v := .Values }}
{{- $names := dict }}
{{- $former := dict "names" $names }}
{{- $_ := set . "Former" $former }}
{{- $certificates := ($v.clusterTLS | default dict).existingSecret }}
{{- $gossip := ($v.gossip | default dict).existingSecret }}
{{- range list
  (dict "old" "allowAnonymous" "value" $v.allowAnonymous "new" "auth.allowAnonymous" "in" $v.auth)
  (dict "old" "clusterTLS.existingSecret" "value" $certificates "new" "nodes.existingSecret" "in" $v.nodes "default" "")
  (dict "old" "gossip.existingSecret" "value" $gossip "new" "nodes.gossipSecret" "in" $v.nodes "default" "")
  (dict "old" "service.port" "value" $v.service.port "new" "listeners.mqtt.port" "in" $v.listeners.mqtt "default" 1883)
  (dict "old" "service.nodePort" "value" $v.service.nodePort "new" "listeners.mqtt.nodePort" "in" $v.listeners.mqtt) }}
{{- if not (kindIs "invalid" .value) }}
{{- $_ := set $names .old .new }}
{{- if ne (toString .value) "" }}
{{- $key := splitList "." .new | last }}
{{- $has := index .in $key }}
{{- if not (has (toJson $has) (list "null" (toJson .default) (toJson .value))) }}
{{- fail (printf "%s is %s, and %s is %s: the first is the former name of the second. Remove it from your values, or with --set %s=null" .old (toJson .value) .new (toJson $has) .old) }}
{{- end }}
{{- $_ := set .in $key .value }}
{{- end }}
{{- end }}
{{- end }}
{{- $_ = set $former "used" (not (empty $names)) }}
{{- include "shoal.formerClients" . }}
{{- if $certificates }}
{{- /* Chart 0.1 asked for a wildcard certificate. */}}
{{- include "shoal.fill" (dict "to" $v.nodes "from" (dict "wildcards" true)) }}
{{- $_ = set $former "makeGossip" (not $v.nodes.gossipSecret) }}
{{- end }}
{{- $_ = set $former "saidWildcards" (kindIs "bool" $v.nodes.wildcards) }}
{{- if and $v.nodes.insecure (or $certificates $gossip) }}
{{- fail "nodes.insecure does without secrets, and clusterTLS.existingSecret or gossip.existingSecret names one: set one of them" }}
{{- end }}
{{- include "shoal.formerStartup" . }}
{{- end }}

{{/* Chart 0.1 always had the listener mqtt, had mqtts only on request, and made no user. */}}
{{- define "shoal.formerClients" -}}
{{- $v := .Values }}
{{- $names := .Former.names }}
{{- range list "service.port" "service.nodePort" }}
{{- if and (hasKey $names .) (eq (toJson $v.listeners.mqtt.enabled) "false") }}
{{- fail (printf "%s is a port of the listener mqtt, and listeners.mqtt.enabled is false. Remove the first from your values, or with --set %s=null" . .) }}
{{- end }}
{{- end }}
{{- if pick $names "allowAnonymous" "service.port" "service.nodePort" }}
{{- include "shoal.fill" (dict "to" $v.listeners.mqtt "from" (dict "enabled" true)) }}
{{- include "shoal.fill" (dict "to" $v.listeners.mqtts "from" (dict "enabled" false)) }}
{{- end }}
{{- if and $v.allowAnonymous $v.auth.existingSecret }}
{{- fail "allowAnonymous lets in everybody, auth.existingSecret only its users. Remove the first from your values, or with --set allowAnonymous=null" }}
{{- end }}
{{- if and (eq (toJson $v.allowAnonymous) "false") (not $v.auth.existingSecret) (include "shoal.setsKey" (dict "top" . "keys" (list "password-file" "config"))) }}
{{- $_ := set .Former "ownUsers" true }}
{{- end }}
{{- if and .Former.used (not (or $v.tls.existingSecret $v.listeners.wss.enabled $v.configFile.listeners)) (eq (toJson $v.listeners.mqtts.enabled) "false") }}
{{- /* Without a TLS listener, chart 0.1 ignored it. */}}
{{- $_ := set $v.tls "clientCert" "none" }}
{{- end }}
{{- end }}

{{/* startupFailureThreshold counted periods of 5 s in chart 0.1 and of 1 s in chart 0.2. Values do
not say for which they were written, so the longer time counts. */}}
{{- define "shoal.formerStartup" -}}
{{- with .Values.startupFailureThreshold }}
{{- $_ := set $.Former.names "startupFailureThreshold" "startupSeconds" }}
{{- $seconds := int64 ($.Values.startupSeconds | default (mul 5 .)) }}
{{- if not (has $seconds (list (int64 .) (mul 5 .))) }}
{{- fail (printf "startupFailureThreshold is %d, and startupSeconds is %d: the second replaces the first. Remove it from your values, or with --set startupFailureThreshold=null" (int64 .) $seconds) }}
{{- end }}
{{- $_ = set $.Values "startupSeconds" $seconds }}
{{- end }}
{{- end }}

{{/* Whether extraArgs or extraEnv of the release "top" set one of these "keys" of the configuration. */}}
{{- define "shoal.setsKey" -}}
{{- range $key := .keys }}
{{- range $.top.Values.extraArgs }}{{ if eq (splitList "=" . | first) (print "--" $key) }}true{{ end }}{{ end }}
{{- range $.top.Values.extraEnv }}{{ if eq (toString .name) (print "SHOAL_" (upper $key | replace "-" "_")) }}true{{ end }}{{ end }}
{{- end }}
{{- end }}

{{/* Refuses secrets of chart 0.1 whose names the job uses now: it would write into them. */}}
{{- define "shoal.checkFormerSecrets" -}}
{{- $given := compact (list (.Values.clusterTLS | default dict).existingSecret (.Values.gossip | default dict).existingSecret) }}
{{- range $made, $instead := dict (include "shoal.madeNodes" .) "both clusterTLS.existingSecret and gossip.existingSecret" (include "shoal.madeTLS" .) "tls.existingSecret, or listeners.mqtts.enabled=false" (include "shoal.madeUsers" .) "auth.existingSecret, or allowAnonymous=true" }}
{{- if has $made $given }}
{{- fail (printf "the chart's job would write into your secret %s, as it makes one of that name: set %s" $made $instead) }}
{{- end }}
{{- end }}
{{- end }}
