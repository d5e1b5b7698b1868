{{- include "shoal.values" . -}}
# For clients: ready nodes only.
apiVersion: v1
kind: Service
metadata:
  {{- include "shoal.metadata" (dict "top" . "name" (include "shoal.fullname" .) "annotations" .Values.service.annotations) | nindent 2 }}
spec:
  type: {{ .Values.service.type }}
  {{- with .Values.service.externalTrafficPolicy }}
  externalTrafficPolicy: {{ . }}
  {{- end }}
  {{- with .Values.service.loadBalancerSourceRanges }}
  loadBalancerSourceRanges:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- with .Values.service.spec }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
  selector:
    {{- include "shoal.selector" . | nindent 4 }}
  ports:
    {{- range (include "shoal.ports" . | fromYaml).ports }}
    - name: {{ .name }}
      port: {{ .port }}
      targetPort: {{ .name }}
      {{- with .nodePort }}
      nodePort: {{ . }}
      {{- end }}
    {{- end }}
---
# For the nodes: they must find each other before they can be ready.
apiVersion: v1
kind: Service
metadata:
  {{- include "shoal.metadata" (dict "top" . "name" (include "shoal.headless" .) "labels" (dict "app.kubernetes.io/component" "headless")) | nindent 2 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "shoal.selector" . | nindent 4 }}
  ports:
    - {name: gossip, port: 7946}
    - {name: gossip-udp, port: 7946, protocol: UDP}
    - {name: rpc, port: 7947}
    - {name: http, port: 18083}
