{{- if .Values.podDisruptionBudget.enabled }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "operator.name" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "operator.labels" . | nindent 4 }}
spec:
  # Unlike minAvailable, this does not block node drains when there is a single replica.
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "operator.selector" . | nindent 6 }}
{{- end }}
