//! The objects that are checked for drift, and what each must contain.

use guestcluster_api::names;
use guestcluster_api::spec::Cni;
use serde_json::{Value, json};

use super::State;
use crate::action::{Kind, Object};
use crate::context::endpoint;
use crate::desired::Desired;
use crate::observed::{Meta, Observed};
use crate::volumes::{controller, needs_driver};
use crate::{load_balancers, render};

/// An object that is checked for drift.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Managed {
    /// The endpoint Service.
    Endpoint,
    /// The MigrationPolicy.
    MigrationPolicy,
    /// The NetworkPolicy.
    NetworkPolicy,
    /// The kubeconfig Secret.
    Kubeconfig,
    /// The Role that may read the kubeconfig.
    KubeconfigRole,
    /// A machine's address Service.
    Address(String),
    /// The EndpointSlice of a machine's address Service.
    AddressSlice(String),
    /// The mirror of a guest Service.
    Mirror(String),
    /// A machine's VirtualMachine.
    Vm(String),
    /// flannel's object of this kind.
    Flannel(String),
    /// The ConfigMap that every join reads.
    KubeadmConfig,
    /// The CoreDNS Deployment.
    CoreDns,
    /// The kube-proxy DaemonSet.
    KubeProxy,
    /// The CSI controller's object of this kind.
    Csi(Kind),
}

/// Returns the objects to check, each with a version that changes with it. Unwatched objects have
/// none. Objects that the plan is about to create or update anyway are left out.
pub fn managed(desired: &Desired, observed: &Observed) -> Vec<(Managed, Option<String>)> {
    let mut all = Vec::new();
    let mut watched = |object, meta: &Meta| {
        if !meta.deleting {
            all.push((object, Some(meta.resource_version.clone())));
        }
    };
    let digest = render::endpoint_digest(&endpoint::with_machine_source_ranges(desired, observed));
    for (name, service) in &observed.services {
        if service.render.as_ref() == Some(&digest) {
            watched(Managed::Endpoint, &service.meta);
        } else if observed
            .vms
            .get(name)
            .is_some_and(|vm| !vm.unmanaged && !vm.meta.deleting)
        {
            if service.selected.is_some() || desired.is_masqueraded() {
                watched(Managed::Address(name.clone()), &service.meta);
            }
            if let Some(slice) = observed
                .slices
                .get(name)
                .filter(|_| desired.is_masqueraded())
            {
                watched(Managed::AddressSlice(name.clone()), &slice.meta);
            }
        }
    }
    for (_, policy) in observed.migration_policies.iter().flatten() {
        if policy.render == Some(render::migration_policy_digest(desired)) {
            watched(Managed::MigrationPolicy, &policy.meta);
        }
    }
    for (kind, live) in current_csi_objects(desired, observed) {
        watched(Managed::Csi(kind), live);
    }
    if let Some(meta) = current_network_policy(desired, observed) {
        watched(Managed::NetworkPolicy, meta);
    }
    let kubeconfig = observed
        .secrets
        .get(&names::secrets::kubeconfig(&desired.identity.name));
    if let Some(secret) = kubeconfig.filter(|secret| secret.server.is_some()) {
        watched(Managed::Kubeconfig, &secret.meta);
        all.push((Managed::KubeconfigRole, None));
    }
    for (name, vm) in &observed.vms {
        if vm.generation > 1 && !vm.unmanaged && !vm.meta.adopted && !vm.meta.deleting {
            all.push((Managed::Vm(name.clone()), Some(vm.generation.to_string())));
        }
    }
    if observed.guest.known().is_some() {
        all.extend(in_guest(desired, observed).map(|object| (object, None)));
    }
    all.extend(mirrors(desired, observed));
    all
}

fn in_guest(desired: &Desired, observed: &Observed) -> impl Iterator<Item = Managed> {
    let flannel = flannel(desired, observed).into_iter();
    flannel
        .filter_map(|object| Some(Managed::Flannel(object["kind"].as_str()?.to_owned())))
        .chain([Managed::KubeadmConfig, Managed::CoreDns])
        // Other CNIs may replace kube-proxy.
        .chain((desired.cni == Cni::Flannel).then_some(Managed::KubeProxy))
}

fn mirrors(
    desired: &Desired,
    observed: &Observed,
) -> impl Iterator<Item = (Managed, Option<String>)> {
    load_balancers::manifests(desired, observed).filter_map(|mirror| {
        let live = observed.services.get(&mirror.name)?;
        let is_current = load_balancers::is_applied(&mirror, live) && !live.meta.deleting;
        is_current.then(|| {
            (
                Managed::Mirror(mirror.name),
                Some(live.meta.resource_version.clone()),
            )
        })
    })
}

impl Managed {
    /// Returns whether the object is in the guest.
    pub const fn is_in_guest(&self) -> bool {
        matches!(
            self,
            Self::Flannel(_) | Self::KubeadmConfig | Self::CoreDns | Self::KubeProxy
        )
    }

    /// Returns the fields that the object must have, or `None` if the spec no longer describes it.
    pub fn manifest(&self, desired: &Desired, observed: &Observed) -> Option<Value> {
        let kubeconfig = names::secrets::kubeconfig(&desired.identity.name);
        let metadata = json!({ "name": kubeconfig, "namespace": desired.identity.namespace });
        let system = |name: &str| json!({ "name": name, "namespace": "kube-system" });
        let addon = |kind: &str, name| json!({ "apiVersion": "apps/v1", "kind": kind, "metadata": system(name) });
        Some(match self {
            Self::Endpoint
            | Self::MigrationPolicy
            | Self::NetworkPolicy
            | Self::Address(_)
            | Self::AddressSlice(_)
            | Self::Csi(_)
            | Self::Mirror(_) => self.applied(desired, observed)?.body,
            Self::Kubeconfig => {
                json!({ "apiVersion": "v1", "kind": "Secret", "metadata": metadata })
            }
            Self::KubeconfigRole => json!({
                "apiVersion": "rbac.authorization.k8s.io/v1", "kind": "Role", "metadata": metadata,
                "rules": [{ "resources": ["secrets"], "resourceNames": [kubeconfig], "verbs": ["get"] }],
            }),
            Self::Vm(name) => virtual_machine(desired, observed, name)?,
            Self::Flannel(kind) => flannel(desired, observed)
                .into_iter()
                .find(|object| object["kind"] == *kind)?,
            Self::KubeadmConfig => json!({
                "apiVersion": "v1", "kind": "ConfigMap", "metadata": system("kubeadm-config"),
                "data": { "ClusterConfiguration": null },
            }),
            Self::CoreDns => addon("Deployment", "coredns"),
            Self::KubeProxy => addon("DaemonSet", "kube-proxy"),
        })
    }

    /// Renders the object if a server-side apply in the infrastructure cluster repairs it.
    pub(crate) fn applied(&self, desired: &Desired, observed: &Observed) -> Option<Object> {
        let pool = |name: &str| desired.pool(observed.services.get(name)?.meta.pool.as_ref()?);
        Some(match self {
            Self::Endpoint => {
                render::endpoint_service(&endpoint::with_machine_source_ranges(desired, observed))
            }
            Self::Csi(kind) => controller::object(desired, observed, *kind)?,
            Self::MigrationPolicy => render::migration_policy(desired),
            Self::NetworkPolicy => render::network_policy(desired, observed)?,
            Self::Mirror(name) => {
                load_balancers::manifests(desired, observed).find(|mirror| mirror.name == *name)?
            }
            Self::Address(name) => render::address_service(desired, pool(name)?, name),
            Self::AddressSlice(name) => {
                let address = observed.slices.get(name)?.addresses.first();
                render::address_slice(desired, pool(name)?, name, address.map(String::as_str))
            }
            _ => return None,
        })
    }

    /// Returns the entry in `status.enforced`. Machines share one, which keeps status small.
    pub(crate) fn class(&self) -> String {
        match self {
            Self::Flannel(kind) => return format!("flannel {kind}"),
            Self::Csi(kind) => return format!("CSI {}", kind.name()),
            Self::Endpoint => "endpoint Service",
            Self::MigrationPolicy => "MigrationPolicy",
            Self::NetworkPolicy => "NetworkPolicy",
            Self::Kubeconfig => "kubeconfig Secret",
            Self::KubeconfigRole => "kubeconfig Role",
            Self::Address(_) => "address Service",
            Self::AddressSlice(_) => "address EndpointSlice",
            Self::Mirror(_) => "mirror Service",
            Self::Vm(_) => "VirtualMachine",
            Self::KubeadmConfig => "kubeadm-config ConfigMap",
            Self::CoreDns => "coredns Deployment",
            Self::KubeProxy => "kube-proxy DaemonSet",
        }
        .to_owned()
    }

    /// Returns what the user must do if the operator cannot repair the object.
    pub(crate) const fn manual_fix(&self, state: &State) -> Option<&'static str> {
        match (self, state) {
            (Self::Vm(_), _) => Some("revert the edit, or delete the VM to replace it"),
            (Self::KubeconfigRole, State::Altered(_)) => Some("revert the edit"),
            (Self::CoreDns | Self::KubeProxy, _) => {
                Some("reinstall it with `kubeadm init phase addon`")
            }
            _ => None,
        }
    }
}

fn current_csi_objects<'a>(
    desired: &Desired,
    observed: &'a Observed,
) -> impl Iterator<Item = (Kind, &'a Meta)> {
    observed.csi.objects.iter().filter_map(move |(kind, live)| {
        let object = controller::object(desired, observed, *kind)?;
        (needs_driver(desired, observed) && controller::is_applied(observed, &object))
            .then_some((*kind, &live.meta))
    })
}

fn current_network_policy<'a>(desired: &Desired, observed: &'a Observed) -> Option<&'a Meta> {
    let manifest = render::network_policy(desired, observed)?;
    let policy = observed.network_policies.get(&manifest.name)?;
    policy.was_applied_from(&manifest).then_some(&policy.meta)
}

/// Returns flannel's manifests if they are the ones that were last applied.
fn flannel(desired: &Desired, observed: &Observed) -> Vec<Value> {
    let applied = observed.guest.known().and_then(|guest| guest.cni.as_ref());
    match endpoint::published(desired, observed).filter(|_| desired.cni == Cni::Flannel) {
        Some((host, port)) if applied == Some(&render::cni_digest(desired, (&host, port))) => {
            render::flannel(desired, (&host, port))
        }
        _ => Vec::new(),
    }
}

/// Returns the fields of an up-to-date VM that every release of the operator renders alike.
fn virtual_machine(desired: &Desired, observed: &Observed, name: &str) -> Option<Value> {
    let vm = observed.vms.get(name)?;
    let pool = desired.pool(vm.meta.pool.as_ref()?)?;
    render::template_hashes(desired, pool).get(vm.template_hash.as_ref()?)?;
    let mut manifest = render::virtual_machine(desired, pool, name, None).body;
    let spec = manifest["spec"]["template"]["spec"].take();
    let domain = &spec["domain"];
    manifest["metadata"] = json!({ "name": name, "namespace": desired.identity.namespace });
    manifest["spec"] = json!({ "template": { "spec": {
        "evictionStrategy": spec["evictionStrategy"],
        "nodeSelector": pool.placement.node_selector,
        "domain": { "cpu": domain["cpu"], "memory": domain["memory"] },
    }}});
    Some(manifest)
}
