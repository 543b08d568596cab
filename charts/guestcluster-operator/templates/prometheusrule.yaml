{{- if .Values.prometheusRule.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "operator.name" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "operator.labels" . | nindent 4 }}
    {{- with .Values.prometheusRule.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  {{- $slos := (.Files.Get "files/slos.yaml" | fromYaml).groups }}
  {{- range $rule := (first $slos).rules }}
  {{- if eq (get $rule "record") "guestcluster:slo:objective" }}
  {{- with get $.Values.prometheusRule.objectives $rule.labels.slo }}
  {{- $_ := set $rule "expr" (printf "vector(%v)" .) }}
  {{- end }}
  {{- end }}
  {{- end }}
  groups:
    {{- concat (.Files.Get "files/alerts.yaml" | fromYaml).groups $slos | toYaml | nindent 4 }}
{{- end }}
