{{/* Connectors and histories are in the nodes' configuration file, but not in the pods' checksum of it: the nodes watch
the file, so a changed connector restarts none of them. */}}
{{- define "shoal.hasConnectors" -}}
{{- if or .Values.connectors .Values.connectorSecrets .Values.histories }}true{{ end }}
{{- end }}

{{- define "shoal.hasConfigFile" -}}
{{- if or .Values.configFile .Values.auth.rules (include "shoal.hasConnectors" .) }}true{{ end }}
{{- end }}

{{/* The volume of a connectors' secret. The name of a secret may have dots, and be too long for a volume. */}}
{{- define "shoal.connectorVolume" -}}
connector-{{ sha256sum . | trunc 12 }}
{{- end }}

{{/* Refuses connectors that would have no effect, or could not read their secrets. The job of
upgradecheck.yaml checks their keys. */}}
{{- define "shoal.checkConnectors" -}}
{{- if include "shoal.hasConnectors" . }}
{{- if hasKey .Values.configFile "connectors" }}
{{- fail "configFile.connectors: move them to the value connectors" }}
{{- end }}
{{- if and .Values.histories (hasKey .Values.configFile "histories") }}
{{- fail "configFile.histories: move them to the value histories" }}
{{- end }}
{{- range .Values.extraArgs }}
{{- if regexMatch "^(-c|--config$|--config=)" . }}
{{- fail "extraArgs names another configuration file, so the value connectors would have no effect: move that file's keys to configFile" }}
{{- end }}
{{- end }}
{{- end }}
{{- $seen := dict }}
{{- range $connector := .Values.connectors }}
{{- if hasKey $seen (toString .name) }}
{{- fail (printf "connectors: two have the name %s" .name) }}
{{- end }}
{{- $_ := set $seen (toString .name) true }}
{{- range regexFindAll "\"/etc/shoal/connectors/[^\"]*" (toJson .) -1 }}
{{- $path := trimPrefix "\"" . }}
{{- if not (has (trimPrefix "/etc/shoal/connectors/" (dir $path)) $.Values.connectorSecrets) }}
{{- fail (printf "connector %s: the pods have no file %s: want /etc/shoal/connectors/SECRET/KEY, with SECRET in connectorSecrets" $connector.name $path) }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
