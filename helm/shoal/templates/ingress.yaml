{{- include "shoal.values" . -}}
{{- $backend := include "shoal.webSocket" . }}
{{- if .Values.ingress.enabled }}
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  {{- include "shoal.metadata" (dict "top" . "name" (include "shoal.fullname" .) "annotations" .Values.ingress.annotations) | nindent 2 }}
spec:
  {{- with .Values.ingress.className }}
  ingressClassName: {{ . | quote }}
  {{- end }}
  {{- with .Values.ingress.tls }}
  tls:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  rules:
    {{- range .Values.ingress.hosts }}
    - host: {{ . | quote }}
      http:
        paths:
          {{- if $.Values.ingress.anyPath }}
          - path: /
            pathType: Prefix
          {{- else }}
          - path: {{ include "shoal.webSocketPath" $ }}
            pathType: Exact
          {{- end }}
            backend:
              service: {name: {{ include "shoal.fullname" $ }}, port: {name: {{ $backend }}}}
    {{- end }}
{{- end }}
{{- if .Values.gateway.parentRefs }}
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata:
  {{- include "shoal.metadata" (dict "top" . "name" (include "shoal.fullname" .)) | nindent 2 }}
spec:
  parentRefs:
    {{- toYaml .Values.gateway.parentRefs | nindent 4 }}
  {{- with .Values.gateway.hostnames }}
  hostnames:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  rules:
    {{- if .Values.gateway.anyPath }}
    - matches: [{path: {type: PathPrefix, value: /}}]
    {{- else }}
    - matches: [{path: {type: Exact, value: {{ include "shoal.webSocketPath" . }}}}]
    {{- end }}
      backendRefs: [{name: {{ include "shoal.fullname" . }}, port: {{ (get .Values.listeners $backend | default dict).port }}}]
{{- end }}
