# Number of operator Pods. One is elected leader; the others stand by with warm caches.
replicas: 2

image:
  # Build the image with `cargo xtask dist` or the Dockerfile, and push it to your registry.
  repository: registry.local/guestcluster/operator
  # Default: the chart's appVersion.
  tag: ""
  # Image digest (sha256:…). Takes precedence over the tag.
  digest: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# debug, info, warn or error; or a filter such as info,kube=debug.
logLevel: info

# How long a machine may be unhealthy before it is replaced, such as 90s, 5m or 1h.
unhealthyAfter: 5m

# How often each guest's etcd latency and Node pressure are read: 30s to 5m, or 0s for never.
guestMetricsInterval: 5m

# Additional CIDRs of the infrastructure cluster. Guests with overlapping CIDRs are rejected.
# ServiceCIDR objects and Node podCIDRs are detected automatically; list any others here, such as the
# Pod CIDR of a CNI with its own IPAM.
infra:
  podCIDRs: []
  serviceCIDRs: []
  # UDP ports of the infrastructure's overlay, if not 4789, 6081 or 8472. Guests may not use them.
  overlayPorts: []
  # MTU of new machines, unless their guest sets one. With 0, it follows the pod network.
  podMTU: 0
  # The pod network keeps a VM's address through a live migration, as OVN-Kubernetes and Calico 3.32 can.
  # Calico needs BGP, without an overlay or WireGuard.
  # New bridged machines with ReadWriteMany disks then live-migrate.
  keepsVMAddresses: false

# The NetworkPolicy that separates each guest from other guests, and from the infrastructure's Pods and hosts.
isolation:
  # If false, only guests that set spec.network.isolation get a policy.
  enabled: true
  # Further sources for all guests, such as [{namespaceName: monitoring, ports: [{port: 9100}]}].
  allowFrom: []
  # Further destinations, such as [{namespaceName: registry}, {cidr: 192.0.2.10/32}]. List the registries,
  # proxies and storage that run in the infrastructure cluster.
  allowTo: []

# How node images are baked for guests without spec.image. A change affects only later bakes.
nodeImages:
  # Bake each version once for all guests, in this namespace. It needs the label
  # guestcluster.dev/guests=true. Default: in each guest's namespace.
  namespace: ""
  # The stock cloud disk, in the form of spec.image. Default: quay.io/containerdisks/debian:13.
  base: {}
  # The image's PVC, in the form of rootDisk. No root disk can be smaller. Without a storageClassName
  # and a namespace, it has the class and modes of the control plane's root disk. Default size: 8Gi.
  disk: {}
  # Replaces https://dl.k8s.io.
  kubernetesMirror: ""
  # Replaces https://github.com.
  githubMirror: ""
  # As in spec.node. They stay on the image.
  registryMirrors: []
  # Replaces the disk's apt sources during the bake, in the deb822 format.
  packageSources: ""
  # Other releases of containerd, runc, crictl and cniPlugins, such as {runc: v1.6.1}.
  versions: {}
  # Pinned checksums of those four and of kubeadm, kubelet and kubectl, for up to 32 versions each, such
  # as {runc: {v1.6.1: "sha256:HEX"}}.
  checksums: {}
  # Up to 64 further Debian packages, such as [open-iscsi].
  packages: []
  # The builder's HTTP proxy, as `http://HOST:PORT`.
  proxy: ""
  # For a proxy with a password: a Secret in that namespace, with the URL in the key url.
  proxySecret: ""
  # Hosts and domains that are reached without the proxy.
  noProxy: []
  # PEM certificates of the mirrors and the proxy. They stay on the image.
  trustedCAs: []
  # How long an image that no guest uses is kept, for a guest that is restored. Default: 6h.
  keepUnused: ""
  # Scheduling of the builder VM.
  nodeSelector: {}
  tolerations: []

# Added to the Pods that run beside the VMs: those of backups, restores and downloads, CSI controllers
# and autoscalers. The VMs that bake images get the tolerations and labels.
helperPods:
  tolerations: []
  nodeSelector: {}
  labels: {}

backup:
  # Repository of the etcd images that rehearse backups, if not registry.k8s.io/etcd.
  etcdRepository: ""
  # HTTP proxy through which backup and restore Pods reach S3, as `http://HOST:PORT`. The key proxy of
  # an S3 Secret overrides it, and may include credentials.
  proxy: ""
  # Hosts, domains and CIDRs of S3 services that are reached without that proxy.
  noProxy: [.svc, .cluster.local]

loadBalancers:
  # Maximum number of LoadBalancer Services that are mirrored for one guest. Lowering it deletes none.
  maxPerGuest: 10
  # Maximum number of ports of one guest's mirrors together. Each takes a node port of the
  # infrastructure cluster. Lowering it removes none.
  maxPortsPerGuest: 50
  # Give every mirror the externalTrafficPolicy Cluster. Set this if the load balancer cannot serve
  # Local, as with Cilium's L2 announcements.
  forceClusterTrafficPolicy: false
  # Annotation keys that are copied from a guest's Service to its mirror, and that a tenant may set
  # on a guest's endpoint. A trailing * matches any suffix.
  allowedAnnotations: []
  # Whether LoadBalancer Services get the hosts' own addresses: Detect, Always or Never. A guest may then
  # take no port that the hosts use.
  hostAddresses: Detect
  # Further ports that the hosts use. Common ones, and those of Pods and other load balancers, are known.
  reservedHostPorts: []

volumes:
  # Infrastructure StorageClasses that guests may name in spec.volumes.
  allowedStorageClasses: []
  # Let guests use the default StorageClass by naming none.
  allowDefaultStorageClass: true
  # Images of the CSI driver. Hosts and guests must be able to pull them.
  images:
    # Default: quay.io/kubevirt/kubevirt-csi-driver:latest. The driver has no releases, so mirror
    # the image and pin your copy by digest.
    driver: ""
    # Default: registry.k8s.io/sig-storage/csi-provisioner:v6.1.1.
    provisioner: ""
    # Default: registry.k8s.io/sig-storage/csi-attacher:v4.11.0.
    attacher: ""
    # Default: registry.k8s.io/sig-storage/csi-resizer:v2.1.0.
    resizer: ""
    # Default: registry.k8s.io/sig-storage/csi-node-driver-registrar:v2.16.0.
    registrar: ""
    # Default: registry.k8s.io/sig-storage/csi-snapshotter:v8.6.0.
    snapshotter: ""
    # Default: registry.k8s.io/sig-storage/snapshot-controller:v8.6.0.
    snapshotController: ""
  imagePullPolicy: IfNotPresent

# Gateways that guests may name in endpoint.gateway, such as
# {shared: {namespace: edge, domain: k8s.example.com}}.
gateways: {}

autoscaler:
  # Repository of the Cluster Autoscaler. Default: registry.k8s.io/autoscaling/cluster-autoscaler.
  repository: ""
  # Tags that replace the default one of their minor version, such as [v1.36.2].
  tags: []

capkProvider:
  # Act as the Cluster API infrastructure provider for KubeVirt. CAPK's CRDs must be installed, and
  # its controller manager must not run.
  enabled: false

crds:
  # Install the CRDs. They are kept on uninstall, because deleting them deletes every guest cluster.
  install: true

controlPlanePriorityClass:
  # Install the PriorityClass guestcluster-control-plane, the default of new control-plane VMs. It is
  # kept on uninstall and rollback. For another priority, disable this and create the class yourself.
  install: true

admission:
  # Install the ValidatingAdmissionPolicies: deletion protection for GuestClusters, and the policies
  # below. Those that protect data are kept on uninstall.
  enabled: true
  # Policy for all VMs in namespaces labelled guestcluster.dev/guests=true. Every VM needs tenant,
  # cluster and role labels. Control-plane VMs also need host anti-affinity, dedicated CPUs,
  # Guaranteed resources, persistent disks and a reachable IP. Enforce or Off.
  guests: Enforce
  # Confine the operator's writes to guest namespaces and its own: Enforce or Off.
  operator: Enforce
  # Reserve for administrators the settings that affect other tenants: Enforce or Off.
  tenants: Enforce
  # Warn of edits of a GuestCluster that destroy data, end credentials or undo hardening.
  warnings: true
  # Refuse to delete what holds a guest's only copy of data or keys, such as a disk, a backup key or
  # their namespace, and to take a guest back without one of its pools: Enforce or Off.
  deletions: Enforce
  tenantLimits:
    # Highest value of a PriorityClass that a tenant may name. The default is just below that of
    # guest control planes.
    maxPriority: 99999999
    # A guest's bandwidthPerMigration overrides KubeVirt's. If you set KubeVirt's, match it here.
    maxMigrationBandwidth: 1Gi
    # Each certificate renewal replaces the control plane.
    minCertificateValidity: 24h

rbac:
  # Create the ClusterRole guestcluster-tenant, for RoleBindings in tenant namespaces.
  tenantRole: true
  # Create the read-only ClusterRole guestcluster-viewer, and aggregate it to view.
  viewerRole: true
  # Create the ClusterRoles guestcluster-privileged, guestcluster-vm-access and
  # guestcluster-volume-expansion.
  adminRoles: true

serviceAccount:
  annotations: {}

resources:
  requests:
    cpu: 100m
    memory: 64Mi
  limits:
    # About twice what 1,000 idle guests take.
    memory: 512Mi

# Scheduling of the operator Pods. Prefer management nodes that run no guest VMs.
nodeSelector: {}
tolerations: []
# Additional affinity. A podAntiAffinity set here overrides the podAntiAffinity value below.
affinity: {}
# Host anti-affinity between the operator Pods: required, preferred or none.
podAntiAffinity: required
priorityClassName: system-cluster-critical

podAnnotations: {}
podLabels: {}

podDisruptionBudget:
  enabled: true

networkPolicy:
  enabled: true
  # NetworkPolicy peers that may scrape metrics. Default: all Pods except VMs and those in guest
  # namespaces.
  metricsFrom: []

serviceMonitor:
  # Requires the Prometheus Operator's ServiceMonitor CRD.
  enabled: false
  interval: 30s
  labels: {}

prometheusRule:
  # Install the rules in files/alerts.yaml and files/slos.yaml.
  # Requires the Prometheus Operator's PrometheusRule CRD; without it, add the files to rule_files.
  enabled: false
  # Labels that match your Prometheus ruleSelector, such as release: prometheus.
  labels: {}
  # Availability targets over 30 days, from 0.95 to 0.9999.
  objectives:
    guest-api: 0.999
    management: 0.995

dashboards:
  # Install files/dashboards as a ConfigMap for Grafana's dashboard sidecar.
  enabled: false
  # A namespace that the sidecar watches. Defaults to the release's.
  namespace: ""
  labels:
    grafana_dashboard: "1"
  annotations: {}
