{{- include "shoal.values" . -}}
{{- with .Values.backup }}
{{- if .schedule }}
apiVersion: batch/v1
kind: CronJob
metadata:
  {{- include "shoal.metadata" (dict "top" $ "name" (include "shoal.cronJob" (dict "top" $ "suffix" "backup"))) | nindent 2 }}
spec:
  schedule: {{ .schedule | quote }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 2
      template:
        spec:
          restartPolicy: Never
          automountServiceAccountToken: false
          {{- with $.Values.imagePullSecrets }}
          imagePullSecrets:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          securityContext:
            {{- toYaml $.Values.podSecurityContext | nindent 12 }}
          containers:
            - name: backup
              image: {{ include "shoal.image" $ | quote }}
              imagePullPolicy: {{ $.Values.image.pullPolicy }}
              args:
                - backup
                - --http-addr={{ include "shoal.headless" $ }}:18083
                - --http-token-file=/etc/shoal/http/token
                - --keep={{ .keep }}
                {{- if .histories }}
                - --histories
                {{- end }}
                - /backups/shoal.backup
              securityContext:
                {{- toYaml $.Values.securityContext | nindent 16 }}
              volumeMounts:
                - {name: http-token, mountPath: /etc/shoal/http, readOnly: true}
                - {name: backups, mountPath: /backups}
          volumes:
            - name: http-token
              secret: {secretName: {{ $.Values.httpAPI.existingSecret | quote }}, defaultMode: 0440}
            - name: backups
              persistentVolumeClaim: {claimName: {{ .existingClaim | quote }}}
{{- end }}
{{- end }}
