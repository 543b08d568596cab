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
    # Probes and metrics; the operator serves nothing else. No policy keeps a Pod's own kubelet out.
    - ports:
        - port: http
          protocol: TCP
      from:
        {{- with .Values.networkPolicy.metricsFrom }}
        {{- toYaml . | nindent 8 }}
        {{- else }}
        # The metrics name every tenant. Cluster API's guests run in namespaces without the label.
        - namespaceSelector:
            matchExpressions:
              - {key: guestcluster.dev/guests, operator: NotIn, values: ["true"]}
          podSelector:
            matchExpressions:
              - {key: kubevirt.io, operator: NotIn, values: [virt-launcher]}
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
