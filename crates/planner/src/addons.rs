//! Add-ons: manifests that are applied in a guest, kept in sync and pruned.
//!
//! A plan only requests add-ons. A separate controller syncs them, so that no step waits for one.

pub(crate) mod condition;
pub mod inventory;
pub mod manifest;
pub mod readiness;

use std::collections::BTreeMap;

use guestcluster_api::GuestClusterStatus;
use guestcluster_api::status::{AddonPhase, AddonStatus};
use serde::Serialize;
use serde_json::{Value, json};

use crate::context::Context;
use crate::decide::{Flow, PlanBuilder};
use crate::{Desired, Observed, render};

/// Removed add-ons that status lists. Any one of them keeps the pruning going.
pub const MAX_REMOVED: usize = 32;
/// Prefix of the names of the operator's own add-ons.
const BUILT_IN: &str = "builtin.";

/// Values of `${GUESTCLUSTER_<name>}`.
pub type Variables = BTreeMap<&'static str, String>;

/// All add-ons that a guest should have.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Request {
    /// The add-ons. Objects of any other are pruned.
    pub addons: Vec<Addon>,
    /// Substituted in the manifests.
    pub variables: Variables,
    /// Changes whenever the guest's data may have been rewound. Empty until the first time.
    pub epoch: String,
}

/// A named set of objects.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Addon {
    /// Unique within the guest.
    pub name: String,
    /// Where the manifests are.
    pub source: Source,
    /// `spec.addons.manifests[].prune`.
    pub prune: Option<bool>,
}

/// Where an add-on's manifests are.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub enum Source {
    /// Namespace and name of a ConfigMap.
    ConfigMap(String, String),
    /// Namespace and name of a Secret.
    Secret(String, String),
    /// Text that the operator rendered.
    BuiltIn(String),
}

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
            objects: crate::volumes::guest::objects(desired, observed).unwrap_or_default(),
        },
        BuiltIn {
            name: "autoscaler",
            objects: crate::autoscaling::guest::objects(desired),
        },
        BuiltIn {
            name: "mtu-check",
            objects: crate::mtu::deployment(desired, observed)
                .into_iter()
                .collect(),
        },
    ]
}

impl Addon {
    /// Identifies the settings of the add-on, but not the content of its ConfigMap or Secret.
    pub fn revision(&self) -> String {
        render::digest(&json!(self).to_string(), 8)
    }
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
    if addons.is_empty() && context.previous.addons.is_empty() {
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
    if let Some(machine) = crate::mtu::machine(desired, context.previous) {
        let pod = machine.saturating_sub(crate::mtu::VXLAN_OVERHEAD);
        variables.extend([("MTU", machine.to_string()), ("POD_MTU", pod.to_string())]);
    }
    Some(Request {
        addons,
        variables,
        epoch: epoch(context),
    })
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
        events => render::digest(&json!(events).to_string(), 8),
    }
}

/// Returns `status.addons`. Until a sync has finished, the previous status stands.
pub(crate) fn statuses(
    desired: &Desired,
    observed: &Observed,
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
    let addons = desired_addons(desired, observed);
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
