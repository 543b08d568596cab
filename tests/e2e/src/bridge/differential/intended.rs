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

const RULES: &str = "one set of rules for the machines of all guests";
const CLOUD_INIT: &str = "a volume for cloud-init that its user wrote is the one that is used";
const KEYS: &str = "nobody logs in unless a Secret is named";
const STOPPED: &str = "a machine that was stopped does not start by itself";
const FOUND: &str = "it is found by its machine";

/// The scenario fails on an unlisted difference, and on an entry that no longer differs.
pub(super) const INTENDED: &[Intended] = &[
    differs(
        "KubevirtCluster",
        "metadata.annotations",
        "a lost Service is made again at its address",
    ),
    differs(
        "KubevirtCluster",
        "spec.controlPlaneEndpoint.port",
        "a port that its user wrote stays, where the host is left to the Service",
    ),
    differs(
        "KubevirtCluster",
        "spec.controlPlaneServiceTemplate.metadata.labels.cluster.x-k8s.io/cluster-name",
        "what its user wrote of the Service is not written to",
    ),
    differs("KubevirtCluster", "spec.sshKeys", KEYS),
    differs(
        "KubevirtCluster",
        "status.conditions[PlacementHealthy]",
        "says whether one host takes several members of etcd with it",
    ),
    differs(
        "KubevirtCluster",
        "status.failureDomains",
        "control planes are spread over zones",
    ),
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
        "nobody logs in unless a Secret is named, and the image's own user stays",
    ),
    differs(
        "Secret",
        "metadata.labels.capk.cluster.x-k8s.io/kubevirt-machine-name",
        FOUND,
    ),
    differs(
        "Secret",
        "metadata.labels.capk.cluster.x-k8s.io/kubevirt-machine-namespace",
        FOUND,
    ),
    differs(
        "Service",
        "metadata.labels.guestcluster.dev/namespace",
        "Clusters of one name do not share it",
    ),
    differs(
        "Service",
        "spec.ports[0].nodePort",
        "it is the port of the endpoint that its user wrote",
    ),
    differs(
        "Service",
        "spec.selector.capk.cluster.x-k8s.io/kubevirt-machine-namespace",
        "it leads to no machine of another Cluster of that name",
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
        "control-plane machines stand on hosts of their own, in the zone that Cluster API chose",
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
        "spec.template.spec.readinessProbe",
        "a control-plane machine is behind the endpoint once its API listens",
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
