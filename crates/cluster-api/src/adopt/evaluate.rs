//! Evaluates a Cluster for adoption: inventory, preflight and plan.

use guestcluster_api::spec::GuestCluster;
use guestcluster_planner::model::observed::Probe;

use super::convert::convert;
use super::inventory::{Member, inventory};
use super::observed::{Kind, Observed, name};
use super::plan::{self, Context, Plan, has_adoption_pause};
use super::preflight::{self, Input, Verdict};
use crate::capi;
use crate::import::Unread;

/// Placeholder for the UID that the API server will assign.
const UID_PLACEHOLDER: &str = "<uid of the GuestCluster>";

/// The result of evaluating a Cluster for adoption.
#[derive(Clone, Debug)]
pub struct Adoption {
    /// All machines.
    pub inventory: Vec<Member>,
    /// The preflight result.
    pub verdict: Verdict,
    /// The resulting GuestCluster, paused; `None` if the import failed.
    pub guest_cluster: Option<GuestCluster>,
    /// Settings that the GuestCluster cannot express.
    pub unread: Vec<Unread>,
    /// The full plan; `None` if preflight failed.
    pub plan: Option<Plan>,
}

/// Runs preflight and plans the adoption of an existing Cluster. Pauses set by an adoption in
/// progress are ignored.
pub fn adopt(observed: &Observed) -> Adoption {
    let observed = &without_adoption_changes(observed);
    let inventory = inventory(observed);
    let converted = convert(observed);
    let verdict = preflight::run(&Input {
        observed,
        members: &inventory,
        converted: &converted,
    });
    let desired = converted.desired.ok().filter(|_| verdict.is_accepted());
    let plan = desired.and_then(|mut desired| {
        UID_PLACEHOLDER.clone_into(&mut desired.identity.uid);
        let context = Context {
            before: observed,
            now: observed,
            members: &inventory,
            desired: &desired,
        };
        // Preflight has checked that the backup fits.
        plan::plan(&context).ok()
    });
    Adoption {
        plan,
        inventory,
        verdict,
        guest_cluster: converted.cluster,
        unread: converted.unread,
    }
}

/// Returns the snapshot without the adoption's own pauses, backup and GuestCluster.
pub(super) fn without_adoption_changes(observed: &Observed) -> Observed {
    let mut observed = observed.clone();
    let has_started = observed.backup().is_some();
    if has_started {
        observed.backup = Probe::Known(None);
    }
    for (kind, objects) in &mut observed.objects {
        let Probe::Known(objects) = objects else {
            continue;
        };
        if has_started && *kind == Kind::GuestCluster {
            objects.retain(|object| name(object) != observed.name);
        }
        for object in objects
            .iter_mut()
            .filter(|object| has_adoption_pause(object))
        {
            let annotations = object["metadata"]["annotations"].as_object_mut();
            annotations.map(|all| all.remove(capi::PAUSED));
            if *kind == Kind::Cluster {
                object["spec"]
                    .as_object_mut()
                    .map(|spec| spec.remove("paused"));
            }
        }
    }
    observed
}
