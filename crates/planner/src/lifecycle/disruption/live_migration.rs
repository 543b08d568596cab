//! Live-migrates a machine to another host.
//!
//! Invariants:
//! 1. A migration can fail, so the machine first leaves the endpoint and gives up etcd leadership.
//! 2. Each launcher Pod gets one attempt. After a failure or timeout, the machine is restarted
//!    instead.
//! 3. Machines with host devices are always restarted, because device state is not migrated.
//! 4. While a machine has two launcher Pods, which share its disks, no other machine of the guest
//!    is disrupted.

use k8s_openapi::jiff::SignedDuration;

use super::{Wait, load_balancers, traffic};
use crate::facts::machines::MachineView;
use crate::facts::migration::{self, MIGRATION_TIMEOUT};
use crate::facts::{Context, kept_address};
use crate::lifecycle::PlanBuilder;
use crate::manifests;
use crate::model::action::{Action, Kind};
use crate::model::observed::{Launcher, Migration, Progress, Vmi};
use crate::model::time::after;

/// By default, KubeVirt moves two VMs of a host at a time. This lets 100 of 8Gi go at 64Mi/s.
const QUEUE_TIMEOUT: SignedDuration = SignedDuration::from_hours(2);

/// Starts or monitors a migration. `Ok` means that the machine must be restarted instead.
pub(super) fn step(
    context: &Context<'_>,
    plan: &mut PlanBuilder,
    machine: &MachineView<'_>,
) -> Result<(), Wait> {
    let vmi = machine.live_vmi();
    let Some((vmi, pod)) = vmi.and_then(|vmi| Some((vmi, vmi.launcher.as_ref()?))) else {
        return Ok(());
    };
    match context.migration(machine) {
        None => start(context, plan, machine, vmi, pod),
        Some(migration) => monitor(context, plan, machine, pod, migration),
    }
}

/// Returns whether the machine has launcher Pods on two hosts, during or just after any migration.
pub(super) fn is_on_two_hosts(context: &Context<'_>, machine: &MachineView<'_>) -> bool {
    let all = context.observed.infra.allocations.iter();
    all.filter(|holding| holding.machine == machine.name)
        .count()
        > 1
}

fn start(
    context: &Context<'_>,
    plan: &mut PlanBuilder,
    machine: &MachineView<'_>,
    vmi: &Vmi,
    pod: &Launcher,
) -> Result<(), Wait> {
    if is_on_two_hosts(context, machine) {
        return Err(Wait::For(
            "a live migration that the operator did not start".to_owned(),
        ));
    }
    let Some(pool) = migration::pool_if_possible(context, machine) else {
        return Ok(());
    };
    if vmi.pod_addresses.is_some() && kept_address::at_boot(machine).is_none() {
        return Err(Wait::Acting);
    }
    load_balancers::withdraw(context, plan, machine)?;
    traffic::withdraw(context, plan, machine)?;
    if !plan.has_disruption() {
        let migration =
            manifests::vmi_migration(context.desired, pool, &machine.name, &pod.meta.uid);
        plan.push(Action::Create(migration));
    }
    Err(Wait::Acting)
}

fn monitor(
    context: &Context<'_>,
    plan: &mut PlanBuilder,
    machine: &MachineView<'_>,
    pod: &Launcher,
    migration: &Migration,
) -> Result<(), Wait> {
    match migration.progress {
        Progress::Failed => return Ok(()),
        Progress::Succeeded => {
            return Err(Wait::For("the VMI to report its new host".to_owned()));
        }
        Progress::Running => {}
    }
    if migration.meta.deleting {
        return Err(Wait::For("the live migration to be cancelled".to_owned()));
    }
    if pod.migration_ruled_out {
        abort(
            plan,
            migration,
            "timed out, or would change the machine's address",
        );
        return Err(Wait::Acting);
    }
    let limit = if migration.is_queued {
        QUEUE_TIMEOUT
    } else {
        MIGRATION_TIMEOUT
    };
    let deadline = migration
        .started
        .or(migration.meta.created)
        .map(|since| after(since, limit));
    // The address Service selects both Pods, so with two addresses half of its connections fail.
    let can_succeed = kept_address::other(machine).is_none();
    let Some(deadline) = deadline.filter(|deadline| can_succeed && context.now < *deadline) else {
        plan.push(Action::RuleOutMigration {
            machine: machine.name.clone(),
            pod: pod.clone(),
        });
        return Err(Wait::Acting);
    };
    plan.requeue_at(deadline, "migration timeout");
    let detail = warning(machine);
    Err(Wait::For(if migration.is_queued {
        format!("a turn in KubeVirt's queue of live migrations, until {deadline:.0}{detail}")
    } else {
        format!("the live migration to finish{detail}")
    }))
}

/// Returns KubeVirt's warning about the machine's migration in parentheses, or nothing.
pub(super) fn warning(machine: &MachineView<'_>) -> String {
    let warning = machine.vmi.and_then(|vmi| vmi.warning.as_ref());
    warning.map_or_default(|text| format!(" ({text})"))
}

/// Cancels the operator's migration of a machine that no longer needs to move.
pub(super) fn cancel(context: &Context<'_>, plan: &mut PlanBuilder, machine: &MachineView<'_>) {
    let is_running = |migration: &&Migration| migration.progress == Progress::Running;
    if let Some(migration) = context.migration(machine).filter(is_running) {
        abort(plan, migration, "the machine no longer needs to move");
    }
}

/// KubeVirt could start a queued migration at any time, so it must go once it is no longer safe.
pub(super) fn leave_queue(
    context: &Context<'_>,
    plan: &mut PlanBuilder,
    machine: &MachineView<'_>,
) {
    if let Some(migration) = context
        .migration(machine)
        .filter(|migration| migration.is_queued)
    {
        abort(plan, migration, "the machine must wait");
    }
}

fn abort(plan: &mut PlanBuilder, migration: &Migration, reason: &str) {
    plan.delete(Kind::Migration, &migration.name, &migration.meta, reason);
}
