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

use super::sequence::{Wait, withdraw};
use crate::action::{Action, Kind};
use crate::decide::cleanup::delete;
use crate::decide::{Context, PlanBuilder, rollout};
use crate::desired::Pool;
use crate::machines::MachineView;
use crate::observed::{Launcher, Migratable, Migration, Progress, Vmi};
use crate::render;
use crate::time::after;

/// Time after which a migration is abandoned for a restart. KubeVirt's own timeouts are 5 minutes
/// for an unschedulable target, 15 for a pending one, and by default 150 seconds per GiB.
pub(crate) const TIMEOUT: SignedDuration = SignedDuration::from_mins(20);

/// Starts or monitors a migration. `Ok` means that the machine must be restarted instead.
pub(super) fn step(
    context: &Context<'_>,
    plan: &mut PlanBuilder,
    machine: &MachineView<'_>,
) -> Result<(), Wait> {
    let Some((vmi, pod)) = source(machine) else {
        return Ok(());
    };
    match current_migration(context, machine) {
        None => start(context, plan, (machine, vmi, pod)),
        Some(migration) => monitor(context, plan, (machine, pod, migration)),
    }
}

/// Returns the machine's VMI and launcher Pod, unless the VMI is terminating.
fn source<'a>(machine: &MachineView<'a>) -> Option<(&'a Vmi, &'a Launcher)> {
    let vmi = machine.instance.filter(|i| !i.meta.deleting)?;
    Some((vmi, vmi.launcher.as_ref()?))
}

/// Returns the migration from the machine's current launcher Pod.
fn current_migration<'a>(
    context: &Context<'a>,
    machine: &MachineView<'_>,
) -> Option<&'a Migration> {
    let (_, pod) = source(machine)?;
    let name = render::migration_name(&machine.name, &pod.meta.uid);
    context.observed.migrations.get(&name)
}

/// Returns whether a migration started by the operator is in progress.
pub(super) fn is_migrating(context: &Context<'_>, machine: &MachineView<'_>) -> bool {
    current_migration(context, machine)
        .is_some_and(|migration| migration.progress == Progress::Moves)
}

/// Returns whether the machine has launcher Pods on two hosts, during or just after any migration.
pub(super) fn is_on_two_hosts(context: &Context<'_>, machine: &MachineView<'_>) -> bool {
    let all = context.observed.infra.holdings.iter();
    all.filter(|holding| holding.machine == machine.name)
        .count()
        > 1
}

fn start(
    context: &Context<'_>,
    plan: &mut PlanBuilder,
    (machine, vmi, pod): (&MachineView<'_>, &Vmi, &Launcher),
) -> Result<(), Wait> {
    if is_on_two_hosts(context, machine) {
        return Err(Wait::For(
            "waiting for a live migration that the operator did not start".to_owned(),
        ));
    }
    // Skip a migration that is certain to time out.
    let fits_timeout = |pool: &&Pool| render::migrates_within(context.desired, pool, TIMEOUT);
    let pool = context.desired.pool(&machine.pool).filter(fits_timeout);
    let Some(pool) = pool.filter(|pool| !pool.has_devices()) else {
        return Ok(());
    };
    let is_migratable = vmi.migratable == Migratable::Yes && !pod.migration_ruled_out;
    if !is_migratable || !rollout::has_migration_target(context, machine) {
        return Ok(());
    }
    withdraw(context, plan, machine)?;
    if !plan.has_disruption() {
        plan.push(Action::Create(render::vmi_migration(
            context.desired,
            pool,
            (&machine.name, &pod.meta.uid),
        )));
    }
    Err(Wait::Acting)
}

fn monitor(
    context: &Context<'_>,
    plan: &mut PlanBuilder,
    (machine, pod, migration): (&MachineView<'_>, &Launcher, &Migration),
) -> Result<(), Wait> {
    match migration.progress {
        Progress::Failed => return Ok(()),
        Progress::Succeeded => {
            return Err(Wait::For(
                "waiting for the VMI to report its new host".to_owned(),
            ));
        }
        Progress::Moves => {}
    }
    if migration.meta.deleting {
        return Err(Wait::For(
            "waiting for the live migration to be cancelled".to_owned(),
        ));
    }
    if pod.migration_ruled_out {
        abort(plan, machine, migration);
        return Err(Wait::Acting);
    }
    let deadline = migration
        .meta
        .created
        .map(|started| after(started, TIMEOUT));
    let Some(deadline) = deadline.filter(|deadline| context.now < *deadline) else {
        plan.push(Action::RuleOutMigration {
            machine: machine.name.clone(),
            pod: pod.clone(),
        });
        return Err(Wait::Acting);
    };
    plan.requeue_at(deadline, "migration timeout");
    Err(Wait::For(
        "waiting for the live migration to finish".to_owned(),
    ))
}

/// Cancels the operator's migration of a machine that no longer needs to move.
pub(super) fn cancel(context: &Context<'_>, plan: &mut PlanBuilder, machine: &MachineView<'_>) {
    let is_running = |migration: &&Migration| migration.progress == Progress::Moves;
    if let Some(migration) = current_migration(context, machine).filter(is_running) {
        abort(plan, machine, migration);
    }
}

fn abort(plan: &mut PlanBuilder, machine: &MachineView<'_>, migration: &Migration) {
    let reason = format!("live migration of {} cancelled", machine.name);
    let name = &migration.name;
    delete(plan, (Kind::Migration, name, &migration.meta), &reason);
}
