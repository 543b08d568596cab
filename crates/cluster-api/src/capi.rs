//! API groups, labels, annotations, finalizers and object names of Cluster API and its KubeVirt
//! provider (CAPK).

/// The API group of Cluster, Machine, MachineSet, MachineDeployment and MachineHealthCheck.
pub const CORE: &str = "cluster.x-k8s.io";
/// The phase of `kubeadm init` that installs kube-proxy.
pub(crate) const KUBE_PROXY_PHASE: &str = "addon/kube-proxy";
/// The API group of KubevirtCluster, KubevirtMachine and their templates.
pub const INFRASTRUCTURE: &str = "infrastructure.cluster.x-k8s.io";
/// The API group of KubeadmConfig and KubeadmConfigTemplate.
pub(crate) const BOOTSTRAP: &str = "bootstrap.cluster.x-k8s.io";
/// The API group of KubeadmControlPlane.
pub const CONTROL_PLANE: &str = "controlplane.cluster.x-k8s.io";

/// Label on a CRD that implements Cluster API's v1beta2 contract.
pub const NEW_CONTRACT: &str = guestcluster_external_apis::capk::contract::LABEL;
/// Label on the Machines of a control plane.
pub const CONTROL_PLANE_MACHINE: &str = "cluster.x-k8s.io/control-plane";
/// Label on a Machine or MachineSet: its MachineDeployment.
pub const DEPLOYMENT: &str = "cluster.x-k8s.io/deployment-name";
/// Annotation that pauses reconciliation of an object.
pub const PAUSED: &str = "cluster.x-k8s.io/paused";
/// Annotation on externally managed infrastructure.
pub const MANAGED_BY: &str = "cluster.x-k8s.io/managed-by";
/// Annotation on an object that `clusterctl move` deletes from the source cluster.
pub const MOVED: &str = "clusterctl.cluster.x-k8s.io/delete-for-move";
/// Type of the Secrets of Cluster API and its providers.
pub const SECRET_TYPE: &str = "cluster.x-k8s.io/secret";

/// Key of a guest's kubeconfig in its Secret.
pub const KUBECONFIG_KEY: &str = "value";

/// Our annotation on an exported Cluster: fields without a Cluster API equivalent, by path.
pub const KEPT: &str = "guestcluster.dev/kept-by-export";

/// Our annotation on a KubevirtCluster: comma-separated zones for the control plane, or empty for
/// none. Defaults to all zones with eligible hosts.
pub const FAILURE_DOMAINS: &str = "guestcluster.dev/failure-domains";

/// Our annotation on a KubevirtCluster: the Service address that the guest uses, requested again if
/// the Service is recreated.
pub const SERVICE_ADDRESS: &str = "guestcluster.dev/service-address";
/// Our annotation on a KubevirtCluster: the nodePort to which an external proxy forwards the
/// endpoint.
pub const SERVICE_NODE_PORT: &str = "guestcluster.dev/service-node-port";

/// Our annotation on a user-data Secret, or on the KubevirtMachine if that is shared: UID of the VMI that joined.
pub const JOINED: &str = "guestcluster.dev/joined-instance";
/// Our annotation next to [`JOINED`]: the address that the machine's etcd member advertises.
pub const KNOWN_ADDRESS: &str = "guestcluster.dev/known-address";
/// Our annotation on a user-data Secret: scrubbing kept exactly the per-boot sections. Older
/// scrubbed Secrets may hold more, or be empty and prevent the VM from starting.
pub const FOR_EACH_START: &str = "guestcluster.dev/for-each-start";

/// Label on a VirtualMachine and its Pods: name of the KubevirtMachine.
pub const MACHINE_NAME: &str = "capk.cluster.x-k8s.io/kubevirt-machine-name";
/// Label on a VirtualMachine and its Pods: namespace of the KubevirtMachine.
pub const MACHINE_NAMESPACE: &str = "capk.cluster.x-k8s.io/kubevirt-machine-namespace";
/// Label with which a user marks a VM or VMI as terminally failed. The value is the reason.
pub const TERMINAL: &str = "capk.cluster.x-k8s.io/vm-is-terminal";
/// Label on objects that are deleted with their Cluster.
pub const TEMPLATE_KIND: &str = "capk.cluster.x-k8s.io/template-kind";
/// Value of [`TEMPLATE_KIND`].
pub const EXTRA_RESOURCE: &str = "extra-resource";
/// Finalizer on a KubevirtCluster.
pub const CLUSTER_FINALIZER: &str = "kubevirtcluster.infrastructure.cluster.x-k8s.io";
/// Finalizer on a KubevirtMachine.
pub const MACHINE_FINALIZER: &str = "kubevirtmachine.infrastructure.cluster.x-k8s.io";

/// Returns the name of a Cluster's control-plane Service.
pub fn endpoint_service(cluster: &str) -> String {
    format!("{cluster}-lb")
}

/// Name suffix of user-data Secrets.
pub const USER_DATA: &str = "-userdata";

/// Returns the name of the user-data Secret for a bootstrap Secret.
pub fn user_data_secret(bootstrap: &str) -> String {
    format!("{bootstrap}{USER_DATA}")
}

/// Returns the Node `spec.providerID` for a KubevirtMachine.
pub fn provider_id(machine: &str) -> String {
    format!("kubevirt://{machine}")
}
/// Annotation on a Machine that MachineHealthChecks must not remediate.
pub const SKIP_REMEDIATION: &str = "cluster.x-k8s.io/skip-remediation";
