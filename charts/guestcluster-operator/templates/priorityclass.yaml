{{- if .Values.controlPlanePriorityClass.install }}
apiVersion: scheduling.k8s.io/v1
kind: PriorityClass
metadata:
  name: guestcluster-control-plane
  labels:
    {{- include "operator.labels" . | nindent 4 }}
  annotations:
    # A VM that names a missing class cannot restart or live-migrate.
    helm.sh/resource-policy: keep
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    kustomize.toolkit.fluxcd.io/prune: disabled
# Below kubevirt-cluster-critical and the system classes, whose Pods the VMs depend on.
value: 100000000
preemptionPolicy: Never
description: Keeps other workloads from preempting the etcd members of guest clusters.
{{- end }}
