{{- if .Values.networkPolicy.enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "operator.name" . }}
  namespace: {{ .Release.Namespace }}
  labels:
    {{- include "operator.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels:
      {{- include "operator.selector" . | nindent 6 }}
  policyTypes: [Ingress, Egress]
  ingress:
    # Probes and metrics; the operator serves nothing else.
    - ports:
        - port: http
          protocol: TCP
      {{- with .Values.networkPolicy.metricsFrom }}
      from:
        {{- toYaml . | nindent 8 }}
      {{- end }}
  egress:
    # The infrastructure API server, and guest API servers and etcd members, whose addresses and ports
    # are not known in advance.
    - ports:
        - protocol: TCP
          port: 1
          endPort: 65535
    # DNS, to resolve endpoint host names. OpenShift's DNS Pods listen on 5353.
    - ports:
        - protocol: UDP
          port: 53
        - protocol: UDP
          port: 5353
{{- end }}
