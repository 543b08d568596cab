//! Why a spec field has no equivalent in Cluster API.

/// Field, reason and workaround.
pub(super) type Caveat<'a> = (&'a str, &'a str, &'a str);

const NO_NETWORK_DATA: &str =
    "CAPK passes no network-data and allocates no addresses, so the NICs are left out";
const ADD_NICS: &str =
    "add them to the KubevirtMachineTemplate, and configure DHCP for them in the image";

/// Caveats by path pattern. The first match wins.
pub(super) const REASONS: &[Caveat<'_>] = &[
    (
        "/restore",
        "a restore request applies only to its GuestCluster",
        "nothing; remove the field once the restore has ended",
    ),
    (
        "/controlPlane/endpoint/gateway",
        "CAPK creates no routes",
        "create a TLSRoute to the Cluster's Service, and set controlPlaneEndpoint",
    ),
    (
        "/workers/*/autoscaling",
        "Cluster API deploys no autoscaler",
        "deploy the Cluster Autoscaler, and annotate the MachineDeployment with its range",
    ),
    (
        "/security",
        "Cluster API approves no certificates, publishes no keys and has no hardening profile",
        "set the flags in the KubeadmControlPlane, and deploy the add-ons with a ClusterResourceSet",
    ),
    (
        "/addons/networkPoliciesImage",
        "Cluster API installs no policy engine",
        "deploy one with a ClusterResourceSet",
    ),
    (
        "/addons/metricsServer",
        "Cluster API installs no metrics-server",
        "deploy it with a ClusterResourceSet",
    ),
    (
        "/addons/metricsServerImage",
        "Cluster API installs no metrics-server",
        "deploy it with a ClusterResourceSet",
    ),
    (
        "/hibernated",
        "Cluster API cannot stop a cluster",
        "pause the Cluster and stop its VMs",
    ),
    (
        "/credentials",
        "Cluster API neither revokes kubeconfigs nor rotates CAs",
        "nothing; finish a rotation before you export the CAs",
    ),
    (
        "/maxPerHostPolicy",
        "CAPK knows no tenants",
        "add a topology spread constraint with minDomains to the KubevirtMachineTemplates",
    ),
    (
        "/maintenance/windows",
        "Cluster API has no maintenance windows",
        "edit the cluster only when machines may be replaced",
    ),
    (
        "/maintenance/timeZone",
        "Cluster API has no maintenance windows",
        "edit the cluster only when machines may be replaced",
    ),
    (
        "/maintenance/frozenUntil",
        "Cluster API has no maintenance windows",
        "edit the cluster only when machines may be replaced",
    ),
    (
        "/maintenance/latencyTimeoutSeconds",
        "CAPK does not pace evictions",
        "drain one host at a time",
    ),
    (
        "/controlPlane/placement/spread",
        "CAPK has failure domains only for zones",
        "add a topology spread constraint to the KubevirtMachineTemplate",
    ),
    (
        "/workers/*/placement/spread",
        "CAPK has failure domains only for zones",
        "use one MachineDeployment for each domain, with a node selector",
    ),
    (
        "/kubeadmTimeoutSeconds",
        "Cluster API has a field for each of kubeadm's timeouts",
        "set initConfiguration.timeouts and joinConfiguration.timeouts",
    ),
    (
        "/loadBalancers",
        "CAPK does not serve the guest's LoadBalancer Services",
        "deploy KubeVirt's cloud provider for the cluster",
    ),
    (
        "/volumes",
        "Cluster API deploys no CSI driver",
        "deploy kubevirt/csi-driver for the new cluster, and copy the data",
    ),
    (
        "/backup",
        "Cluster API takes no etcd backups",
        "run etcdctl snapshot save from a CronJob in the guest",
    ),
    (
        "/image/registry",
        "a reference with both tag and digest is rejected, so only the digest is exported",
        "nothing; the digest identifies the image",
    ),
    (
        "/image/*/namespace",
        "the manifests always name the image's namespace",
        "nothing; it is the same image",
    ),
    (
        "/workers/*/machine/cpuOvercommit",
        "the ratio is exported as a CPU request in whole millicores",
        "nothing; machines request the same",
    ),
    (
        "/addons/manifests",
        "Cluster API neither substitutes variables nor prunes",
        "replace the variables, and list the sources in a ClusterResourceSet",
    ),
    (
        "/addons/flannelImage",
        "Cluster API installs no CNI",
        "use this image in the flannel manifest that you apply",
    ),
    (
        "/image/http/checksum",
        "CAPK v0.11 has no checksum field for HTTP sources and would prune it",
        "use image.registry with a digest, or import the image once into a PVC and set image.pvc",
    ),
    ("/controlPlane/machine/networks", NO_NETWORK_DATA, ADD_NICS),
    ("/workers/*/machine/networks", NO_NETWORK_DATA, ADD_NICS),
    (
        "/network/machine/podTrafficNetwork",
        "Cluster API installs no CNI",
        "select the interface in the CNI that you install",
    ),
    (
        "/controlPlane/endpoint/vip",
        "CAPK announces no VIP",
        "add kube-vip to the KubeadmControlPlane's files, and set the KubevirtCluster's controlPlaneEndpoint",
    ),
    (
        "/controlPlane/endpoint/type",
        "CAPK uses its Service's address or an explicit host and port; for a NodePort Service it \
         picks an unreachable address",
        "create your own Service with that nodePort for port 6443, selecting \
         cluster.x-k8s.io/role: control-plane and cluster.x-k8s.io/cluster-name",
    ),
    (
        "/controlPlane/endpoint/port",
        "CAPK's Service only listens on port 6443, and CAPK needs both host and port or neither",
        "use port 6443, or an endpoint of type External that forwards to <cluster>-lb",
    ),
    (
        "/controlPlane/endpoint/host",
        "CAPK needs both host and port, and the port is not known yet",
        "set both in the KubevirtCluster's controlPlaneEndpoint",
    ),
    (
        "/controlPlane/endpoint",
        "CAPK only lets you set the Service's type, labels and annotations",
        "use your load balancer's annotations, or an endpoint of type External",
    ),
    (
        "/controlPlane/certificateValidityPeriod",
        "Cluster API only accepts whole days, from 1 to 1095",
        "use a multiple of 24h, such as 8760h",
    ),
    (
        "/workers/*/maxPerHost",
        "neither the scheduler nor Cluster API has a per-host limit",
        "use a ResourceQuota, or dedicated hosts for the pool",
    ),
    (
        "/workers/*/labels",
        "a kubelet may not set this label, and Cluster API only propagates labels under \
         node-role.kubernetes.io and node-restriction.kubernetes.io",
        "label the Nodes after they join, or use your own label prefix",
    ),
    (
        "/workers/*/devices",
        "a VirtualMachine lists GPUs and other devices separately, so their relative order is lost",
        "nothing; machines get the same devices",
    ),
    (
        "/addons/cni",
        "Cluster API installs no CNI",
        "install one once the guest's API is up, such as flannel with the guest's podCIDR, or use \
         a ClusterResourceSet",
    ),
    (
        "/network/isolation",
        "CAPK creates no NetworkPolicy",
        "create one that selects the label cluster.x-k8s.io/cluster-name",
    ),
    (
        "/network/mtu",
        "CAPK neither sets nor verifies the MTU",
        "set it in the node image or in your CNI",
    ),
    (
        "/network/overlayPort",
        "Cluster API installs no CNI",
        "use this port in the CNI that you install",
    ),
    (
        "/deletion/protected",
        "Cluster API has no deletion protection",
        "add an admission policy that denies deleting Clusters",
    ),
    (
        "/deletion/disks",
        "CAPK's disks are deleted with their VirtualMachine",
        "snapshot the PVCs before you delete the Cluster",
    ),
    (
        "/capacityPolicy",
        "Cluster API has no N+1 analysis for hosts",
        "keep one host's worth of capacity free",
    ),
    (
        "/capacityScope",
        "Cluster API has no N+1 analysis for zones",
        "keep one zone's worth of capacity free",
    ),
    (
        "/repair",
        "Cluster API does not detect co-located machines; the template's anti-affinity only \
         applies at scheduling time",
        "monitor the placement of control-plane machines",
    ),
    (
        "/maintenance",
        "CAPK creates no MigrationPolicy",
        "create a MigrationPolicy that selects the label cluster.x-k8s.io/cluster-name",
    ),
];
