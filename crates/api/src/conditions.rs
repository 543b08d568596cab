//! Condition types and reasons. The reference page is generated from these lists.

/// Declares an enum with its list of variants, their names in the API, and their descriptions.
macro_rules! documented {
    (
        #[doc = $about:literal] $(#[$attribute:meta])* $enum:ident;
        $($(#[doc = $doc:literal])+ $name:ident $(as $text:literal)?,)+
    ) => {
        #[doc = $about]
        $(#[$attribute])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum $enum { $($(#[doc = $doc])+ $name,)+ }

        impl $enum {
            /// All variants, in the order of status and of the reference page.
            pub const ALL: &[Self] = &[$(Self::$name,)+];

            /// Returns the value in a condition.
            pub const fn as_str(self) -> &'static str {
                match self { $(Self::$name => [$($text,)? stringify!($name)][0],)+ }
            }

            /// Returns the description for the reference page.
            pub const fn meaning(self) -> &'static str {
                match self { $(Self::$name => concat!($($doc),+).trim_ascii_start(),)+ }
            }
        }
    };
}

pub(crate) use documented;

documented! {
    /// Condition types of a GuestCluster.
    ConditionType;
    /// The guest is available as specified. Summarizes the other conditions.
    Ready,
    /// The operator is working towards the spec.
    Reconciling,
    /// Progress needs manual intervention.
    Stalled,
    /// The spec is valid and the infrastructure cluster supports it.
    Accepted,
    /// The N+1 check passes: if any one host fails, every machine fits on another.
    CapacityAvailable,
    /// Machine placement satisfies the spec.
    PlacementHealthy,
    /// The machines can live-migrate. Does not affect Ready.
    LiveMigratable,
    /// No storage host holds two etcd disks, and no zone holds enough to break quorum. Unknown if
    /// the PVs have no node affinity. Does not affect Ready.
    StorageSpread,
    /// The CAs and the kubeconfig exist and are valid.
    CertificatesReady,
    /// The API endpoint has an address.
    EndpointReady,
    /// Enough of the guest's API servers are healthy.
    ControlPlaneAvailable,
    /// etcd has a leader, and every member is healthy or still joining.
    EtcdHealthy,
    /// All worker Nodes are Ready.
    WorkersAvailable,
    /// Every machine matches the current spec.
    UpToDate,
    /// No managed object was deleted or altered. Does not affect Ready.
    InSync,
    /// A failed machine is being replaced, or is waiting to be.
    Remediating,
    /// Reconciliation is paused by spec.paused.
    Paused,
    /// The cluster is being deleted.
    Deleting,
    /// Backups and their rehearsals succeed on time. Does not affect Ready.
    BackupHealthy,
    /// Full-size packets pass between the guest's hosts. Does not affect Ready.
    /// Absent until the guest uses this feature.
    MtuVerified as "MTUVerified",
    /// The CSI controller runs and its StorageClasses are usable. Does not affect Ready.
    /// Absent until the guest uses this feature.
    VolumesReady,
    /// The add-on manifests are applied and their workloads are available. Does not affect Ready.
    AddonsReady,
    /// Every LoadBalancer Service of the guest has an address. Does not affect Ready.
    /// Absent until the guest uses this feature.
    LoadBalancersReady,
    /// All machines are stopped because of `spec.hibernated`. Absent until the guest uses this feature.
    Hibernated,
    /// No revocation or rotation is in progress. Does not affect Ready.
    /// Absent until the guest uses this feature.
    CredentialsUpToDate,
    /// The Cluster Autoscaler runs. Does not affect Ready. Absent until the guest uses this feature.
    AutoscalerReady,
    /// kube-network-policies runs on every Node. Does not affect Ready.
    /// Absent until the guest uses this feature, or has NetworkPolicies with flannel.
    NetworkPoliciesEnforced,
    /// Every pool has a node image that a new machine can clone. Does not affect Ready.
    /// With `spec.image`, absent until a running guest lacks one.
    NodeImageAvailable,
    /// No Node is short of disk, memory or PIDs, no kubelet is denied its certificate, and no
    /// PVC has lost its Node. Does not affect Ready. Absent until that first happens.
    NodesHealthy,
    /// The guest's scheduler and controller manager renew their Leases. Does not affect Ready.
    /// Absent until one first fails to.
    ControllersAvailable,
    /// DNS, kube-proxy, the OIDC provider, and logs and exec work. Does not affect Ready. Absent until
    /// one first fails.
    ComponentsHealthy,
    /// The infrastructure enforces the NetworkPolicy of the guest's machines. Does not affect Ready.
    /// Absent until that is first tested.
    NetworkIsolated,
}

documented! {
    /// Condition reasons of a GuestCluster.
    Reason;
    /// Everything in the spec exists and is healthy.
    Available,
    /// Machines are being created or are booting.
    Provisioning,
    /// No work is pending.
    Settled,
    /// The spec is invalid. The message names the field and the fix.
    InvalidSpec,
    /// The namespace lacks the label `guestcluster.dev/guests=true`.
    NamespaceNotForGuests,
    /// A guest CIDR overlaps a CIDR of the infrastructure cluster.
    RangeOverlap,
    /// The guest's overlay uses the same UDP port as the infrastructure cluster's.
    OverlayPortConflict,
    /// The infrastructure cluster's CIDRs are unknown: set them in the chart values.
    InfraRangesUnknown,
    /// A StorageClass in the spec does not exist.
    StorageClassNotFound,
    /// KubeVirt is not installed, or its version is not supported.
    KubeVirtUnsupported,
    /// There are fewer eligible hosts than control-plane replicas.
    TooFewHosts,
    /// An object that the guest needs already exists and has another owner.
    NameTaken,
    /// A machine cannot be scheduled onto any host.
    Unschedulable,
    /// Control-plane machines share a host.
    HostShared,
    /// A host runs more of the tenant's machines than `maxPerHost` allows.
    TenantCapExceeded,
    /// The N+1 check passes for every host.
    SurvivesHostLoss,
    /// The N+1 check fails. The message names the machines that would fit nowhere, and the fix.
    HostLossNotSurvived,
    /// If a zone fails, some machines would fit on no remaining host.
    ZoneLossNotSurvived,
    /// The N+1 analysis has not finished or was inconclusive.
    CapacityUnknown,
    /// `spec.capacityPolicy` is `Ignore`.
    CapacityIgnored,
    /// Machines are spread over hosts as specified.
    Spread,
    /// Placement is valid, but a `Lab` guest does not survive the loss of its control-plane host.
    LabProfile,
    /// Every machine that KubeVirt has evaluated can live-migrate.
    Migratable,
    /// A machine cannot live-migrate. A host drain restarts it on another host with the same disks.
    NotMigratable,
    /// The network did not keep a bridged machine's address, so the guest no longer live-migrates.
    AddressNotKept,
    /// etcd's disks are spread as far as hosts and zones allow.
    DisksSpread,
    /// Several etcd disks are local to the same host. The message names them and the fix.
    StorageHostShared,
    /// Losing one zone's disks would break etcd quorum, although more zones are available. The
    /// message names the disks and the fix.
    StorageZoneShared,
    /// The PVs have no node affinity, so their failure domains are unknown.
    StorageUnknown,
    /// A certificate Secret is corrupt or was replaced.
    CertificateDamaged,
    /// Certificates are being issued.
    CertificatesPending,
    /// The endpoint Service has no address yet.
    EndpointPending,
    /// The API servers are healthy but unreachable through the endpoint.
    EndpointUnreachable,
    /// The node image is still being imported or baked, or that failed.
    ImagePending,
    /// `kubeadm init` has not completed yet.
    NotInitialised,
    /// The guest's API is unreachable.
    GuestUnreachable,
    /// Fewer machines are ready than desired.
    Degraded,
    /// A machine failed to bootstrap. The message includes its last console lines.
    BootstrapFailed,
    /// etcd has no leader or a member is missing.
    EtcdUnhealthy,
    /// etcd has a NOSPACE alarm and rejects writes, or its quota is too small for its data.
    EtcdNoSpace,
    /// etcd has a CORRUPT alarm and rejects requests.
    EtcdCorrupt,
    /// An etcd database is above 80% of its quota.
    EtcdNearlyFull,
    /// Scaling down: surplus machines are removed one at a time.
    Surplus,
    /// A rollout is replacing outdated machines.
    Outdated,
    /// A machine is being evicted from a draining host.
    Evicted,
    /// An eviction has taken more than ten minutes. The message says what blocks it and how to
    /// cancel the drain.
    EvictionStuck,
    /// A machine stays on a draining host because it fits on no other. The message says why.
    NoOtherHost,
    /// A control-plane machine is being moved off a host that it shares with another.
    MovedApart,
    /// An unhealthy machine is being replaced.
    Unhealthy,
    /// A machine whose VM was deleted is being replaced.
    Lost,
    /// A guest Pod cannot be evicted, or a PVC has its data on the machine. The message names it.
    DrainBlocked,
    /// A host is unreachable and its VMs may still be running. Waiting for it to be fenced.
    AwaitingFence,
    /// etcd has lost quorum. Nothing is changed until quorum returns.
    QuorumLost,
    /// Remediation has stopped because machines keep failing, or most of a pool failed at once.
    /// Needs manual intervention.
    RepairLimit,
    /// A machine's VM has the annotation `guestcluster.dev/unmanaged=true`.
    HandedOver,
    /// The running Kubernetes version cannot be upgraded to `spec.version`, or a kubelet would fall too far behind.
    VersionSkew,
    /// The next step of an edit needs manual intervention, for example because Pod Security would refuse Pods.
    StepBlocked,
    /// A user or the platform stopped a machine. The operator leaves it stopped.
    StoppedByUser,
    /// `spec.paused` is true.
    PausedByUser,
    /// Not paused.
    NotPaused,
    /// Deletion is blocked by `spec.deletion.protected`.
    Protected,
    /// The cluster's objects are being deleted.
    DeletingObjects,
    /// Not being deleted.
    NotDeleting,
    /// Not known yet.
    Pending,
    /// Warning: the installed KubeVirt is not a tested release. Reconciliation continues.
    KubeVirtUntested,
    /// The installed CDI cannot verify the checksum of `image.http`: upgrade it to v1.65 or later.
    CdiUnsupported,
    /// The image's namespace lacks the label `guestcluster.dev/shared-images=true`.
    ImageNotShared,
    /// The node image contains a different Kubernetes minor version than `spec.version`.
    ImageVersionMismatch,
    /// User-data cannot be rendered: a file's Secret or ConfigMap is missing or unlabelled, or the files are too large.
    UserDataInvalid,
    /// A secondary network is missing, not allowed or misconfigured, or another guest has the VIP.
    NetworkUnavailable,
    /// The address range of a secondary network has no free address for a new machine.
    AddressesExhausted,
    /// `spec.backup` is not set, or is turned off.
    BackupNotConfigured,
    /// The last backup and the last rehearsal succeeded. The message has their times.
    BackupVerified,
    /// The last backup failed.
    BackupFailed,
    /// A scheduled backup or rehearsal is more than an hour late.
    BackupOverdue,
    /// A backup could not be restored into a scratch etcd.
    RehearsalFailed,
    /// A schedule in `spec.backup` is not a valid cron expression.
    InvalidSchedule,
    /// A Kubernetes upgrade is waiting for its backup.
    AwaitingBackup,
    /// A managed object differs from the spec. The message names the object and the fix.
    Drifted,
    /// The infrastructure cluster or the guest keeps rejecting a write. The message quotes the error.
    WriteRejected,
    /// A restore is in progress. The message names the current step.
    Restoring,
    /// The guest has no control plane, and its restore failed or was cancelled.
    RestoreFailed,
    /// The namespace does not offer the class, or requires one.
    ClassNotAllowed,
    /// The class does not exist or is invalid.
    ClassUnavailable,
    /// The spec is outside its class's bounds. The message names the field and what is allowed.
    ClassViolation,
    /// The spec exceeds the tenant's quota in its class.
    TenantQuotaExceeded,
    /// Packets of the machines' MTU reach every other host of the guest unfragmented.
    PathVerified,
    /// A path between two hosts drops packets of the machines' MTU. The message has the size that passes.
    PathMtuTooSmall,
    /// `spec.network.mtu.verify` is not set, or all machines run on one host.
    MtuNotChecked,
    /// The MTU check's Pod fails, or its log cannot be read.
    MtuCheckFailed,
    /// `spec.volumes` is not enabled.
    VolumesDisabled,
    /// `spec.volumes` was disabled, but the CSI driver stays until the last volume is deleted.
    VolumesRemain,
    /// KubeVirt lacks a feature gate that the spec needs. The message names it.
    FeatureGateMissing,
    /// A StorageClass is not allowed for guest volumes, or its CDI StorageProfile is empty.
    StorageClassUnusable,
    /// The CSI controller's Pod is not running. The message says why.
    CsiControllerUnavailable,
    /// An add-on's source is missing or invalid, or the guest rejects one of its objects.
    AddonFailed,
    /// An add-on is being applied or removed, or its workloads are not available yet.
    AddonProgressing,
    /// The guest has no add-on manifests.
    NoAddons,
    /// `spec.loadBalancers.enabled` is not set.
    LoadBalancersDisabled,
    /// The infrastructure's load balancer has not assigned an address to a guest Service yet.
    LoadBalancerPending,
    /// A guest Service cannot be mirrored. The message names it and the fix.
    LoadBalancerRefused,
    /// KubeVirt paused a VM after an I/O error. The message names the volume. The machine is not replaced.
    StorageError,
    /// A user paused a machine's VM. The operator leaves it paused.
    MachinePaused,
    /// The guest keeps running until it can be stopped safely. The message says what it waits for.
    HibernationPending,
    /// The machines are being stopped, workers first.
    Hibernating,
    /// The guest is hibernated. The message says by when it must resume.
    Hibernated,
    /// The machines of a hibernated guest are starting.
    Resuming,
    /// A machine of a resuming guest cannot start, or is not ready after 15 minutes.
    ResumeBlocked,
    /// Not hibernated.
    NotHibernated,
    /// A revoked kubeconfig, or a removed group or provider, may still work. The message says why.
    Revoking,
    /// A step of a rotation is in progress. The message says what it waits for.
    Rotating,
    /// A step of a rotation is complete, and `spec.credentials.rotation` asks for no further one.
    AwaitingRotationStep,
    /// Warning: a CA expires within two years, and cannot be rotated afterwards.
    CaExpiring as "CAExpiring",
    /// The Gateway does not serve the endpoint's TLSRoute. The message says why.
    RouteNotAccepted,
    /// No pool has `autoscaling`.
    AutoscalingDisabled,
    /// The autoscaler's Pod is not running. The message says why.
    AutoscalerUnavailable,
    /// Warning: the autoscaler's last request to grow a pool was refused. The message says why.
    GrowthRefused,
    /// A machine's VM cannot start. It is not replaced, because that would delete its disks.
    WaitingToStart,
    /// The machines are up to date, but kube-proxy or CoreDNS is still being upgraded.
    AddonsOutdated,
    /// Warning: `spec.version` is newer than the minors that the operator knows. Reconciliation continues.
    VersionUntested,
    /// The guest has NetworkPolicies, but `spec.security.networkPolicies` is false.
    PoliciesNotEnforced,
    /// The operator enforces no NetworkPolicies. The guest has none, or another CNI.
    EnforcementDisabled,
    /// Warning: a Node's filesystem is much smaller than `rootDisk.size`. Reconciliation continues.
    RootDiskNotExpanded,
    /// The guest uses fields that this operator does not know, or that an older CRD has pruned.
    SettingsMissing,
    /// A Node has DiskPressure, MemoryPressure or PIDPressure, and evicts Pods.
    NodePressure,
    /// A PVC of the guest is bound to a local PV of a removed machine, so its Pod cannot start.
    LocalVolumeLost,
    /// A kubelet's latest request for a serving certificate was denied, or could not be signed.
    CertificateDenied,
    /// A guest cannot be taken back, because an annotation of its Secrets is unreadable.
    RecordDamaged,
    /// Outdated machines wait for the maintenance window, or for the end of a freeze or of their pool's pause.
    AwaitingWindow,
    /// A machine is being restarted on request.
    Restarting,
    /// Warning: a maintenance window never opens, so planned replacements wait.
    InvalidWindow,
    /// Load balancers use the hosts' addresses, and the endpoint's port belongs to the hosts.
    HostPortConflict,
    /// Warning: the endpoint is the address of one host, and fails with it.
    EndpointOnHost,
    /// Warning: a VM runs with weaker settings than the operator gave it, as after a mutating webhook.
    MachineAltered,
    /// A machine was evicted from a host that is not being drained, and stays there.
    EvictionDeclined,
    /// The guest's scheduler or controller manager holds no Lease, and does not work.
    LeaseNotHeld,
    /// Something that the guest's applications or users need does not work.
    ComponentFailing,
    /// The operator reaches a machine's API server, but not its kubelet.
    IsolationEnforced,
    /// The operator reaches a kubelet despite the guest's NetworkPolicy.
    IsolationNotEnforced,
    /// A direction is left to a policy of the site, or the guest's policy needs a chart value.
    IsolationIncomplete,
    /// The chart or the spec turns isolation off.
    IsolationDisabled,
    /// A node file has a path that the operator writes too. Only a warning for a file in use.
    PathReserved,
}
