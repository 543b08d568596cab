//! Applies edits of a pool's labels and taints to its existing Nodes, and taints outdated Nodes.
//!
//! Only the difference from what the Node last got is applied. This spares labels and taints that
//! others added, and does not bring back a startup taint that its agent removed.

use std::collections::BTreeSet;

use guestcluster_api::labels::{OUTDATED_TAINT, Role};
use guestcluster_api::spec::Taint;

use super::machines::MachineView;
use crate::model::desired::Pool;
use crate::model::node_update::{NodeUpdate, format_taint, from_pool};
use crate::model::observed::GuestNode;

/// The Cluster Autoscaler's taint on a Node that it drains. Its newer releases also cordon the Node.
const TO_BE_DELETED: &str = "ToBeDeletedByClusterAutoscaler";
/// The Cluster Autoscaler's taint on an unneeded Node.
const DELETION_CANDIDATE: &str = "DeletionCandidateOfClusterAutoscaler";

/// Reverses [`format_taint`]. Returns `None` for a label key.
pub fn parse_taint(text: &str) -> Option<Taint> {
    let (key, rest) = text.split_once('=')?;
    let (value, effect) = rest.split_once(':')?;
    Some(Taint {
        key: key.to_owned(),
        value: (!value.is_empty()).then(|| value.to_owned()),
        effect: effect.to_owned(),
    })
}

/// Returns the update that a worker's Node needs, if any.
pub(crate) fn update(pool: &Pool, machine: &MachineView<'_>) -> Option<NodeUpdate> {
    let node = machine.node.filter(|_| pool.role == Role::Worker)?;
    let at_boot = || machine.user_data?.from_pool.as_deref();
    let recorded = node.from_pool.as_deref().or_else(at_boot);
    let current = from_pool(pool);
    if recorded == Some(&current) {
        return None;
    }
    // Machines of an older operator have no record. Their Nodes are only annotated, because a
    // `NoExecute` taint that was never applied would evict Pods.
    let (old, new) = (entries(recorded.unwrap_or(&current)), entries(&current));
    let removed = || old.difference(&new).copied();
    Some(NodeUpdate {
        node: machine.name.clone(),
        remove_labels: removed()
            .filter(|key| node.labels.contains_key(*key))
            .map(str::to_owned)
            .collect(),
        remove_taints: removed().filter_map(parse_taint).collect(),
        set_taints: new
            .difference(&old)
            .copied()
            .filter_map(parse_taint)
            .collect(),
        from_pool: current.clone(),
        uncordon: false,
    })
}

/// Like [`update`], and also taints an outdated Node. Evicted Pods then prefer the replacements, so
/// that a rollout evicts them only once. Clears what a removed autoscaler left on the Node.
pub(crate) fn update_with_taint(
    pool: &Pool,
    machine: &MachineView<'_>,
    is_outdated: bool,
) -> Option<NodeUpdate> {
    let taint = Taint {
        key: OUTDATED_TAINT.to_owned(),
        value: None,
        effect: "PreferNoSchedule".to_owned(),
    };
    let update = update(pool, machine);
    let node = machine.node?;
    let is_tainted = node.full_taints.contains(&format_taint(&taint));
    let abandoned = abandoned_taints(pool, node);
    if is_tainted == is_outdated && abandoned.is_empty() {
        return update;
    }
    let mut update = update.unwrap_or_else(|| NodeUpdate {
        node: machine.name.clone(),
        from_pool: from_pool(pool),
        ..NodeUpdate::default()
    });
    match (is_tainted, is_outdated) {
        (false, true) => update.set_taints.push(taint),
        (true, false) => update.remove_taints.push(taint),
        _ => {}
    }
    // In the same write, because only the taint tells this cordon from a user's.
    update.uncordon = node.unschedulable
        && node.drained_since.is_none()
        && abandoned.iter().any(|taint| taint.key == TO_BE_DELETED);
    update.remove_taints.extend(abandoned);
    Some(update)
}

/// Returns the autoscaler's taints on a worker that it does not manage.
fn abandoned_taints(pool: &Pool, node: &GuestNode) -> Vec<Taint> {
    if pool.role != Role::Worker || pool.autoscaling.is_some() {
        return Vec::new();
    }
    let taints = node.full_taints.iter().filter_map(|text| parse_taint(text));
    taints
        .filter(|taint| [TO_BE_DELETED, DELETION_CANDIDATE].contains(&&*taint.key))
        .filter(|taint| pool.node_taints.iter().all(|own| own.key != taint.key))
        .collect()
}

fn entries(annotation: &str) -> BTreeSet<&str> {
    annotation.split_terminator(',').collect()
}
