{{/* Refuses an upgrade that would split the cluster or lock clients out while the pods restart one
by one. Where no cluster is asked, such as by helm template, it sees no pods and refuses nothing. */}}
{{- define "shoal.checkUpgrade" -}}
{{- $name := include "shoal.fullname" . }}
{{- with $set := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- $pod := dig "spec" "template" "spec" dict $set }}
{{- if ne (dig "status" "currentRevision" "" $set) (dig "status" "updateRevision" "" $set) }}
{{- /* An earlier upgrade has not finished. Pod 0 is the last to restart. */}}
{{- with lookup "v1" "Pod" $.Release.Namespace (print $name "-0") }}{{ $pod = .spec }}{{ end }}
{{- end }}
{{- range $pod.containers }}
{{- if eq .name "shoal" }}
{{- $running := dict "top" $ "image" .image "args" .args "ports" .ports "flags" dict }}
{{- range .args }}
{{- $parts := regexSplit "=" . 2 }}
{{- $_ := set $running.flags (first $parts | trimPrefix "--") (last $parts) }}
{{- end }}
{{- /* Only chart 0.1 passes no --drain-delay. */}}
{{- $first := not (hasKey $running.flags "drain-delay") }}
{{- $steps := "" }}
{{- if $first }}{{ $steps = include "shoal.stepsForClients" $running }}{{ end }}
{{- $pods := int $set.spec.replicas }}
{{- /* A node that stays alone, and nodes that are stopped, have no peer of the older kind. */}}
{{- if and $pods (gt (max $pods (include "shoal.nodes" $)) 1) }}
{{- if $first }}
{{- $steps = print $steps (include "shoal.stepToStop" $running) }}
{{- else }}
{{- $steps = print $steps (include "shoal.stepsForStage" $running) }}
{{- end }}
{{- end }}
{{- if $first }}{{ $steps = print $steps (include "shoal.stepsForImage" $running) }}{{ end }}
{{- with $steps }}
{{- fail (print "the running pods cannot be upgraded with these values, so nothing was changed. Keep what you set in your file of values:" .) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{/* The templates below write one line for each step that the user has to take. They get "top", and
of the running pod its "image", "args", "ports", and "flags" by name. */}}

{{/* Chart 0.1 had no secure defaults, so its clients rely on what today's values leave closed. */}}
{{- define "shoal.stepsForClients" -}}
{{- $v := .top.Values }}
{{- if and (has "--allow-anonymous=true" .args) (not $v.auth.allowAnonymous) }}
* Clients connect without a password, and would be locked out. Set auth.allowAnonymous=true. Give them passwords in a later upgrade.
{{- end }}
{{- range .ports }}
{{- if and (hasKey $v.listeners (toString .name)) (not (get $v.listeners .name).enabled) }}
* Clients use the listener {{ .name }}, which would be closed. Set listeners.{{ .name }}.enabled=true. Close it in a later upgrade.
{{- end }}
{{- end }}
{{- if and $v.networkPolicy.enabled (include "shoal.setsKey" (dict "top" .top "keys" (list "mqtt-addr" "mqtts-addr" "ws-addr" "wss-addr" "config"))) }}
{{- if not (lookup "networking.k8s.io/v1" "NetworkPolicy" .top.Release.Namespace (include "shoal.fullname" .top)) }}
* extraArgs or extraEnv may open listeners that the new NetworkPolicy would block. Set networkPolicy.enabled=false. Move them to configFile.listeners in a later upgrade.
{{- end }}
{{- end }}
{{- end }}

{{/* Nodes connect to each other only if they are at most one stage of security apart. */}}
{{- define "shoal.stepsForStage" -}}
{{- $stages := list "open" "accept" "speak" "require" }}
{{- $numbers := dict "open" 0 "accept" 1 "speak" 2 "require" 3 }}
{{- $nodes := .top.Values.nodes }}
{{- $from := hasKey .flags "cluster-cert" | ternary (get .flags "cluster-security" | default "require") "open" }}
{{- $to := $nodes.insecure | ternary "open" $nodes.security }}
{{- /* With these in extraArgs or extraEnv, the values do not tell the stage. */}}
{{- if not (include "shoal.setsKey" (dict "top" .top "keys" (list "cluster-cert" "cluster-security"))) }}
{{- $distance := sub (get $numbers $to) (get $numbers $from) }}
{{- if or (gt $distance 1) (lt $distance -1) }}
{{- $next := index $stages (add (get $numbers $from) (gt $distance 0 | ternary 1 -1)) }}
* The security between the nodes is "{{ $from }}", and a restarted node with "{{ $to }}" could not reach them. Set {{ if $nodes.insecure }}nodes.insecure=false,{{ end }}nodes.security={{ $next }}{{ if eq $from "open" }}, or nodes.insecure=true to stay open{{ end }}. The stages are {{ join ", " $stages }}: take one in each upgrade, and wait for kubectl rollout status statefulset/{{ include "shoal.fullname" .top }}.
{{- end }}
{{- end }}
{{- end }}

{{/* Nodes of chart 0.1 cannot run beside new ones. The job refuses the other old releases, which only their programs reveal. */}}
{{- define "shoal.stepToStop" -}}
{{- $top := .top }}
* New nodes cannot run beside these. Stop all nodes, which keeps their volumes, and then upgrade: kubectl delete -n {{ $top.Release.Namespace }} statefulset/{{ include "shoal.fullname" $top }} --cascade=orphan && kubectl delete -n {{ $top.Release.Namespace }} pod -l app.kubernetes.io/name={{ get (include "shoal.selector" $top | fromYaml) "app.kubernetes.io/name" }},app.kubernetes.io/instance={{ $top.Release.Name }} --timeout=5m
{{- end }}

{{/* The program of chart 0.1 does not know the flags that this chart passes. */}}
{{- define "shoal.stepsForImage" -}}
{{- if and (eq .image (include "shoal.image" .top)) (ne .top.Values.image.pullPolicy "Always") }}
* The pods run the image {{ .image }} already, and its program is too old for this chart. Push the new image with another tag, and set image.tag.
{{- end }}
{{- end }}
