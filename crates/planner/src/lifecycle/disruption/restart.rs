//! Selects a machine whose restart a user has asked for.

use guestcluster_api::conditions::Reason;
use guestcluster_api::labels::Role;
use guestcluster_api::operations::Activity;
use guestcluster_placement::{Rollout, reasons};

use super::{drain, has_started};
use crate::facts::availability::Budget;
use crate::facts::machines::MachineView;
use crate::facts::{Context, capacity, quorum, quota};
use crate::lifecycle::PlanBuilder;
use crate::model::disruption::DisruptionReason::Restart;

/// Returns the machine to restart now, and reports what the others wait for. With `is_busy`, a
/// remediation or a host drain goes first.
pub(super) fn next<'c, 'a>(
    context: &'c Context<'a>,
    plan: &mut PlanBuilder,
    role: Role,
    is_busy: bool,
) -> Option<&'c MachineView<'a>> {
    let is_due = |(name, uid): (&String, &String)| {
        let machine = context.machines.get(name)?;
        (machine.role == role && machine.vmi?.meta.uid == *uid).then_some(machine)
    };
    let mut due: Vec<_> = context
        .desired
        .source
        .requests
        .restart
        .iter()
        .filter_map(is_due)
        .collect();
    due.sort_by_key(|m| (!has_started(context, m), m.is_up()));
    for machine in due {
        if machine.live_vmi().is_none() {
            plan.block(
                Reason::Restarting,
                format!("{} is shutting down", machine.name),
            );
            continue;
        }
        let busy = || is_busy.then(|| "a repair or a host drain goes first".to_owned());
        let blocked = || {
            let cause = drain::blocker(context, machine)?;
            drain::report_blocked(context, plan, machine, cause);
            Some(format!("its drain is blocked by {cause}"))
        };
        let Some(cause) = obstacle(context, machine)
            .or_else(busy)
            .or_else(|| other_machine(context, machine))
            .or_else(blocked)
        else {
            return Some(machine);
        };
        plan.block(
            Reason::Restarting,
            format!("The restart of {} waits, because {cause}", machine.name),
        );
        plan.requeue_at(context.in_seconds(5), "restart");
    }
    None
}

/// Returns why the machine must not stop, or would not come back.
fn obstacle(context: &Context<'_>, machine: &MachineView<'_>) -> Option<String> {
    let causes = [
        (machine.is_unmanaged(), "it is unmanaged"),
        (machine.adopted, "it is adopted: replace it instead"),
        (machine.is_held_by_user(), "it is stopped or paused"),
        (machine.host_is_dead, "its host is unreachable"),
        (machine.has_lost_disk(), "its disk is being deleted"),
        (!machine.is_bootstrapped(), "it has not joined"),
        (machine.removal_reason().is_some(), "it is being removed"),
        (context.is_migrating(machine), "it is migrating"),
    ];
    let own = causes
        .into_iter()
        .find_map(|(applies, cause)| applies.then_some(cause));
    if let Some(cause) = context.signals.hold(Activity::Restart).or(own) {
        return Some(cause.to_owned());
    }
    if let Some(cause) = quota::restart_shortfall(context, machine) {
        return Some(format!("it could not start again: {cause}"));
    }
    let hosts = &context.observed.infra.hosts;
    hosts
        .iter()
        .find(|host| host.unschedulable && Some(&*host.name) == machine.host())?;
    let Rollout::Neither { why } = capacity::fit_elsewhere(context, machine)? else {
        return None;
    };
    Some(format!(
        "its host is cordoned, and it fits on no other ({})",
        reasons(&why)
    ))
}

/// A restart that cannot begin is not selected, so that it holds up no rollout.
fn other_machine(context: &Context<'_>, machine: &MachineView<'_>) -> Option<String> {
    let for_pods = Budget::new(context).requested_restart_blocker(machine);
    if machine.role == Role::Worker {
        return for_pods;
    }
    if has_started(context, machine) {
        return None;
    }
    let mut others = context.members(&machine.pool).into_iter();
    if let Some(other) = others.find(|m| !m.joined_before() && machine.is_up()) {
        return Some(other.state());
    }
    let need = quorum::disruption_blocker(context, machine, Restart);
    need.map(|need| format!("it needs {need}")).or(for_pods)
}
