//! State shared by the fake host components: clients, informers, network and VMs.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use k8s_openapi::api::core::v1::{Namespace, PersistentVolumeClaim, Pod};
use kube::core::{ApiResource, DynamicObject, GroupVersionKind};
use kube::{Api, Client};
use tokio::sync::watch;

use crate::faults::{MigrationFault, Target};
use crate::identity::{Identity, Tokens};
use crate::informer::Informer;
use crate::kubelet::images::Images;
use crate::network::Network;
use crate::options::RunnerOptions;
use crate::pki::Ca;
use crate::run_dir::RunDir;
use crate::vms::Vms;

/// One client per fake component.
#[derive(Clone)]
pub struct Clients {
    /// The administrator.
    pub admin: Client,
    /// The hosts' kubelets.
    pub kubelet: Client,
    /// The hosts' virt-handlers.
    pub handler: Client,
    /// The provisioner and CDI.
    pub storage: Client,
    /// The load-balancer allocator.
    pub load_balancer: Client,
}

impl Clients {
    /// Creates the clients from the run's tokens.
    pub fn new(tokens: &Tokens, ca: &Ca) -> anyhow::Result<Self> {
        let client = |identity| tokens.client(identity, ca.der());
        Ok(Self {
            admin: client(Identity::Admin)?,
            kubelet: client(Identity::Kubelet)?,
            handler: client(Identity::VirtHandler)?,
            storage: client(Identity::Storage)?,
            load_balancer: client(Identity::LoadBalancer)?,
        })
    }
}

/// State shared by the fake components.
pub struct InfraContext {
    /// The run directory.
    pub run: RunDir,
    /// Options passed to `up`.
    pub options: RunnerOptions,
    /// Clients.
    pub clients: Clients,
    /// All Pods.
    pub pods: Informer<Pod>,
    /// All VMIs.
    pub vmis: Informer<DynamicObject>,
    /// All PVCs.
    pub pvcs: Informer<PersistentVolumeClaim>,
    /// All namespaces.
    pub namespaces: Informer<Namespace>,
    /// The network.
    pub network: Arc<Network>,
    /// The running VMs.
    pub vms: Vms,
    /// Images that the fake kubelet can run.
    pub images: watch::Sender<Images>,
    /// Namespaces (or `namespace/name` of a Service) that get no load-balancer address.
    pub muted: watch::Sender<BTreeSet<String>>,
    /// Injected live migration faults, by VM.
    pub migration_faults: watch::Sender<BTreeMap<Target, MigrationFault>>,
}

impl InfraContext {
    /// Creates the context and starts the informers.
    pub fn new(
        run: RunDir,
        options: RunnerOptions,
        clients: Clients,
        network: Arc<Network>,
        vms: Vms,
    ) -> Arc<Self> {
        let vmis = Api::all_with(clients.handler.clone(), &vmi_resource());
        let mut images = Images::default();
        images.set_etcd(options.binary("etcd"));
        if let Some(binary) = &options.operator_binary {
            images.set_operator(binary);
        }
        Arc::new(Self {
            pods: Informer::start(Api::all(clients.kubelet.clone())),
            vmis: Informer::start(vmis),
            pvcs: Informer::start(Api::all(clients.kubelet.clone())),
            namespaces: Informer::start(Api::all(clients.kubelet.clone())),
            images: watch::Sender::new(images),
            muted: watch::Sender::new(BTreeSet::new()),
            migration_faults: watch::Sender::new(BTreeMap::new()),
            run,
            options,
            clients,
            network,
            vms,
        })
    }

    /// Returns whether VMIs in `namespace` are fake, that is, boot nothing.
    pub fn uses_fake_vms(&self, namespace: &str) -> bool {
        let label = self.fake_vms_label(namespace);
        self.options.fake_vms || matches!(label.as_deref(), Some("true" | FAKE_VMS_PROBED))
    }

    /// Returns whether launcher Pods in `namespace` are Ready without probing, because nothing
    /// would respond.
    pub fn skips_probes(&self, namespace: &str) -> bool {
        self.uses_fake_vms(namespace)
            && self.fake_vms_label(namespace).as_deref() != Some(FAKE_VMS_PROBED)
    }

    /// Returns whether the target Pod of a bridged VM's migration gets the VM's address.
    pub fn keeps_addresses(&self, namespace: &str) -> bool {
        let namespace = self.namespaces.find("", namespace);
        namespace.is_some_and(|namespace| {
            namespace
                .metadata
                .labels
                .iter()
                .any(|all| all.contains_key(KEEPS_ADDRESSES_LABEL))
        })
    }

    fn fake_vms_label(&self, namespace: &str) -> Option<String> {
        let namespace = self.namespaces.find("", namespace)?;
        namespace
            .metadata
            .labels
            .as_ref()?
            .get(FAKE_VMS_LABEL)
            .cloned()
    }
}

/// Namespace label that makes its VMIs fake. The value is `true` or [`FAKE_VMS_PROBED`].
pub const FAKE_VMS_LABEL: &str = "guestcluster.dev/paper";

/// Label value for namespaces where a fake guest listens on the VMI addresses, so that launcher
/// Pods are probed as usual.
pub const FAKE_VMS_PROBED: &str = "answers";

/// The label of a namespace whose network keeps the addresses of bridged VMs that may live-migrate.
pub const KEEPS_ADDRESSES_LABEL: &str = "guestcluster.dev/keeps-addresses";

/// Returns the VMI resource for untyped access, which preserves unknown fields.
pub fn vmi_resource() -> ApiResource {
    ApiResource::from_gvk_with_plural(
        &GroupVersionKind::gvk("kubevirt.io", "v1", "VirtualMachineInstance"),
        "virtualmachineinstances",
    )
}
