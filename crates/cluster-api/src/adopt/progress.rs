//! Determines the phase of an adoption and its next step.
//!
//! The backup is the only stored state, so any command resumes where the last one was interrupted.

use std::collections::BTreeMap;

use guestcluster_api::labels;
use guestcluster_api::spec::GuestCluster;
use guestcluster_planner::model::desired::{Desired, Settings};
use serde::Serialize;
use serde_json::{Value, json};

use super::evaluate::{Adoption, adopt, without_adoption_changes};
use super::inventory::{deletion_order, inventory};
use super::observed::{
    Backup, Kind, Object, Observed, condition, has_condition, kind_and_name, label,
};
use super::plan::{
    Context, Goal, Step, abort_undo, create_backup, has_adoption_pause, is_paused_by_us,
    label_machines, pause_cluster_api, restore_steps, resume, shadow, take_over,
};
use crate::import::value::text;

/// The phase of an adoption.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub enum Phase {
    /// Not started.
    Untouched,
    /// Cluster API is paused, and nothing else has changed.
    Paused,
    /// The backup exists and the Cluster is paused.
    Shadow,
    /// The Cluster was unpaused or deleted externally.
    Disturbed,
    /// The adopted Cluster was recreated with a new UID.
    Replaced,
    /// Cluster API objects are being deleted; the GuestCluster is still paused.
    Leaving,
    /// The operator manages the machines.
    Over,
}

impl Phase {
    /// Returns whether preflight is meaningful. Once Cluster API objects are deleted, healthy
    /// machines would be reported as orphans.
    pub const fn allows_preflight(self) -> bool {
        matches!(self, Self::Untouched | Self::Paused | Self::Shadow)
    }
}

/// Returns the phase of the adoption.
pub fn current_phase(observed: &Observed) -> Phase {
    let Some(backup) = observed.backup() else {
        // The Cluster is unpaused first, so other objects may still be paused.
        let mut objects = deletion_order(observed, &inventory(observed)).into_iter();
        return if objects.any(has_adoption_pause) {
            Phase::Paused
        } else {
            Phase::Untouched
        };
    };
    let is_paused = observed.cluster().map(has_adoption_pause);
    let guest_cluster = observed.named(Kind::GuestCluster, &observed.name);
    let is_taken_over =
        guest_cluster.is_some_and(|guest_cluster| guest_cluster["spec"]["paused"] != true);
    let uid = |observed: &Observed| Some(observed.cluster()?["metadata"]["uid"].clone());
    // Objects can be missing for other reasons. Only the label proves that a takeover started.
    let has_started = observed
        .document(&Backup::secret(&observed.name))
        .is_some_and(|backup| label(&backup, labels::LEAVING).is_some());
    match is_paused {
        None if is_taken_over => Phase::Over,
        Some(false) if uid(&backup.to_observed()) == uid(observed) => Phase::Disturbed,
        Some(false) => Phase::Replaced,
        _ if has_started => Phase::Leaving,
        None => Phase::Disturbed,
        Some(true) => Phase::Shadow,
    }
}

/// Returns the VMI UID of each adopted machine. A changed UID means a restart.
pub fn vmi_uids(observed: &Observed) -> BTreeMap<String, String> {
    let members = observed.backup().into_iter().flat_map(Backup::members);
    let vmis = members.filter_map(|member| {
        let vmi = observed.named(Kind::VirtualMachineInstance, &member.infrastructure)?;
        let uid = text(vmi, "/metadata/uid")?;
        Some((member.infrastructure, uid))
    });
    vmis.collect()
}

/// Returns the next step towards `goal`, or `None` once it is reached. Apply the step, observe
/// again and repeat.
///
/// # Errors
/// If the goal is unreachable from the current phase, or if anything is unreadable: an unreadable
/// backup must not look like a missing one.
pub fn next(observed: &Observed, goal: Goal) -> Result<Option<Step>, String> {
    let unread = observed
        .unreadable()
        .map(|(resource, reason)| format!("{resource} ({reason})"));
    let unread: Vec<_> = unread.collect();
    if !unread.is_empty() {
        return Err(format!(
            "cannot read {}; no further changes were made: check your RBAC permissions and rerun \
             the command",
            unread.join(", ")
        ));
    }
    let steps = match goal {
        Goal::Shadow => shadow_steps(observed)?,
        Goal::TakeOver => take_over_steps(observed)?,
        Goal::Undo => undo_steps(observed)?,
    };
    Ok(steps.into_iter().find(|step| step.is_pending(observed)))
}

fn shadow_steps(observed: &Observed) -> Result<Vec<Step>, String> {
    match current_phase(observed) {
        Phase::Untouched => {
            let members = require_preflight(observed)?.inventory;
            Ok(vec![pause_cluster_api(observed, &members)])
        }
        Phase::Paused => {
            let members = require_preflight(observed)?.inventory;
            let observed = without_adoption_changes(observed);
            Ok(vec![
                pause_cluster_api(&observed, &members),
                create_backup(&observed, &members)?,
            ])
        }
        Phase::Shadow => with_context(observed, |context| {
            let mut steps = vec![pause_cluster_api(context.before, context.members)];
            steps.extend(shadow(context));
            steps
        }),
        Phase::Disturbed => Err(disturbed_error(observed)),
        Phase::Replaced => Err(replaced_error(observed)),
        Phase::Leaving | Phase::Over => Err(format!(
            "the takeover of Cluster {} has already started: continue with --take-over, or revert with --undo",
            observed.name
        )),
    }
}

fn take_over_steps(observed: &Observed) -> Result<Vec<Step>, String> {
    match current_phase(observed) {
        Phase::Untouched | Phase::Paused => {
            return Err(format!(
                "Cluster {} is not in shadow mode: run --shadow first",
                observed.name
            ));
        }
        Phase::Disturbed => return Err(disturbed_error(observed)),
        Phase::Replaced => return Err(replaced_error(observed)),
        Phase::Shadow => {
            if let Some(step) = next(observed, Goal::Shadow)? {
                return Err(format!(
                    "shadow mode is incomplete (pending step: {}): run --shadow again, which also \
                     relabels restarted machines",
                    step.title
                ));
            }
            require_unchanged(observed)?;
            require_preflight(observed)?;
            require_operator_healthy(observed)?;
        }
        // From here on the operator replaces machines that restart.
        Phase::Over => return Ok(Vec::new()),
        Phase::Leaving => {}
    }
    with_context(observed, |context| {
        // A machine that restarted in the meantime has lost our labels.
        let mut steps = vec![
            pause_cluster_api(context.before, context.members),
            label_machines(context),
        ];
        steps.extend(take_over(context));
        steps
    })
}

fn undo_steps(observed: &Observed) -> Result<Vec<Step>, String> {
    let Some(backup) = observed.backup() else {
        return Ok(vec![resume(observed)]);
    };
    if current_phase(observed) == Phase::Replaced {
        return Err(replaced_error(observed));
    }
    let (before, members) = (backup.to_observed(), backup.members());
    let Some(reason) = undo_blocker(observed, &before) else {
        return Ok(restore_steps(observed, &before, &members));
    };
    // The operator may delete a machine before it sees the pause. Revert just the pause.
    let guest_cluster = observed.named(Kind::GuestCluster, &observed.name);
    let paused = guest_cluster
        .filter(|guest_cluster| is_paused_by_us(guest_cluster) && observed.cluster().is_none());
    match paused.and_then(Object::from_manifest) {
        Some(guest_cluster) => Ok(vec![abort_undo(guest_cluster)]),
        None => Err(reason),
    }
}

/// Builds steps from the backup and the GuestCluster's current spec.
fn with_context(
    observed: &Observed,
    steps: impl Fn(&Context<'_>) -> Vec<Step>,
) -> Result<Vec<Step>, String> {
    let Some(backup) = observed.backup() else {
        return Ok(Vec::new());
    };
    let (before, members) = (backup.to_observed(), backup.members());
    let desired = match observed.named(Kind::GuestCluster, &observed.name) {
        Some(guest_cluster) => parse_desired(guest_cluster)?,
        None => super::convert::convert(&before).desired?,
    };
    Ok(steps(&Context {
        before: &before,
        now: observed,
        members: &members,
        desired: &desired,
    }))
}

fn parse_desired(guest_cluster: &Value) -> Result<Desired, String> {
    let parts = json!({ "metadata": guest_cluster["metadata"], "spec": guest_cluster["spec"] });
    let parsed = serde_json::from_value::<GuestCluster>(parts);
    let parsed = parsed.map_err(|error| error.to_string());
    let desired = parsed.and_then(|cluster| {
        Desired::parse(&cluster, &Settings::default()).map_err(|error| error.to_string())
    });
    desired.map_err(|error| format!("cannot parse {}: {error}", kind_and_name(guest_cluster)))
}

fn require_preflight(observed: &Observed) -> Result<Adoption, String> {
    let adoption = adopt(observed);
    if adoption.verdict.is_accepted() {
        return Ok(adoption);
    }
    let reasons = adoption.verdict.refusals();
    Err(format!(
        "Cluster {} cannot be adopted: {reasons}",
        observed.name
    ))
}

/// Fails if a change made in shadow mode needs Cluster API to act.
fn require_unchanged(observed: &Observed) -> Result<(), String> {
    let Some(stuck) = adopt(observed).verdict.blocked_by_pause() else {
        return Ok(());
    };
    Err(format!(
        "Cluster {} changed in shadow mode ({stuck}), and Cluster API cannot react while paused: \
         run --undo, stop the source of the change (such as an autoscaler) and start again",
        observed.name
    ))
}

/// Fails unless the operator reports all machines and etcd as healthy.
fn require_operator_healthy(observed: &Observed) -> Result<(), String> {
    let Some(guest_cluster) = observed.named(Kind::GuestCluster, &observed.name) else {
        return Err(format!(
            "GuestCluster {} not found: run --shadow",
            observed.name
        ));
    };
    let hint = format!(
        "check that the operator is running, and see `kubectl -n {} describe guestcluster {}`",
        observed.namespace, observed.name
    );
    let accepted =
        condition(guest_cluster, "Accepted").filter(|condition| condition["status"] == "False");
    if let Some(rejection) = accepted {
        return Err(format!(
            "the operator does not accept the GuestCluster: {}",
            text(rejection, "/message").unwrap_or_default()
        ));
    }
    let status = &guest_cluster["status"];
    let pools = status["workers"].as_array().into_iter().flatten();
    let pools = pools.chain([&status["controlPlane"]]);
    let machines: Vec<_> = pools
        .flat_map(|pool| pool["machines"].as_array().into_iter().flatten())
        .collect();
    for member in observed.backup().into_iter().flat_map(Backup::members) {
        let name = &member.infrastructure;
        let machine = machines.iter().find(|entry| entry["name"] == **name);
        let phase = machine.and_then(|entry| entry["phase"].as_str());
        if phase != Some("Ready") {
            return Err(format!(
                "the operator reports machine {name} as {:?}, not Ready: {hint}",
                phase.unwrap_or("Unknown")
            ));
        }
    }
    if has_condition(guest_cluster, "EtcdHealthy", "True") {
        Ok(())
    } else {
        Err(format!(
            "the operator does not report etcd as healthy: {hint}"
        ))
    }
}

fn disturbed_error(observed: &Observed) -> String {
    format!(
        "Cluster {} was unpaused or deleted during the adoption, so the backup may be stale: run \
         --undo and start again",
        observed.name
    )
}

/// The backup is obsolete only if no GuestCluster manages its machines.
fn replaced_error(observed: &Observed) -> String {
    let (name, backup) = (&observed.name, Backup::secret(&observed.name));
    if observed.named(Kind::GuestCluster, name).is_none() {
        return format!("{backup} belongs to a previous Cluster {name}: delete it and start again");
    }
    format!(
        "Cluster {name} was applied again after its adoption and claims the keys and endpoint of \
         GuestCluster {name}: pause it and stop applying its manifests; deleting it would delete \
         them too, so first read \"If the Cluster is applied again\" in docs/adopt.md; keep \
         {backup}, which --undo needs"
    )
}

/// Returns why undo is impossible, if the operator has created or deleted a VM.
fn undo_blocker(now: &Observed, before: &Observed) -> Option<String> {
    let guest_cluster = now.named(Kind::GuestCluster, &now.name)?;
    // The operator adds its finalizer before it acts.
    let has_acted = guest_cluster["metadata"]["finalizers"].is_array();
    let uid = guest_cluster["metadata"]["uid"]
        .as_str()
        .filter(|_| has_acted)?;
    let mut all = now.all(Kind::VirtualMachine).iter();
    let created =
        all.find(|vm| label(vm, labels::CLUSTER_UID) == Some(uid) && !before.still_exists(vm));
    let mut all = before.all(Kind::VirtualMachine).iter();
    let deleted = all.find(|vm| !now.still_exists(vm));
    let cause = match (created, deleted) {
        (Some(created), _) => format!("{} was created by the operator", kind_and_name(created)),
        (None, Some(deleted)) => format!("{} was deleted", kind_and_name(deleted)),
        (None, None) => return None,
    };
    let remedy = if now.cluster().is_some() {
        "continue with --take-over".to_owned()
    } else {
        format!("GuestCluster {} keeps managing the guest", now.name)
    };
    Some(format!(
        "cannot undo the adoption: {cause}, which Cluster API would not know about; {remedy}"
    ))
}
