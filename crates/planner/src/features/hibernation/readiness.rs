//! Decides when the first machine may be stopped. An activity that is stuck holds nothing up.

use guestcluster_api::labels::Role;
use guestcluster_api::operations::{Activity, Mode};

use super::renewal;
use crate::facts::machines::{MachineView, Phase};
use crate::facts::{Context, removal, standby};
use crate::lifecycle::disruption::has_started;
use crate::model::disruption::DisruptionReason;

/// Returns what the hibernation is waiting for.
pub(super) fn awaited(context: &Context<'_>) -> Option<String> {
    let (observed, machines) = (context.observed, || context.machines.values());
    if let Some(machine) = machines().find(|m| m.adopted) {
        return Some(format!(
            "the replacement of {}, which is adopted and would not survive a restart: set \
             spec.rolloutAfter to the current time",
            machine.name
        ));
    }
    if let Some(machine) = machines().find(|m| m.is_unmanaged()) {
        return Some(format!("{} to be managed again", machine.name));
    }
    let has_stuck = machines().any(is_stuck);
    let mut activities = in_progress(context, has_stuck).into_iter();
    if let Some((_, cause)) =
        activities.find(|(activity, _)| Mode::Hibernated.awaits().contains(activity))
    {
        return Some(cause);
    }
    // A member that restarts without quorum no longer answers.
    let has_quorum = observed
        .etcd
        .known()
        .is_some_and(|etcd| etcd.leader.is_some());
    let is_down = machines().all(|m| m.role == Role::Worker || m.is_stopped());
    let can_resume = if context.initialised {
        is_down || has_quorum && observed.guest.known().is_some()
    } else {
        has_stuck
    };
    if !can_resume {
        return Some("the guest's API and etcd to respond".to_owned());
    }
    renewal::pending(context).map(|m| format!("the certificates of {} to be renewed", m.name))
}

/// Describes what the operator is doing.
fn in_progress(context: &Context<'_>, has_stuck: bool) -> Vec<(Activity, String)> {
    let (observed, mut all) = (context.observed, Vec::new());
    let is_blocked = has_stuck
        || !context.may_replace()
        || context
            .creation_blockers
            .values()
            .any(|blocker| blocker.needs_intervention);
    for machine in context.machines.values() {
        if let Some(activity) = change(context, machine, is_blocked) {
            all.push((
                activity,
                format!("a change of machines: {}", machine.state()),
            ));
        } else if machine.runs_post_commands(context.desired, context.now) != Some(false) {
            all.push((
                Activity::Provisioning,
                format!("the postKubeadmCommands of {} to finish", machine.name),
            ));
        }
    }
    if observed.etcd_maintenance.running {
        all.push((
            Activity::Defragmentation,
            "etcd maintenance to finish".to_owned(),
        ));
    }
    if observed
        .backups
        .as_ref()
        .is_some_and(|backups| backups.running)
    {
        all.push((Activity::Backup, "a backup to finish".to_owned()));
    }
    all
}

/// With `is_blocked`, a change that has not begun may never do so.
fn change(context: &Context<'_>, machine: &MachineView<'_>, is_blocked: bool) -> Option<Activity> {
    let is_down =
        machine.is_stopped() || (machine.waits_to_start && machine.start_problem().is_some());
    let has_begun = machine.is_leaving()
        || removal::is_irreversible(context, machine)
        || (has_started(context, machine) && !is_down);
    if has_begun || (machine.removal_reason().is_some() && !is_blocked) {
        let reason = machine
            .removal_reason()
            .unwrap_or(DisruptionReason::Evicted);
        return Some(removal::activity(context, machine, reason));
    }
    let is_whole = (machine.is_bootstrapped() || machine.is_stopped())
        && machine.vm.is_some_and(|vm| !vm.meta.deleting);
    let stays = is_whole || is_stuck(machine) || (is_blocked && standby::has_not_started(machine));
    (!stays).then_some(Activity::Provisioning)
}

/// Such a machine holds nothing, and may never get further.
fn is_stuck(machine: &MachineView<'_>) -> bool {
    !machine.joined_before()
        && machine.member.is_none()
        && machine.vm.is_some()
        && (machine.phase() == Phase::Failed || machine.lack_of_room().is_some())
}
