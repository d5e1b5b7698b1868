{{- include "shoal.values" . -}}
{{- if .Values.networkPolicy.enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "shoal.metadata" (dict "top" . "name" (include "shoal.fullname" .)) | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- include "shoal.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports:
        {{- range (include "shoal.ports" . | fromYaml).ports }}
        - {port: {{ .pod }}}
        {{- end }}
        - {port: http}
    - from:
        - podSelector:
            matchLabels:
              {{- include "shoal.selector" . | nindent 14 }}
      ports:
        - {port: gossip}
        - {port: gossip-udp, protocol: UDP}
        - {port: rpc}
{{- end }}
