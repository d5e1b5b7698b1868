{{- include "shoal.values" . -}}
{{- /* With users or certificates of others there is nobody whom the test could be. */ -}}
{{- $user := include "shoal.madeUsers" . }}
{{- $tls := and .Values.listeners.mqtts.enabled (include "shoal.madeTLS" .) }}
{{- if and (or $user .Values.auth.allowAnonymous) (or $tls .Values.listeners.mqtt.enabled) }}
apiVersion: v1
kind: Pod
metadata:
  name: {{ include "shoal.fullname" . }}-test-publish
  labels:
    app.kubernetes.io/managed-by: {{ .Release.Service }}
    app.kubernetes.io/instance: {{ .Release.Name | quote }}
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation  # its log can be read until then
spec:
  restartPolicy: Never
  enableServiceLinks: false
  automountServiceAccountToken: false
  {{- with .Values.imagePullSecrets }}
  imagePullSecrets:
    {{- toYaml . | nindent 4 }}
  {{- end }}
  securityContext:
    {{- toYaml .Values.podSecurityContext | nindent 4 }}
  containers:
    - name: publish
      image: {{ include "shoal.image" . | quote }}
      imagePullPolicy: {{ .Values.image.pullPolicy }}
      securityContext:
        {{- toYaml .Values.securityContext | nindent 8 }}
      # Succeeds when a quorum has the message on disk.
      args:
        - pub
        - --host={{ include "shoal.fullname" . }}
        {{- if $tls }}
        - --port={{ .Values.listeners.mqtts.port }}
        - --cafile=/etc/shoal/ca.crt
        {{- else }}
        - --port={{ .Values.listeners.mqtt.port }}
        {{- end }}
        {{- if $user }}
        - --username=$(USERNAME)
        - --pw=$(PASSWORD)
        {{- end }}
        - --qos=1
        - --topic=helm/test
        - --message=ok
        - --debug
      {{- if $user }}
      env:
        - name: USERNAME
          valueFrom: {secretKeyRef: {name: {{ $user }}, key: username}}
        - name: PASSWORD
          valueFrom: {secretKeyRef: {name: {{ $user }}, key: password}}
      {{- end }}
      {{- if $tls }}
      volumeMounts:
        - {name: authority, mountPath: /etc/shoal, readOnly: true}
  volumes:
    - name: authority
      secret: {secretName: {{ include "shoal.madeTLS" . }}, items: [{key: ca.crt, path: ca.crt}]}
  {{- end }}
{{- end }}
