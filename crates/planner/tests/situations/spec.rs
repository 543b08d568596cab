//! Specs as users write them, and views of what the operator does with them.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use guestcluster_api::spec::GuestCluster;
use guestcluster_api::status::GuestClusterStatus;
use guestcluster_planner::model::action::{Action, Plan};
use guestcluster_simulator::build::cluster;
use guestcluster_simulator::world::{ReconcileFault, World};
use serde_json::{Value, json};

/// A guest with one control-plane machine, after a merge patch of its spec.
pub fn guest(patch: &Value) -> GuestCluster {
    let mut guest = cluster("prod").build();
    merge(&mut guest, patch);
    guest
}

pub fn merge(guest: &mut GuestCluster, patch: &Value) {
    let mut spec = json!(guest.spec);
    json_patch::merge(&mut spec, patch);
    guest.spec = serde_json::from_value(spec).unwrap();
}

/// `status reason: message` of a condition.
pub fn condition(status: &GuestClusterStatus, type_: &str) -> String {
    let found = status.conditions.iter().find(|c| c.type_ == type_).unwrap();
    format!("{} {}: {}", found.status, found.reason, found.message)
}

pub fn objects(plan: Plan) -> impl Iterator<Item = Value> {
    plan.actions.into_iter().filter_map(|action| match action {
        Action::Create(object) | Action::Apply(object) => Some(object.body),
        _ => None,
    })
}

/// Reconciles for five minutes, and returns the objects of this kind that were written.
pub fn run(world: &mut World, kind: &str) -> Vec<Value> {
    let mut written = Vec::new();
    for _ in 0..150 {
        written.extend(
            objects(world.reconcile(ReconcileFault::None)).filter(|object| object["kind"] == kind),
        );
        world.advance(1);
    }
    written
}

#[track_caller]
pub fn assert_has(text: &str, part: &str) {
    assert!(text.contains(part), "{part:?} is not in {text:?}");
}
