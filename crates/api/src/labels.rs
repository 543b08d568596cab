//! Labels, annotations, finalizers and field managers.

/// The API group of our CRDs, and the prefix of our keys.
pub const GROUP: &str = "guestcluster.dev";

/// Label and annotation domains that steer the operator, KubeVirt or the infrastructure's network, or
/// that run code in the launcher Pod.
pub const RESERVED_DOMAINS: [&str; 10] = [
    GROUP,
    "kubevirt.io",
    "cluster.x-k8s.io",
    "cni.cncf.io",
    "multus-cni.io",
    "cni.projectcalico.org",
    "k8s.ovn.org",
    "security.beta.kubernetes.io",
    "hook.backup.velero.io",
    "hook.restore.velero.io",
];

/// Name of the GuestCluster that an object belongs to.
pub const CLUSTER: &str = "guestcluster.dev/cluster";
/// UID of the GuestCluster that created the guest, which distinguishes guests with the same name.
pub const CLUSTER_UID: &str = "guestcluster.dev/cluster-uid";
/// Namespace of the GuestCluster, on cluster-scoped objects.
pub const NAMESPACE: &str = "guestcluster.dev/namespace";
/// Tenant of the cluster: `spec.tenant`, or the namespace. On a namespace: whose class quota it uses.
pub const TENANT: &str = "guestcluster.dev/tenant";
/// `control-plane` or `worker`.
pub const ROLE: &str = "guestcluster.dev/role";
/// Name of the pool: `cp` for the control plane.
pub const POOL: &str = "guestcluster.dev/pool";
/// Name of the machine: VM, Service, Secrets, disks, guest Node and etcd member share it.
pub const MACHINE: &str = "guestcluster.dev/machine";
/// Hash of the rendered machine. A VM whose hash differs from the current one is outdated.
pub const TEMPLATE_HASH: &str = "guestcluster.dev/template-hash";
/// VM annotation: while `true`, the machine is not updated, replaced or reported as unhealthy.
pub const UNMANAGED: &str = "guestcluster.dev/unmanaged";
/// Annotation on a VM or guest Node, with any value: remove this machine first when scaling down.
pub const DELETE_MACHINE: &str = "cluster.x-k8s.io/delete-machine";
/// Annotation of the control-plane VMs of a step: the settings that they accept, but do not use yet.
pub const ACCEPTS_ONLY: &str = "guestcluster.dev/accepts-only";
/// GuestCluster annotation: while `true`, drift that predates an operator upgrade is repaired too.
pub const REPAIR_DRIFT: &str = "guestcluster.dev/repair-drift";
/// GuestCluster annotation: the guest goes on without its missing settings. `Accepted` gives the value.
pub const DROP_SETTINGS: &str = "guestcluster.dev/drop-settings";
/// GuestCluster annotation: until this time (RFC 3339), its maintenance window and freeze do not apply.
pub const OPEN_UNTIL: &str = "guestcluster.dev/open-until";
/// Marks the objects of an adoption from Cluster API:
/// - VM, VMI, launcher Pod, user-data Secret: the machine was adopted while running.
/// - GuestCluster: it is paused for an adoption or its undo.
/// - Namespace: the adoption added [`GUESTS_NAMESPACE`].
pub const ADOPTED: &str = "guestcluster.dev/adopted";
/// On an adoption's backup Secret: the takeover has started deleting the Cluster API objects.
pub const LEAVING: &str = "guestcluster.dev/leaving";
/// `serving` on the launcher Pods that back the endpoint Service. Removing the label takes a
/// control-plane machine out of the endpoint without stopping it.
pub const ENDPOINT: &str = "guestcluster.dev/endpoint";
/// Value of [`ENDPOINT`].
pub const ENDPOINT_SERVING: &str = "serving";
/// A value of [`ENDPOINT`] that no Pod has. While the endpoint Service selects it, it also precedes
/// the digest in that Service's annotations.
pub const ENDPOINT_CLOSED: &str = "closed";
/// Launcher Pod annotation: when the machine was removed from the endpoint (RFC 3339).
pub const LEFT_ENDPOINT: &str = "guestcluster.dev/left-endpoint";
/// `true` on a Service that mirrors a guest's LoadBalancer Service.
pub const MIRROR: &str = "guestcluster.dev/mirror";
/// `true` on a mirror with a fixed address, so that an address pool can select it.
pub const FIXED_ADDRESS: &str = "guestcluster.dev/fixed-address";
/// Annotation on a mirror: its guest Service, as `namespace/name`.
pub const GUEST_SERVICE: &str = "guestcluster.dev/guest-service";
/// `true` on the launcher Pods that mirrors select. A mirror with the traffic policy `Local` has a
/// label of its own, with this prefix.
pub const BACKEND: &str = "guestcluster.dev/backend";
/// Launcher Pod annotation: when it last lost a [`BACKEND`] label (RFC 3339).
pub const BACKEND_REMOVED: &str = "guestcluster.dev/backend-removed";
/// Launcher Pod annotation: live migration timed out and is not retried.
pub const MIGRATION_RULED_OUT: &str = "guestcluster.dev/migration-ruled-out";
/// VMI annotation: it may live-migrate because the administrator says that the network keeps its address.
pub const KEEPS_ADDRESS: &str = "guestcluster.dev/keeps-address";
/// User-data Secret annotation: the address that such a VMI booted with, as `VMI_UID=IP`.
pub const BOOT_ADDRESS: &str = "guestcluster.dev/boot-address";
/// User-data Secret annotation: the digest of the machine's files from Secrets and ConfigMaps.
pub const FILES_DIGEST: &str = "guestcluster.dev/files-digest";
/// On a namespace: `true` reserves it for guest clusters.
pub const GUESTS_NAMESPACE: &str = "guestcluster.dev/guests";
/// Namespace annotation: the classes that its guests must choose from, comma-separated.
pub const CLASSES: &str = "guestcluster.dev/classes";
/// On a namespace: `true` lets every guest clone its PVCs and DataSources.
pub const SHARED_IMAGES: &str = "guestcluster.dev/shared-images";
/// On a Secret or ConfigMap: `true` lets the namespace's guests copy its content to their nodes.
pub const NODE_FILES: &str = "guestcluster.dev/node-files";
/// On a Secret or ConfigMap: `true` lets the namespace's guests apply its content as an add-on.
pub const ADDON_SOURCE: &str = "guestcluster.dev/addon";
/// On an object in a guest: the add-on that it belongs to.
pub const ADDON_NAME: &str = "guestcluster.dev/addon-name";
/// On everything that a game day creates: the name of its guest.
pub const GAMEDAY: &str = "guestcluster.dev/gameday";
/// On a Secret or PVC: `true` lets the namespace's guests use it for backups.
pub const BACKUP_STORAGE: &str = "guestcluster.dev/backup-storage";
/// Annotation: with `true`, admission lets a user delete the only copy of some data.
pub const ALLOW_DATA_LOSS: &str = "guestcluster.dev/allow-data-loss";
/// On a GuestClusterBackup that the operator created: `schedule` or `upgrade`. See `status.trigger`.
pub const BACKUP_TRIGGER: &str = "guestcluster.dev/backup-trigger";
/// On a backup Pod: the name of the GuestCluster.
pub const BACKUP_OF: &str = "guestcluster.dev/backup-of";
/// On a backup Pod: `save`, `rehearse` or `prune`.
pub const BACKUP_TASK: &str = "guestcluster.dev/backup-task";
/// `shared` on VMs without dedicated CPUs. The admission policy requires it of such control planes.
pub const CPU: &str = "guestcluster.dev/cpu";
/// Value of [`CPU`].
pub const CPU_SHARED: &str = "shared";
/// KubeVirt's label for the role of a Pod. CDI copies our labels to its importer Pods, so only this
/// one identifies a launcher Pod.
pub const KUBEVIRT_APP: &str = "kubevirt.io";
/// Value of [`KUBEVIRT_APP`].
pub const KUBEVIRT_LAUNCHER: &str = "virt-launcher";
/// `service` on VMs whose address inside the guest is that of their Service (masquerade binding).
pub const STABLE_ADDRESS: &str = "guestcluster.dev/stable-address";
/// Value of [`STABLE_ADDRESS`].
pub const STABLE_ADDRESS_SERVICE: &str = "service";
/// `lab` on control-plane machines that may share a host with anything ([`Profile::Lab`]).
///
/// [`Profile::Lab`]: crate::spec::Profile::Lab
pub const PROFILE: &str = "guestcluster.dev/profile";
/// Value of [`PROFILE`].
pub const PROFILE_LAB: &str = "lab";
/// Hash of a golden image's source.
pub const IMAGE: &str = "guestcluster.dev/image";
/// `root`, `etcd` or `data` on a machine's disks; [`DISK_GOLDEN`] on an imported image.
pub const DISK: &str = "guestcluster.dev/disk";
/// Value of [`DISK`] on the imported image that root disks are cloned from.
pub const DISK_GOLDEN: &str = "golden";
/// Value of [`DISK`] on a node image that the operator bakes.
pub const DISK_BAKED: &str = "baked";
/// Annotation of such an image: the state of its bake, as JSON.
pub const BAKE: &str = "guestcluster.dev/bake";
/// On a root disk: the name of the baked image that it was made from.
pub const NODE_IMAGE: &str = "guestcluster.dev/node-image";
/// Value of [`DISK`] on the DataVolume behind a guest's PersistentVolume.
pub const DISK_VOLUME: &str = "volume";
/// Value of [`DISK`] on a backup's VolumeSnapshot.
pub const DISK_BACKUP: &str = "backup";
/// Value of [`DISK`] on a copy of a volume that a restore keeps until it ends.
pub const DISK_COPY: &str = "copy";
/// On a backup's VolumeSnapshot: a digest of the name of the backup's file.
pub const BACKUP_FILE: &str = "guestcluster.dev/backup-file";
/// Annotation on a backup's VolumeSnapshot: how many the backup has.
pub const BACKUP_VOLUMES: &str = "guestcluster.dev/backup-volumes";
/// Annotation on a backup's VolumeSnapshot: the class, modes and size of its PVC, as JSON.
pub const CLAIM: &str = "guestcluster.dev/claim";
/// Annotation on a restored volume: the copy that it was cloned from.
pub const CLONED_FROM: &str = "guestcluster.dev/cloned-from";
/// On the autoscaler's Pod: the name of the GuestCluster.
pub const AUTOSCALER: &str = "guestcluster.dev/autoscaler";
/// On the CSI controller's objects and Pod: the name of the GuestCluster.
pub const CSI: &str = "guestcluster.dev/csi";
/// On a PVC that outlived its cluster because of `deletion.disks: Retain`.
/// As an annotation: on such a volume or snapshot.
pub const RETAINED: &str = "guestcluster.dev/retained";
/// Annotation on a guest's volume or snapshot: its policy in the guest, `Delete` or `Retain`.
pub const RECLAIM_POLICY: &str = "guestcluster.dev/reclaim-policy";
/// On the Pod and PVC that hold a restore's snapshot: their name.
/// As an annotation: the ID of the restore that restarted flannel's Pods, or that changed a survivor's user-data.
pub const RESTORE: &str = "guestcluster.dev/restore";
/// Annotation on the CA Secret: `status.restore` as JSON, which a take-back would otherwise lose.
pub const RESTORE_STATUS: &str = "guestcluster.dev/restore-status";
/// Annotation on the CA Secret: `status.historyUID`.
pub const HISTORY_UID: &str = "guestcluster.dev/history-uid";
/// Purpose of a Secret: see [`secret_purpose`].
pub const SECRET: &str = "guestcluster.dev/secret";
/// Values of [`SECRET`].
pub mod secret_purpose {
    /// A CA, the service-account key pair or the encryption key.
    pub const AUTHORITY: &str = "authority";
    /// The administrator's kubeconfig.
    pub const KUBECONFIG: &str = "kubeconfig";
    /// A machine's user-data.
    pub const USER_DATA: &str = "user-data";
    /// The certificate of a restore's Pod.
    pub const RESTORE: &str = "restore";
    /// The CSI controller's kubeconfig.
    pub const CSI: &str = "csi";
    /// The autoscaler's kubeconfig.
    pub const AUTOSCALER: &str = "autoscaler";
    /// The backup for undoing an adoption.
    pub const ADOPTION: &str = "adoption";
}
/// Annotation on a namespace: the addresses that its guests' Services may ask for.
pub const LOAD_BALANCER_ADDRESSES: &str = "guestcluster.dev/load-balancer-addresses";
/// Label on the ConfigMap with the public documents of a service account issuer.
pub const ISSUER: &str = "guestcluster.dev/issuer";
/// Annotation on that ConfigMap: when it was last written (RFC 3339).
pub const PUBLISHED_AT: &str = "guestcluster.dev/published-at";
/// Annotation on a user-data Secret: when its machine was created (RFC 3339).
pub const CREATED_AT: &str = "guestcluster.dev/created-at";
/// Annotation on a user-data Secret: the ID of its bootstrap token.
pub const TOKEN_ID: &str = "guestcluster.dev/token-id";
/// Annotation on the user-data Secret of a machine that boots before it may join: `waiting`, and then
/// the time at which its turn came (RFC 3339).
pub const JOIN_TURN: &str = "guestcluster.dev/join-turn";
/// Annotation on a user-data Secret: the ClusterIP that the machine's Service must have.
pub const SERVICE_IP: &str = "guestcluster.dev/service-ip";
/// Annotation on a user-data Secret and its VM: the machine's secondary NICs and addresses, as JSON.
pub const NETWORKS: &str = "guestcluster.dev/networks";
/// NetworkAttachmentDefinition annotation: other namespaces that may use it, comma-separated, or `*`.
pub const ALLOWED_NAMESPACES: &str = "guestcluster.dev/allowed-namespaces";
/// NetworkAttachmentDefinition annotation: static addresses, such as `192.0.2.10-192.0.2.99/24`.
pub const ADDRESS_RANGE: &str = "guestcluster.dev/address-range";
/// Annotation on a control-plane machine's user-data Secret: the version of its API server.
pub const API_SERVER_VERSION: &str = "guestcluster.dev/api-server-version";
/// Annotation on kubeconfig and user-data Secrets: the API endpoint (`host:port`) they point to.
pub const SERVER: &str = "guestcluster.dev/server";
/// Annotation on the CA Secret of an orphaned guest: its immutable spec fields, as JSON.
pub const IMMUTABLE_SPEC: &str = "guestcluster.dev/immutable-spec";
/// Annotation on a VM that a hibernation has stopped: when that happened (RFC 3339).
pub const HIBERNATED_AT: &str = "guestcluster.dev/hibernated-at";
/// Label on a VM that a restore has halted. An admission policy refuses to start it.
pub const HALTED_BY_RESTORE: &str = "guestcluster.dev/halted-by-restore";
/// Annotation on a user-data Secret and its VM: the host label, as `key=value`, that the machine needs.
pub const FAILURE_DOMAIN: &str = "guestcluster.dev/failure-domain";
/// Annotation on a user-data Secret: the worker on a dead host that the machine was added for.
pub const STANDS_IN_FOR: &str = "guestcluster.dev/stands-in-for";
/// Annotation on a user-data Secret: `true` if the kubelet requests its serving certificate.
pub const SIGNED_KUBELET: &str = "guestcluster.dev/signed-kubelet";
/// Annotation on a kubeconfig Secret: the group in its certificate.
pub const ADMIN_GROUP: &str = "guestcluster.dev/admin-group";
/// Annotation on the CA Secret: the last `kubeconfigGeneration`, and how often it has changed.
pub const REVOCATIONS: &str = "guestcluster.dev/revocations";
/// Annotation on the CA and kubeconfig Secrets: what a later GuestCluster inherits from status.
pub const RECORD: &str = "guestcluster.dev/record";
/// On the Secrets of a guest that has rotated its keys: which generations they hold or were made from.
/// As an annotation on the guest's `cluster-info`: which it publishes.
pub const KEYS: &str = "guestcluster.dev/keys";
/// Annotation on the guest's `cluster-info`: the [`KEYS`] of the last rotation that was cleaned up after.
pub const KEYS_RETIRED: &str = "guestcluster.dev/keys-retired";
/// Annotation on a kubeconfig Secret: when to renew it (RFC 3339).
pub const RENEW_AT: &str = "guestcluster.dev/renew-at";
/// Annotation on a user-data Secret: `true` once keys and tokens have been removed.
pub const SCRUBBED: &str = "guestcluster.dev/scrubbed";

/// The standard `managed-by` label.
pub const MANAGED_BY: &str = "app.kubernetes.io/managed-by";
/// Value of [`MANAGED_BY`].
pub const OPERATOR: &str = "guestcluster-operator";
/// Cluster API's cluster label, which KubeVirt's cloud provider and CSI driver look for.
pub const CAPI_CLUSTER: &str = "cluster.x-k8s.io/cluster-name";
/// Cluster API's role label.
pub const CAPI_ROLE: &str = "cluster.x-k8s.io/role";

/// On a guest Node: the host that runs its VM.
pub const NODE_HOST: &str = "guestcluster.dev/host";
/// On a guest Node: the zone of its host, if any.
pub const NODE_ZONE: &str = "guestcluster.dev/zone";
/// On a guest Node: the name of its VirtualMachine.
pub const NODE_VM: &str = "guestcluster.dev/vm";
/// On a guest Node: its pool.
pub const NODE_POOL: &str = "guestcluster.dev/pool";

/// Annotation with the label keys and taints that a worker got from its pool, comma-separated. It is
/// on the user-data Secret, and on the guest Node once they have changed.
pub const FROM_POOL: &str = "guestcluster.dev/from-pool";

/// Key of the `PreferNoSchedule` taint on the guest Nodes that a rollout will replace.
pub const OUTDATED_TAINT: &str = "guestcluster.dev/outdated";

/// The standard zone label, on hosts and guest Nodes.
pub const ZONE: &str = "topology.kubernetes.io/zone";

/// Annotation on the guest's `kubeadm-config`: the version that the add-ons were upgraded to.
pub const ADDONS: &str = "guestcluster.dev/addons";
/// Annotation on the guest's `kubeadm-config`: the digest of the text that the operator wrote.
pub const CONTENT: &str = "guestcluster.dev/content";
/// Annotation on a guest Node that we cordoned: when its drain started (RFC 3339).
pub const NODE_DRAIN: &str = "guestcluster.dev/drain-began";
/// Annotation on a drained guest Node: it was cordoned before, and stays so afterwards.
pub const NODE_WAS_CORDONED: &str = "guestcluster.dev/was-cordoned";

/// Annotation on a drained guest Node: when the wait for its volumes to detach started (RFC 3339).
pub const NODE_DETACH: &str = "guestcluster.dev/detach-began";
/// Annotation on a guest Node: the namespace of its VM. The CSI node plugin exits without it.
pub const NODE_VM_NAMESPACE: &str = "cluster.x-k8s.io/cluster-namespace";
/// Annotation on a host: the HostMaintenance that cordoned it and will uncordon it.
pub const CORDONED_BY: &str = "guestcluster.dev/cordoned-by";

/// Our finalizer on a GuestCluster and on a HostMaintenance.
pub const FINALIZER: &str = "guestcluster.dev/cleanup";

/// Field managers for server-side apply.
pub mod managers {
    /// Objects in the infrastructure cluster.
    pub const OPERATOR: &str = "guestcluster-operator";
    /// Status of our CRDs.
    pub const STATUS: &str = "guestcluster-operator/status";
    /// Objects inside a guest.
    pub const GUEST: &str = "guestcluster-operator/guest";
    /// Objects of Cluster API clusters.
    pub const PROVIDER: &str = "guestcluster-operator/capk-provider";
    /// Status of the CAPK kinds.
    pub const PROVIDER_STATUS: &str = "guestcluster-operator/capk-provider-status";
    /// Objects of add-on manifests inside a guest.
    pub const GUEST_MANIFESTS: &str = "guestcluster-operator/manifests";
    /// The add-on version annotation inside a guest.
    pub const GUEST_ADDONS: &str = "guestcluster-operator/addons";
}

/// Role of a machine in its guest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Role {
    /// Runs the guest's API server and an etcd member.
    ControlPlane,
    /// Runs the tenant's workload.
    Worker,
}

impl Role {
    /// Returns the value of the [`ROLE`] label.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::ControlPlane => "control-plane",
            Self::Worker => "worker",
        }
    }
}
