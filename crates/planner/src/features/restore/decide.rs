//! Replaces the control plane with one that starts from an etcd snapshot.
//!
//! Invariants:
//! 1. A request runs at most once. Status records each phase before its first action.
//! 2. Nothing is stopped until the snapshot is verified.
//! 3. The old and the new control plane never serve together, because they share CAs and endpoint.
//! 4. Old machines are only stopped. They are deleted once the restored guest is ready.
//! 5. A restore that does not complete leaves the guest as it was.

mod encryption;
mod failure;
mod first_machine;
mod history;
mod machines;
mod snapshot;
mod survivor;
mod verify;
mod volumes;

use guestcluster_api::conditions::Reason;
use guestcluster_api::labels::Role;
use guestcluster_api::operations::{Activity, Rule};
use guestcluster_api::restore::{RestorePhase, RestoreRequest, RestoreStatus};
use guestcluster_api::spec::Cni;

use crate::facts::machines::{MachineView, Phase};
use crate::facts::removal::is_made_by_restore;
use crate::facts::{Context, count};
use crate::lifecycle::{Flow, PlanBuilder, turns};
use crate::model::action::{Action, EtcdOperation, RestoreAction};
use crate::model::observed::{AlarmKind, EtcdAlarm};
use volumes::Data;

pub(crate) use first_machine::leave_forced_hosts;
pub(crate) use history::start_history;
pub(crate) use volumes::undo_switch;

const HALTED: &str = "Halted";

pub(crate) fn step(context: &Context<'_>, plan: &mut PlanBuilder) -> Flow {
    // A refusal is reported too.
    if context.mode().rule(Activity::Restore) == Rule::Waits {
        return Flow::Next;
    }
    if let Some(status) = &new_request(context) {
        return Restore {
            context,
            plan,
            status,
        }
        .accept();
    }
    let Some(status) = &context.previous.restore else {
        return Flow::Next;
    };
    let mut restore = Restore {
        context,
        plan,
        status,
    };

    if restore.delete_discarded_machines() == Flow::Stop {
        return Flow::Stop;
    }
    restore.delete_unused_servers();
    restore.delete_unused_copies();
    restore.withdraw_database_request();
    let request = context
        .desired
        .restore
        .as_ref()
        .filter(|request| request.id == status.request.id);
    let is_cancelled = request.is_some_and(|request| request.cancel);
    match status.phase {
        RestorePhase::Verifying if is_cancelled || request.is_none() => {
            restore.enter(RestorePhase::Cancelled)
        }
        phase if is_cancelled && phase.is_cancellable() => restore.enter(RestorePhase::Cancelling),
        RestorePhase::Verifying => restore.verify(),
        RestorePhase::Stopping | RestorePhase::Cancelling if restore.has_unrecorded_worker() => {
            restore.record(status.clone())
        }
        RestorePhase::Stopping => restore.stop_old_machines(),
        RestorePhase::Restoring => restore.start_first_machine(),
        RestorePhase::Joining => restore.join(),
        RestorePhase::CleaningUp => restore.clean_up(),
        RestorePhase::Cancelling => restore.cancel(),
        RestorePhase::Failed | RestorePhase::Cancelled
            if status.saved_snapshot.is_some() && restore.has_quorum() =>
        {
            restore.record(RestoreStatus {
                saved_snapshot: None,
                ..status.clone()
            })
        }
        RestorePhase::Failed | RestorePhase::Cancelled => restore.after_failure(),
        RestorePhase::Completed => Flow::Next,
    }
}

/// Keeps a restore in the conditions if the plan has ended before its step.
pub(crate) fn report_phase(context: &Context<'_>, plan: &mut PlanBuilder) {
    let is_reported = plan
        .inner
        .blockers
        .iter()
        .any(|blocker| blocker.reason == Reason::Restoring);
    if let Some(status) = &context.previous.restore
        && !(is_reported || status.phase.is_finished())
        && context.runs(Activity::Restore)
    {
        Restore {
            context,
            plan,
            status,
        }
        .report(&format!("in phase {:?}", status.phase));
    }
}

/// Returns whether a worker can become ready only after a removal that waits for the restore.
fn waits_for_removal(context: &Context<'_>, machine: &MachineView<'_>) -> bool {
    let is_surplus = |m: &MachineView<'_>| {
        let replicas = context
            .desired
            .pool(&m.pool)
            .map_or(0, |pool| pool.replicas);
        count(context.members(&m.pool).len()) > replicas
    };
    machine.role == Role::Worker
        && if machine.joined_before() {
            machine.phase() == Phase::Joined
                && context.is_outdated(machine)
                && !is_made_by_restore(context, machine)
        } else {
            machine.lack_of_room().is_some() && context.machines.values().any(is_surplus)
        }
}

fn new_request(context: &Context<'_>) -> Option<RestoreStatus> {
    let request = context.desired.restore.as_ref()?;
    let last = context.previous.restore.as_ref();
    request.is_due(last).then(|| RestoreStatus {
        request: RestoreRequest {
            revert_patch: None,
            ..request.clone()
        },
        version: context.desired.after_restore().version.clone(),
        accepted_by: Some(context.desired.identity.owner_uid().to_owned()),
        saved_snapshot: last.and_then(|last| last.saved_snapshot.clone()),
        discarded_machines: last
            .map_or_default(|last| first_machine::undeleted(context.unfiltered, last)),
        ..RestoreStatus::default()
    })
}

struct Restore<'a> {
    context: &'a Context<'a>,
    plan: &'a mut PlanBuilder,
    status: &'a RestoreStatus,
}

impl Restore<'_> {
    fn stop_old_machines(&mut self) -> Flow {
        if self.halt_old_machines() && self.switch_volumes(Data::New) {
            return self.enter(RestorePhase::Restoring);
        }
        self.create_first_machine(self.context);
        self.prepare_other_members();
        Flow::Stop
    }

    /// `provision` creates the machine, because the guest is not initialised.
    fn start_first_machine(&mut self) -> Flow {
        // Without the admission policy, a user can start one.
        if !self.halt_old_machines() {
            return Flow::Stop;
        }
        if self.context.initialised {
            // The new Node may have the Pod CIDR of one that the snapshot lacks. A flannel that knew
            // that one would delete the route after adding it.
            let has_old_worker = self
                .context
                .machines
                .values()
                .any(|m| m.role == Role::Worker && m.is_bootstrapped());
            if has_old_worker && self.context.desired.cni == Cni::Flannel {
                self.push(RestoreAction::RestartFlannel(self.status.request.id));
            }
            return self.enter(RestorePhase::Joining);
        }
        if let Some(error) = self.version_change() {
            self.plan.block_on_user(Reason::Restoring, error);
            return Flow::Stop;
        }
        // An alarm about unidentified members comes from the snapshot: there is only one member.
        let alarm = EtcdAlarm {
            member: 0,
            kind: AlarmKind::Corrupt,
        };
        if self
            .context
            .observed
            .etcd
            .known()
            .is_some_and(|etcd| etcd.alarms.contains(&alarm))
        {
            self.plan
                .push(Action::MaintainEtcd(EtcdOperation::Disarm(alarm)));
        }
        if !self.keep_server_running() {
            return Flow::Stop;
        }
        self.open_gate();
        let first = turns::first_machine(self.context);
        if let Some(flow) = first.and_then(|machine| self.roll_back_after(machine)) {
            return flow;
        }
        // `cleanup` reports a failure with its console output.
        let first = first.filter(|m| m.phase() != Phase::Failed);
        let state = first.map_or("creating a machine".to_owned(), MachineView::state);
        self.report(&format!("restoring etcd: {state}"));
        self.report_stall(first);
        Flow::Next
    }

    fn join(&mut self) -> Flow {
        self.set_run_strategy(HALTED);
        let context = self.context;
        // A worker that joined after the snapshot has no Node, and its Pod CIDR counts as free.
        let is_unknown = |m: &&MachineView<'_>| {
            m.role == Role::Worker
                && m.is_membership_known
                && m.is_bootstrapped()
                && m.node.is_none()
                && !m.is_unmanaged()
                && !m.is_leaving()
        };
        let mut status = self.status.clone();
        status.replaced_machines.extend(
            context
                .machines
                .values()
                .filter(is_unknown)
                .map(|m| m.name.clone()),
        );
        if status != *self.status {
            return self.record(status);
        }
        let is_ready = |m: &&MachineView<'_>| {
            (m.is_membership_known && m.is_bootstrapped() && m.phase() == Phase::Ready)
                || waits_for_removal(context, m)
        };
        let (mut ready, mut desired) = (0, 0);
        for pool in &context.desired.pools {
            let machines = context.active_machines(&pool.name).into_iter();
            ready += count(machines.filter(is_ready).count()).min(pool.replicas);
            desired += pool.replicas;
        }
        let is_etcd_healthy = context.observed.etcd.known().is_some_and(|etcd| {
            etcd.alarms.is_empty() && etcd.members.iter().all(|m| m.healthy && !m.learner)
        });
        if ready == desired && is_etcd_healthy {
            return self.enter(RestorePhase::CleaningUp);
        }
        let mut unready = context.machines.values().filter(|m| !is_ready(m));
        let cause = unready
            .find(|m| m.problem().is_some())
            .map_or_default(|m| format!("; {}", m.state()));
        self.report(&format!(
            "etcd is restored, and {ready} of {desired} machines are ready{cause}"
        ));
        Flow::Next
    }

    fn clean_up(&mut self) -> Flow {
        let machines = &self.status.replaced_machines;
        if self.delete_machines(machines, "replaced by a restore") {
            return self.enter(RestorePhase::Completed);
        }
        self.report(&format!("deleting {}", machines.join(", ")));
        // The later steps may plan a disruption of their own.
        if self.plan.has_disruption() {
            Flow::Stop
        } else {
            Flow::Next
        }
    }

    fn cancel(&mut self) -> Flow {
        let machines = self.context.machines.values().filter(|m| {
            is_made_by_restore(self.context, m)
                && (m.role == Role::ControlPlane || !m.is_unmanaged())
        });
        let new: Vec<String> = machines.map(|m| m.name.clone()).collect();
        if self.delete_machines(&new, "the restore was cancelled")
            && self.switch_volumes(Data::Old)
            && self.set_run_strategy("Always")
        {
            return self.enter(match self.status.message {
                Some(_) => RestorePhase::Failed,
                None => RestorePhase::Cancelled,
            });
        }
        if self.are_off(&new) {
            self.report("cancelling");
        }
        Flow::Stop
    }

    fn has_quorum(&self) -> bool {
        self.context
            .observed
            .etcd
            .known()
            .is_some_and(|etcd| etcd.leader.is_some())
    }

    fn has_guest(&self) -> bool {
        let mut machines = self.context.machines.values();
        self.context.initialised || machines.any(|m| m.role == Role::ControlPlane)
    }

    fn enter(&mut self, phase: RestorePhase) -> Flow {
        self.record(RestoreStatus {
            phase,
            ..self.status.clone()
        })
    }

    fn record(&mut self, mut status: RestoreStatus) -> Flow {
        if status.phase == RestorePhase::CleaningUp {
            status.saved_snapshot = None;
        }
        if matches!(
            status.phase,
            RestorePhase::Stopping | RestorePhase::Cancelling
        ) {
            self.record_running_workers(&mut status);
        }
        if status.phase.is_finished() {
            status.replaced_machines.clear();
            status.restarted_machines.clear();
            status.volumes.clear();
            status.last_ordinals.clear();
            // In later phases it was one of the new machines.
            let first = status.first_machine.take();
            let is_unused = self.status.phase == RestorePhase::Verifying;
            status
                .discarded_machines
                .extend(first.filter(|_| is_unused));
        }
        self.report(&format!("entering phase {:?}", status.phase));
        self.push(RestoreAction::Record(Box::new(status)));
        Flow::Stop
    }

    fn report(&mut self, progress: &str) {
        self.plan.block(
            Reason::Restoring,
            format!("Restore {}: {progress}", self.status.request.id),
        );
        self.plan.requeue_at(self.context.in_seconds(1), "restore");
    }

    fn push(&mut self, action: RestoreAction) {
        self.plan.push(Action::Restore(action));
    }
}
