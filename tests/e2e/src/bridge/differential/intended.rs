//! Fields that the operator deliberately writes differently from CAPK.

/// An intended difference.
pub(super) struct Intended {
    /// Kind of the object.
    pub(super) kind: &'static str,
    /// The field; empty for whole objects.
    pub(super) field: &'static str,
    /// The reason, for users.
    pub(super) reason: &'static str,
}

const fn differs(kind: &'static str, field: &'static str, reason: &'static str) -> Intended {
    Intended {
        kind,
        field,
        reason,
    }
}

const RULES: &str = "the same admission policies cover all guest VMs";
const CLOUD_INIT: &str = "a user-defined cloud-init volume is reused";
const KEYS: &str = "no SSH key is installed unless a Secret is named";
const STOPPED: &str = "a stopped VM needs manual intervention";
const ADDRESSES: &str = "link-local addresses and those of the guest's own interfaces are left out";
const OWNER: &str = "maps the Secret to its KubevirtMachine";

/// The scenario fails on an unlisted difference, and on an entry that no longer differs.
pub(super) const INTENDED: &[Intended] = &[
    differs(
        "KubevirtCluster",
        "metadata.annotations",
        "a deleted Service is recreated with the same IP",
    ),
    differs(
        "KubevirtCluster",
        "spec.controlPlaneEndpoint.port",
        "a user-specified port is kept when the host is empty",
    ),
    differs(
        "KubevirtCluster",
        "spec.controlPlaneServiceTemplate.metadata.labels.cluster.x-k8s.io/cluster-name",
        "the user's Service template is not modified",
    ),
    differs("KubevirtCluster", "spec.sshKeys", KEYS),
    differs(
        "KubevirtCluster",
        "status.conditions[PlacementHealthy]",
        "reports etcd members that share a host",
    ),
    differs(
        "KubevirtCluster",
        "status.failureDomains",
        "control planes are spread over zones",
    ),
    differs("KubevirtMachine", "status.addresses.ExternalIP", ADDRESSES),
    differs("KubevirtMachine", "status.addresses.InternalIP", ADDRESSES),
    differs(
        "KubevirtMachine",
        "status.conditions[Ready].severity",
        STOPPED,
    ),
    differs(
        "KubevirtMachine",
        "status.conditions[VMProvisioned].severity",
        STOPPED,
    ),
    differs("Secret", "", KEYS),
    differs(
        "Secret",
        "data.userdata.bootcmd",
        "the network comes up after a restart with a new MAC",
    ),
    differs(
        "Secret",
        "data.userdata.users",
        "no SSH user is added by default, which keeps the image's default user",
    ),
    differs(
        "Secret",
        "metadata.labels.capk.cluster.x-k8s.io/kubevirt-machine-name",
        OWNER,
    ),
    differs(
        "Secret",
        "metadata.labels.capk.cluster.x-k8s.io/kubevirt-machine-namespace",
        OWNER,
    ),
    differs(
        "Service",
        "metadata.annotations.kube-vip.io/allow-reconcile-without-endpoints",
        "kube-vip assigns the address before the first machine exists",
    ),
    differs(
        "Service",
        "metadata.labels.guestcluster.dev/namespace",
        "Clusters with the same name cannot share a Service",
    ),
    differs(
        "Service",
        "spec.ports[0].nodePort",
        "matches the user-specified endpoint port",
    ),
    differs(
        "Service",
        "spec.selector.capk.cluster.x-k8s.io/kubevirt-machine-namespace",
        "excludes VMs of another Cluster with the same name",
    ),
    differs(
        "VirtualMachine",
        "metadata.labels.guestcluster.dev/role",
        RULES,
    ),
    differs(
        "VirtualMachine",
        "metadata.labels.guestcluster.dev/tenant",
        RULES,
    ),
    differs(
        "VirtualMachine",
        "spec.template.metadata.labels.guestcluster.dev/role",
        RULES,
    ),
    differs(
        "VirtualMachine",
        "spec.template.metadata.labels.guestcluster.dev/tenant",
        RULES,
    ),
    differs(
        "VirtualMachine",
        "spec.template.spec.affinity",
        "control-plane VMs run on separate hosts, in the zone that Cluster API chose",
    ),
    differs(
        "VirtualMachine",
        "spec.template.spec.domain.devices.disks[cloudinitvolume]",
        CLOUD_INIT,
    ),
    differs(
        "VirtualMachine",
        "spec.template.spec.domain.devices.disks[seed]",
        CLOUD_INIT,
    ),
    differs(
        "VirtualMachine",
        "spec.template.spec.priorityClassName",
        "other workloads cannot preempt a control-plane VM",
    ),
    differs(
        "VirtualMachine",
        "spec.template.spec.readinessProbe",
        "a control-plane VM gets traffic only once its API server listens",
    ),
    differs(
        "VirtualMachine",
        "spec.template.spec.volumes[cloudinitvolume]",
        CLOUD_INIT,
    ),
    differs(
        "VirtualMachine",
        "spec.template.spec.volumes[seed].cloudInitNoCloud.secretRef",
        CLOUD_INIT,
    ),
];
