//! The objects that are checked for drift, what each must contain, and which repairs are due.

use guestcluster_api::names;
use guestcluster_api::spec::Cni;
use guestcluster_api::status::GuestClusterStatus;
use serde_json::{Value, json};

use super::{Context, endpoint};
use crate::manifests::csi::controller;
use crate::manifests::{self, flannel, mirrors};
use crate::model::action::{Action, Kind, Object};
use crate::model::address;
use crate::model::desired::Desired;
use crate::model::drift::Managed;
use crate::model::observed::{Meta, Observed};
use crate::model::volumes::needs_driver;

/// Returns the objects to check, each with a version that changes with it. Unwatched objects have
/// none. Objects that the plan is about to create or update anyway are left out.
pub fn managed(desired: &Desired, observed: &Observed) -> Vec<(Managed, Option<String>)> {
    let mut all = Vec::new();
    let mut watched = |object, meta: &Meta| {
        if !meta.deleting {
            all.push((object, Some(meta.resource_version.clone())));
        }
    };
    let digest =
        manifests::endpoint_digest(&endpoint::with_machine_source_ranges(desired, observed));
    for (name, service) in &observed.services {
        if service.manifest_digest.as_ref() == Some(&digest) {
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
        if policy.manifest_digest == Some(manifests::migration_policy_digest(desired)) {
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
    let is_current = applied_flannel(desired, observed).is_some_and(|((host, port), digest)| {
        *digest == manifests::cni_digest(desired, (&host, port))
    });
    flannel::KINDS
        .into_iter()
        .filter(move |_| is_current)
        .map(|kind| Managed::Flannel(kind.to_owned()))
        .chain([Managed::KubeadmConfig, Managed::CoreDns])
        // Other CNIs may replace kube-proxy.
        .chain((desired.cni == Cni::Flannel).then_some(Managed::KubeProxy))
}

fn mirrors(
    desired: &Desired,
    observed: &Observed,
) -> impl Iterator<Item = (Managed, Option<String>)> {
    mirrors::manifests(desired, observed).filter_map(|mirror| {
        let live = observed.services.get(&mirror.name)?;
        let is_current = mirrors::is_applied(&mirror, live) && !live.meta.deleting;
        is_current.then(|| {
            (
                Managed::Mirror(mirror.name),
                Some(live.meta.resource_version.clone()),
            )
        })
    })
}

/// Returns the fields that the object must have, or `None` if the spec no longer describes it.
pub fn manifest(object: &Managed, desired: &Desired, observed: &Observed) -> Option<Value> {
    let kubeconfig = names::secrets::kubeconfig(&desired.identity.name);
    let metadata = json!({ "name": kubeconfig, "namespace": desired.identity.namespace });
    let system = |name: &str| json!({ "name": name, "namespace": "kube-system" });
    let addon = |kind: &str, name| json!({ "apiVersion": "apps/v1", "kind": kind, "metadata": system(name) });
    Some(match object {
        Managed::Endpoint => {
            manifests::endpoint_service(&endpoint::with_machine_source_ranges(desired, observed))
                .body
        }
        Managed::MigrationPolicy
        | Managed::NetworkPolicy
        | Managed::Address(_)
        | Managed::AddressSlice(_)
        | Managed::Csi(_)
        | Managed::Mirror(_) => applied(object, desired, observed)?.body,
        Managed::Kubeconfig => {
            json!({ "apiVersion": "v1", "kind": "Secret", "metadata": metadata })
        }
        Managed::KubeconfigRole => json!({
            "apiVersion": "rbac.authorization.k8s.io/v1", "kind": "Role", "metadata": metadata,
            "rules": [{ "resources": ["secrets"], "resourceNames": [kubeconfig], "verbs": ["get"] }],
        }),
        Managed::Vm(name) => virtual_machine(desired, observed, name)?,
        Managed::Flannel(kind) => {
            let ((host, port), digest) = applied_flannel(desired, observed)?;
            flannel::object(desired, (&host, port), digest, kind)?
        }
        Managed::KubeadmConfig => json!({
            "apiVersion": "v1", "kind": "ConfigMap", "metadata": system("kubeadm-config"),
            "data": { "ClusterConfiguration": null },
        }),
        Managed::CoreDns => addon("Deployment", "coredns"),
        Managed::KubeProxy => addon("DaemonSet", "kube-proxy"),
    })
}

/// Renders the object if a server-side apply in the infrastructure cluster repairs it.
pub fn applied(object: &Managed, desired: &Desired, observed: &Observed) -> Option<Object> {
    let pool = |name: &str| desired.pool(observed.services.get(name)?.meta.pool.as_ref()?);
    Some(match object {
        Managed::Endpoint => {
            manifests::applied_endpoint(&endpoint::with_machine_source_ranges(desired, observed))
        }
        Managed::Csi(kind) => controller::object(desired, observed, *kind)?,
        Managed::MigrationPolicy => manifests::migration_policy(desired),
        Managed::NetworkPolicy => manifests::network_policy::network_policy(desired, observed)?,
        Managed::Mirror(name) => {
            mirrors::manifests(desired, observed).find(|mirror| mirror.name == *name)?
        }
        Managed::Address(name) => manifests::address_service(desired, pool(name)?, name),
        Managed::AddressSlice(name) => {
            let address = observed.slices.get(name)?.addresses.first();
            manifests::address_slice(desired, pool(name)?, name, address.map(String::as_str))
        }
        _ => return None,
    })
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
    let manifest = manifests::network_policy::network_policy(desired, observed)?;
    let policy = observed.network_policies.get(&manifest.name)?;
    policy.was_applied_from(&manifest).then_some(&policy.meta)
}

/// Returns the endpoint that flannel must use, and the digest of its manifests in the guest.
fn applied_flannel<'a>(
    desired: &Desired,
    observed: &'a Observed,
) -> Option<((String, u16), &'a String)> {
    let endpoint = address::published(desired, observed).filter(|_| desired.cni == Cni::Flannel);
    endpoint.zip(observed.guest.known()?.cni.as_ref())
}

/// Returns the fields of an up-to-date VM that every release of the operator renders alike.
fn virtual_machine(desired: &Desired, observed: &Observed, name: &str) -> Option<Value> {
    let vm = observed.vms.get(name)?;
    let pool = desired.pool(vm.meta.pool.as_ref()?)?;
    manifests::template_hashes(desired, pool).get(vm.template_hash.as_ref()?)?;
    let mut manifest = manifests::virtual_machine(desired, pool, name, None).body;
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

/// Returns whether the operator may overwrite the object.
pub(crate) fn is_enforced(
    object: &Managed,
    desired: &Desired,
    status: &GuestClusterStatus,
) -> bool {
    desired.identity.repair_drift || status.enforced.contains(&object.class())
}

/// Returns the objects to repair now.
pub(crate) fn repairs<'a>(context: &'a Context<'_>) -> impl Iterator<Item = &'a Managed> {
    context
        .observed
        .drift
        .iter()
        .filter_map(|(object, finding)| {
            let is_repairable =
                finding.state.has_drifted() && object.manual_fix(&finding.state).is_none();
            (is_repairable
                && (finding.due || was_rejected(context, object))
                && is_enforced(object, context.desired, context.previous))
            .then_some(object)
        })
}

/// A rejected repair stays in the plan, because conditions quote only the errors of planned writes.
fn was_rejected(context: &Context<'_>, object: &Managed) -> bool {
    let rejections = &context.observed.rejections;
    let kind = match object {
        Managed::Flannel(_) => "ApplyCni",
        Managed::KubeadmConfig => "WriteConfiguration",
        Managed::Kubeconfig | Managed::KubeconfigRole => "MintKubeconfig",
        _ => {
            let applied = applied(object, context.desired, context.observed);
            return applied
                .is_some_and(|object| rejections.contains_key(&Action::Apply(object).id()));
        }
    };
    rejections.keys().any(|id| id.starts_with(kind))
}
