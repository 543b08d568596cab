//! The operator's RBAC rules, from which its ClusterRole is generated.
//!
//! The e2e tests run with exactly these permissions and check in the audit log that each is used.

/// One rule of the operator's ClusterRole.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rule {
    /// API group; empty for core.
    pub group: &'static str,
    /// Resources, with subresources as `a/b`.
    pub resources: &'static [&'static str],
    /// Verbs.
    pub verbs: &'static [&'static str],
    /// Why the operator needs it.
    pub why: &'static str,
}

const fn rule(
    group: &'static str,
    resources: &'static [&'static str],
    verbs: &'static [&'static str],
    reason: &'static str,
) -> Rule {
    Rule {
        group,
        resources,
        verbs,
        why: reason,
    }
}

const WATCH: &[&str] = &["get", "list", "watch"];
/// The subresources that add and remove volumes, which the operator grants to CSI controllers.
pub const HOTPLUG: &[&str] = &[
    "virtualmachines/addvolume",
    "virtualmachines/removevolume",
    "virtualmachineinstances/removevolume",
];

/// Cluster-wide rules.
pub const RULES: &[Rule] = &[
    rule(
        "guestcluster.dev",
        &["guestclusters"],
        &["get", "list", "watch", "patch"],
        "read specs, set the finalizer",
    ),
    rule(
        "guestcluster.dev",
        &["guestclusters/status"],
        &["patch"],
        "update status",
    ),
    rule(
        "guestcluster.dev",
        &["guestclusters/finalizers"],
        &["update"],
        "set blockOwnerDeletion on owned objects",
    ),
    rule(
        "guestcluster.dev",
        &["guestclusters"],
        &["create"],
        "validate an effective spec in a dry run",
    ),
    rule(
        "guestcluster.dev",
        &["guestclusterclasses", "guestclusterrollouts"],
        WATCH,
        "read specs",
    ),
    rule(
        "guestcluster.dev",
        &["guestclusterclasses/status", "guestclusterrollouts/status"],
        &["patch"],
        "update status",
    ),
    rule(
        "guestcluster.dev",
        &["hostmaintenances"],
        &["get", "list", "watch", "patch"],
        "read specs, set the finalizer",
    ),
    rule(
        "guestcluster.dev",
        &["hostmaintenances/status"],
        &["patch"],
        "update status",
    ),
    rule(
        "guestcluster.dev",
        &["guestclusterbackups"],
        &["get", "list", "watch", "create", "patch", "delete"],
        "schedule backups, record their files, apply retention",
    ),
    rule(
        "guestcluster.dev",
        &["guestclusterbackups/status"],
        &["patch"],
        "update status",
    ),
    rule(
        "guestcluster.dev",
        &["machinesets", "machines"],
        &[
            "get", "list", "watch", "create", "patch", "update", "delete",
        ],
        "show pools to the autoscaler, and let it mark Machines",
    ),
    rule(
        "guestcluster.dev",
        &["machinesets/scale"],
        &["get", "patch", "update"],
        "grant it to the autoscaler",
    ),
    rule(
        "gateway.networking.k8s.io",
        &["tlsroutes"],
        &["get", "list", "watch", "create", "patch", "delete"],
        "serve an API through a Gateway",
    ),
    rule(
        "kubevirt.io",
        &["virtualmachines"],
        &["get", "list", "watch", "create", "patch", "delete"],
        "manage VMs",
    ),
    rule(
        "kubevirt.io",
        &["virtualmachineinstances"],
        &["get", "list", "watch", "delete"],
        "read hosts and IPs, restart a VM on another host",
    ),
    rule(
        "kubevirt.io",
        &["virtualmachineinstancemigrations"],
        &["get", "list", "watch", "create", "delete"],
        "live-migrate VMs",
    ),
    rule(
        "migrations.kubevirt.io",
        &["migrationpolicies"],
        &["get", "list", "watch", "create", "patch", "delete"],
        "set per-cluster migration limits",
    ),
    rule(
        "networking.k8s.io",
        &["networkpolicies"],
        &["get", "list", "watch", "create", "patch", "delete"],
        "isolate guests",
    ),
    rule(
        "kubevirt.io",
        &["kubevirts"],
        WATCH,
        "detect the KubeVirt version",
    ),
    rule(
        "cdi.kubevirt.io",
        &["datavolumes"],
        &["get", "list", "watch", "create", "patch", "delete"],
        "manage disks and golden images",
    ),
    rule(
        "cdi.kubevirt.io",
        &["datavolumes/source"],
        &["create"],
        "clone disks from the golden image",
    ),
    rule(
        "snapshot.storage.k8s.io",
        &["volumesnapshots"],
        &["get", "list", "watch", "create", "patch", "delete"],
        "back up volumes, and delete or retain a guest's snapshots",
    ),
    rule(
        "cdi.kubevirt.io",
        &["cdis", "storageprofiles"],
        WATCH,
        "detect the CDI version and default access modes",
    ),
    rule(
        "",
        &["configmaps"],
        &["get"],
        "read the content of node files and add-ons",
    ),
    rule(
        "",
        &["configmaps"],
        &["create", "patch"],
        "publish the keys of service account issuers",
    ),
    rule(
        "",
        &["persistentvolumeclaims"],
        &["get", "list", "watch", "create", "patch"],
        "find volumes, wait for deletion, label retained PVCs, hold backups and a restore's snapshot",
    ),
    rule(
        "",
        &["configmaps", "persistentvolumeclaims"],
        &["delete"],
        "change their owners under OwnerReferencesPermissionEnforcement; a policy denies deletions",
    ),
    rule(
        "",
        &["persistentvolumes"],
        WATCH,
        "detect etcd disks that share a host or zone",
    ),
    rule(
        "",
        &["secrets"],
        &["get", "list", "watch", "create", "patch", "delete"],
        "manage CAs, kubeconfigs and user-data",
    ),
    rule(
        "rbac.authorization.k8s.io",
        &["roles"],
        &["get", "list", "watch", "create", "patch", "delete"],
        "manage the Roles for a kubeconfig, the CSI controller and the autoscaler",
    ),
    rule(
        "rbac.authorization.k8s.io",
        &["rolebindings"],
        &["get", "list", "watch", "create", "patch", "delete"],
        "run the CSI controller and the autoscaler",
    ),
    rule(
        "",
        &["serviceaccounts"],
        &["get", "list", "watch", "create", "patch", "delete"],
        "run the CSI controller and the autoscaler",
    ),
    rule(
        "apps",
        &["deployments"],
        &["get", "list", "watch", "create", "patch", "delete"],
        "run the CSI controller and the autoscaler",
    ),
    rule(
        "apps",
        &["controllerrevisions"],
        &["list", "watch", "create", "patch", "delete"],
        "keep each guest's last revisions",
    ),
    rule(
        "apps",
        &["daemonsets"],
        &["get"],
        "hold a fleet rollout while the hosts' CNI or CSI is updated",
    ),
    rule(
        "subresources.kubevirt.io",
        HOTPLUG,
        &["update"],
        "grant them to the CSI controller, unplug volumes after a restore",
    ),
    rule(
        "",
        &["services"],
        &["get", "list", "watch", "create", "patch", "delete"],
        "manage the endpoint, address and mirror Services",
    ),
    rule(
        "discovery.k8s.io",
        &["endpointslices"],
        &["get", "list", "watch", "create", "patch", "delete"],
        "point address Services at VMIs",
    ),
    rule(
        "discovery.k8s.io",
        &["endpointslices/restricted"],
        &["create"],
        "required on OpenShift",
    ),
    rule(
        "",
        &["pods"],
        &["get", "list", "watch", "patch"],
        "read scheduling failures and host usage, label VMs as Service backends",
    ),
    rule(
        "",
        &["pods"],
        &["create", "delete"],
        "run backups, rehearsals and restores",
    ),
    rule(
        "",
        &["pods/log"],
        &["get"],
        "read the console after a failed bootstrap",
    ),
    rule(
        "",
        &["nodes"],
        &["get", "list", "watch", "patch"],
        "read hosts, cordon them for maintenance",
    ),
    rule(
        "scheduling.k8s.io",
        &["priorityclasses"],
        WATCH,
        "check that PriorityClasses exist",
    ),
    rule(
        "",
        &["resourcequotas"],
        WATCH,
        "check that a surge or a live migration fits",
    ),
    rule(
        "",
        &["events"],
        &["list"],
        "report why a Pod or PVC does not start",
    ),
    rule("", &["namespaces"], WATCH, "read namespace labels"),
    rule(
        "storage.k8s.io",
        &["storageclasses"],
        WATCH,
        "check that StorageClasses exist",
    ),
    rule(
        "snapshot.storage.k8s.io",
        &["volumesnapshotclasses"],
        &["list"],
        "check whether a backup can snapshot volumes",
    ),
    rule(
        "networking.k8s.io",
        &["servicecidrs"],
        WATCH,
        "detect overlapping CIDRs",
    ),
    rule(
        "k8s.cni.cncf.io",
        &["network-attachment-definitions"],
        &["get"],
        "check secondary networks, read their address ranges",
    ),
    rule(
        "events.k8s.io",
        &["events"],
        &["create", "patch"],
        "record events",
    ),
];

/// Cluster-wide rules that the Cluster API provider needs in addition to [`RULES`].
pub const PROVIDER_RULES: &[Rule] = &[
    rule(
        "cluster.x-k8s.io",
        &["clusters", "machines"],
        WATCH,
        "find each Machine's Cluster and bootstrap data",
    ),
    rule(
        "cluster.x-k8s.io",
        &["machines"],
        &["patch"],
        "exempt a Machine from remediation while its VM is paused",
    ),
    rule(
        "infrastructure.cluster.x-k8s.io",
        &["kubevirtclusters", "kubevirtmachines"],
        &["get", "list", "watch", "patch"],
        "read specs, set the finalizer, endpoint and provider ID",
    ),
    rule(
        "infrastructure.cluster.x-k8s.io",
        &["kubevirtmachinetemplates"],
        WATCH,
        "compute template capacity",
    ),
    rule(
        "infrastructure.cluster.x-k8s.io",
        &[
            "kubevirtclusters/status",
            "kubevirtmachines/status",
            "kubevirtmachinetemplates/status",
        ],
        &["patch"],
        "update status",
    ),
    rule(
        "",
        &["configmaps", "serviceaccounts"],
        &["list", "delete"],
        "delete a Cluster's extra resources",
    ),
    rule(
        "apps",
        &["deployments"],
        &["list", "delete"],
        "delete a Cluster's extra resources",
    ),
    rule(
        "rbac.authorization.k8s.io",
        &["roles", "rolebindings"],
        &["list", "delete"],
        "delete a Cluster's extra resources",
    ),
    rule(
        "apiextensions.k8s.io",
        &["customresourcedefinitions"],
        &["get"],
        "detect which CAPK schema is installed",
    ),
    rule(
        "coordination.k8s.io",
        &["leases"],
        &["list"],
        "detect a running CAPK controller",
    ),
];

/// Rules in the operator's own namespace.
pub const LEASE_RULES: &[Rule] = &[rule(
    "coordination.k8s.io",
    &["leases"],
    &["get", "create", "update"],
    "leader election",
)];
