{{- include "shoal.values" . -}}
{{- with .Values.configFile }}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "shoal.metadata" (dict "top" $ "name" (include "shoal.fullname" $)) | nindent 2 }}
data:
  shoal.yaml: |
    {{- toYaml . | nindent 4 }}
{{- end }}
