//! Add-ons: manifests that are applied in a guest, kept in sync and pruned.
//!
//! A plan only requests add-ons. A separate controller syncs them, so that no step waits for one.

pub(crate) mod condition;
pub mod guest_objects;
pub mod inventory;
pub(crate) mod kube_proxy;
pub mod manifest;
mod owners;
pub mod readiness;
mod refusal;
pub mod sync;

use guestcluster_api::labels::Role;
use guestcluster_api::spec::Cni;
use guestcluster_api::status::{AddonPhase, AddonStatus, GuestClusterStatus};
use serde_json::{Value, json};
use std::borrow::Cow;

use crate::facts::Context;
use crate::facts::machines::MachineView;
use crate::lifecycle::{Flow, PlanBuilder};
use crate::manifests::csi::guest;
use crate::manifests::{autoscaler, flannel, metrics_server, mtu, security};
use crate::model::addons::{Addon, Request, Source, Variables};
use crate::model::desired::Desired;
use crate::model::digest::digest;
use crate::model::mtu::VXLAN_OVERHEAD;
use crate::model::observed::Observed;
use crate::model::version::parse_version;

/// Removed add-ons that status lists. Any one of them keeps the pruning going.
pub(crate) const MAX_REMOVED: usize = 32;
/// Prefix of the names of the operator's own add-ons.
const BUILT_IN: &str = "builtin.";

/// An add-on that a feature of the operator needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BuiltIn {
    /// Name, without the `builtin.` prefix.
    pub name: &'static str,
    /// Complete manifests.
    pub objects: Vec<Value>,
}

/// Renders the operator's own add-ons. An omitted object is pruned.
pub fn built_in(desired: &Desired, observed: &Observed) -> Vec<BuiltIn> {
    vec![
        BuiltIn {
            name: "csi",
            objects: guest::objects(desired, observed).unwrap_or_default(),
        },
        BuiltIn {
            name: "autoscaler",
            objects: autoscaler::objects(desired),
        },
        BuiltIn {
            name: "mtu-check",
            objects: mtu::deployment(desired, observed).into_iter().collect(),
        },
        BuiltIn {
            name: "network-policies",
            objects: security::policy_engine::objects(desired, observed),
        },
        BuiltIn {
            name: "metrics-server",
            objects: metrics_server::objects(desired, observed),
        },
        BuiltIn {
            name: "group-bindings",
            objects: security::group_bindings(desired),
        },
    ]
}

fn desired_addons(desired: &Desired, observed: &Observed) -> Vec<Addon> {
    let own = built_in(desired, observed)
        .into_iter()
        .filter(|addon| !addon.objects.is_empty());
    let own = own.map(|addon| Addon {
        name: format!("{BUILT_IN}{}", addon.name),
        source: Source::BuiltIn(addon.objects.iter().map(Value::to_string).collect()),
        prune: None,
    });
    let listed = desired.manifests.iter().map(|entry| {
        let namespace = entry
            .namespace
            .as_ref()
            .unwrap_or(&desired.identity.namespace)
            .clone();
        Addon {
            name: entry.name.clone(),
            source: match &entry.secret {
                Some(name) => Source::Secret(namespace, name.clone()),
                None => Source::ConfigMap(namespace, entry.config_map.clone().unwrap_or_default()),
            },
            prune: entry.prune,
        }
    });
    own.chain(listed).collect()
}

pub(crate) fn step(context: &Context<'_>, plan: &mut PlanBuilder) -> Flow {
    plan.inner.addons = request(context);
    Flow::Next
}

/// Returns what to sync, if the guest is reachable and has or had add-ons.
fn request(context: &Context<'_>) -> Option<Request> {
    context.initialised_guest()?;
    let (desired, (host, port)) = (context.desired, context.endpoint.as_ref()?);
    let addons = desired_addons(desired, context.observed);
    // A restore brings back add-ons that were removed, and a take-back loses their status.
    if addons.is_empty() && context.previous.addons.is_empty() && epoch(context).is_empty() {
        return None;
    }
    let mut variables = Variables::from([
        ("NAME", desired.identity.name.clone()),
        ("NAMESPACE", desired.identity.namespace.clone()),
        ("API_HOST", host.clone()),
        ("API_PORT", port.to_string()),
        ("POD_CIDR", desired.network.pod_cidr.clone()),
        ("SERVICE_CIDR", desired.network.service_cidr.clone()),
        ("OVERLAY_PORT", desired.network.overlay_port().to_string()),
        ("DNS_DOMAIN", desired.network.dns_domain.clone()),
    ]);
    if let Some(machine) = mtu::machine(desired, context.previous) {
        let pod = machine.saturating_sub(VXLAN_OVERHEAD);
        variables.extend([("MTU", machine.to_string()), ("POD_MTU", pod.to_string())]);
    }
    let held = desired
        .manifests
        .iter()
        .filter(|addon| addon.after_upgrade && is_upgrading(context));
    Some(Request {
        held: held.map(|addon| addon.name.clone()).collect(),
        is_upgrade_waiting: desired.awaited_version().is_some(),
        addons,
        variables,
        epoch: epoch(context),
        flannel: flannel_objects(desired, (host, *port)),
    })
}

/// Drift repair and an add-on would revert each other's fields. They can share the Namespace.
fn flannel_objects(desired: &Desired, endpoint: (&str, u16)) -> Vec<[String; 3]> {
    let kinds = flannel::KINDS.into_iter();
    let kinds = kinds.filter(|kind| desired.cni == Cni::Flannel && *kind != "Namespace");
    let id = |object: Value| {
        let metadata = &object["metadata"];
        [&object["kind"], &metadata["namespace"], &metadata["name"]]
            .map(|text| text.as_str().unwrap_or_default().to_owned())
    };
    let objects = kinds.filter_map(|kind| flannel::object(desired, endpoint, "", kind));
    objects.map(id).collect()
}

/// A machine that is being removed may still serve, so status counts too.
fn is_upgrading(context: &Context<'_>) -> bool {
    let is_leaving = |m: &MachineView<'_>| m.role == Role::ControlPlane && m.is_leaving();
    let lowest = context.previous.version.as_deref().and_then(parse_version);
    context.old_control_plane_version.is_some()
        || context.desired.awaited_version().is_some()
        || (lowest < parse_version(&context.desired.version)
            && context.machines.values().any(is_leaving))
}

/// A take-back counts too, because it may follow a restore of the disks.
fn epoch(context: &Context<'_>) -> String {
    let restore = context
        .previous
        .restore
        .as_ref()
        .map(|restore| restore.request.id);
    match (&context.desired.identity.taken_back_by, restore) {
        (None, None) => String::new(),
        events => digest(&json!(events).to_string(), 8),
    }
}

/// Returns `status.addons`. Until a sync has finished, the previous status stands.
pub(crate) fn statuses(
    desired: &Desired,
    observed: &Observed,
    request: Option<&Request>,
    previous: &GuestClusterStatus,
) -> Vec<AddonStatus> {
    let known = observed.addons.as_ref().unwrap_or(&previous.addons);
    let current = |name: &String, revision: String, waiting: &str| {
        let found = known
            .iter()
            .find(|status| status.name == *name && status.revision == revision);
        found.cloned().unwrap_or_else(|| AddonStatus {
            name: name.clone(),
            phase: AddonPhase::Progressing,
            message: waiting.to_owned(),
            revision,
        })
    };
    let addons = request.map_or_else(
        || Cow::Owned(desired_addons(desired, observed)),
        |request| Cow::Borrowed(&request.addons),
    );
    let removed = known
        .iter()
        .filter(|status| addons.iter().all(|addon| addon.name != status.name))
        .take(MAX_REMOVED)
        .map(|status| current(&status.name, String::new(), "not pruned yet"));
    addons
        .iter()
        .map(|addon| current(&addon.name, addon.revision(), "not applied yet"))
        .chain(removed)
        .collect()
}
