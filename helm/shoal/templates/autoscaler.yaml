{{- include "shoal.values" . -}}
{{- if .Values.autoscaling.enabled }}
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  {{- include "shoal.metadata" (dict "top" . "name" (include "shoal.fullname" .)) | nindent 2 }}
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: StatefulSet, name: {{ include "shoal.fullname" . }}}
  minReplicas: {{ .Values.autoscaling.minReplicas }}
  maxReplicas: {{ .Values.autoscaling.maxReplicas }}
  metrics:
    - type: Pods
      pods:
        metric: {name: shoal_connections}
        target: {type: AverageValue, averageValue: {{ int64 .Values.autoscaling.connectionsPerNode | quote }}}
  behavior:
    # Not for a short peak: what is added stays.
    scaleUp: {stabilizationWindowSeconds: 300}
    # A node has to be removed from the cluster before its pod may go.
    scaleDown: {selectPolicy: Disabled}
{{- end }}
