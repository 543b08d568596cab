# Number of operator Pods. One leads, the others stand by with warm caches.
replicas: 2

image:
  # Build it with `cargo xtask dist` or the Dockerfile, and push it where your hosts can pull from.
  repository: registry.local/guestcluster/operator
  # Default: the chart's appVersion.
  tag: ""
  # sha256:…; goes before the tag.
  digest: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# debug, info, warn or error; or a filter such as info,kube=debug.
logLevel: info

# How long a machine may be unhealthy before it is replaced, such as 90s, 5m or 1h.
unhealthyAfter: 5m

# Address ranges of this infrastructure cluster, so that a guest whose ranges overlap is refused. The
# operator reads ServiceCIDR objects and the podCIDRs of Nodes by itself; name here what these do
# not show, for example the pod range of a CNI with its own address management.
infra:
  podCIDRs: []
  serviceCIDRs: []

capkProvider:
  # Serves Cluster API as its infrastructure provider for KubeVirt, on the kinds of CAPK, whose
  # CustomResourceDefinitions must be installed and whose own controller manager must not run.
  enabled: false

crds:
  # The definitions stay when the chart is uninstalled: with them would go every guest cluster.
  install: true

admission:
  # Refuses to delete a GuestCluster whose spec.deletion.protected is true, and the namespace around
  # it, and holds the machines of guests to the rules of guests below.
  enabled: true
  # What becomes of VirtualMachines, whoever makes them, that break the rules of namespaces labelled
  # guestcluster.dev/guests=true: labels of tenant, cluster and role on each, and control planes with
  # a host, CPUs, memory, disks and an address of their own. Enforce refuses them, Audit warns and
  # notes it in the audit log, Off takes no look.
  guests: Enforce

rbac:
  # Also make the ClusterRole guestcluster-tenant, to be bound in the namespaces of tenants.
  tenantRole: true

serviceAccount:
  annotations: {}

resources:
  requests:
    cpu: 100m
    memory: 64Mi
  limits:
    memory: 256Mi

# Where the operator's own Pods run: on management nodes, away from the machines of guests.
nodeSelector: {}
tolerations: []
# Extra affinity. Its podAntiAffinity, when given, replaces the rule of podAntiAffinity below.
affinity: {}
# How strictly the Pods keep to different hosts: required, preferred or none.
podAntiAffinity: required
priorityClassName: system-cluster-critical

podAnnotations: {}
podLabels: {}

podDisruptionBudget:
  enabled: true

networkPolicy:
  enabled: true
  # Who may read metrics: NetworkPolicy peers; empty means everybody.
  metricsFrom: []

serviceMonitor:
  # Needs the Prometheus operator's ServiceMonitor kind.
  enabled: false
  interval: 30s
  labels: {}

prometheusRule:
  # The alerts of files/alerts.yaml: hosts whose CPUs, memory or disks are sold twice, and what the
  # operator sees of guests. Needs the Prometheus operator's PrometheusRule kind; without it, give
  # the file to Prometheus as it is.
  enabled: false
  # What your Prometheus selects rules by, such as release: prometheus.
  labels: {}
