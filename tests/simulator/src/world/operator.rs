//! Simulates the operator's reconcile, with optional fault injection.

use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Waker};

use guestcluster_api::spec::GuestCluster;
use guestcluster_api::status::GuestClusterStatus;
use guestcluster_planner::lifecycle::promotion::promote;
use guestcluster_planner::model::action::{Action, Executor, Outcome, Plan};
use guestcluster_planner::model::desired::{Desired, SpecErrors};
use guestcluster_planner::model::observed::{Observed, Probe};
use guestcluster_planner::model::resolved::ResolvedGuest;
use guestcluster_planner::plan::{plan, plan_for_invalid_spec};
use guestcluster_planner::report;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;

use super::{ReconcileFault, World};

/// Consecutive probe failures for which the previous result is reused.
pub(super) const TOLERATED_PROBE_FAILURES: u32 = 2;

/// Applies a plan to the world, with one fault.
struct Run<'a> {
    world: &'a mut World,
    desired: &'a Desired,
    observed: &'a Observed,
    status: &'a GuestClusterStatus,
    fault: ReconcileFault,
    /// How many actions the plan has reached.
    reached: usize,
}

impl Executor for Run<'_> {
    fn is_late(&self) -> bool {
        false
    }

    fn postpones(&mut self, action: &Action) -> bool {
        self.reached += 1;
        !self.world.rejections.is_empty() && self.world.rejections.contains_key(&action.id())
    }

    async fn execute(&mut self, action: &Action) -> Outcome {
        let number = self.reached - 1;
        let (takes_effect, outcome) = match self.fault {
            ReconcileFault::Crash(at) if at == number => (false, Outcome::Stop),
            ReconcileFault::Rejected(at) if at == number => (false, Outcome::Failed),
            ReconcileFault::LostResponse(at) if at == number => (true, Outcome::Stop),
            _ => (true, Outcome::Done),
        };
        let (world, mut result) = (&mut *self.world, Ok(()));
        if let Some(machine) = action.needs_same_vmi() {
            // The operator reads the VMI again first.
            let known = self.observed.vmis.get(machine).map(|vmi| &vmi.meta.uid);
            let live = world.objects.vmis.get(machine);
            let own = live.filter(|vmi| vmi.meta.machine.is_some());
            if own.is_some_and(|vmi| Some(&vmi.meta.uid) != known) {
                return Outcome::Stop;
            }
            // KubeVirt refuses to migrate a VMI that does not exist.
            if live.is_none() && matches!(action, Action::Create(_)) {
                return Outcome::Failed;
            }
        }
        if takes_effect {
            world.check_action(self.desired, self.observed, action);
            world.check_availability(self.desired, self.status, action);
            world.check_cause(self.observed, self.status, action);
            let before = world.has_quorum();
            result = world.act(action, self.status);
            world.check_quorum(before, action);
            if result.is_ok() {
                world.note_written(self.desired, action);
            }
        }
        let effect = if takes_effect { "" } else { " without effect" };
        let (kind, subject) = (action.kind(), action.subject());
        world.record(format!("{kind} {subject}{effect} {result:?}"));
        result.map_or(Outcome::Stop, |()| outcome)
    }
}

impl World {
    /// Runs one reconcile, checks the invariants, and returns the plan.
    pub fn reconcile(&mut self, fault: ReconcileFault) -> Plan {
        self.wait = None;
        let is_admitted = self.admit();
        let Some(cluster) = self.in_force().filter(|_| is_admitted) else {
            return Plan::default();
        };
        let previous = cluster.status.clone().unwrap_or_default();
        let (desired, errors) = Desired::parse_partial(&cluster, &self.settings());
        let failures = self.failures;
        let observed = self.view(fault);
        self.keep_history(&cluster, &desired);
        if let Some(status) = promote(&desired, &observed, &previous, self.now) {
            // The operator reconciles again at once.
            self.record("another spec is put in force");
            self.write_status(status);
            self.failures = failures;
            return self.reconcile(fault);
        }
        let observed = self.with_stale_images(errors.is_none().then_some(&desired), observed);
        self.note_evictions();
        let decide = || decide(&cluster, (&desired, errors.as_ref()), &observed, self.now);
        let (plan, mut status) = decide();
        // Exhaustive searches leave this to the random histories.
        if !self.is_single_step() && decide().0 != plan {
            self.invariants.violate("the planner is not deterministic");
        }
        self.check_plan(&desired, &observed, &plan);
        self.notify_controllers(&plan);
        keep_times(&mut status, &previous);
        let mut run = Run {
            world: self,
            desired: &desired,
            observed: &observed,
            status: &status,
            fault,
            reached: 0,
        };
        let is_finished = pin!(plan.execute(&mut run))
            .poll(&mut Context::from_waker(Waker::noop()))
            .is_ready();
        debug_assert!(is_finished, "simulated writes never wait");
        let crashed = matches!(fault, ReconcileFault::Crash(_) | ReconcileFault::StatusLost);
        let is_same = |live: &GuestCluster| live.metadata.uid == cluster.metadata.uid;
        // An action that records something has written this status before the crash.
        let is_written = |live: &GuestCluster| {
            !crashed || (live.status.as_ref() == Some(&status) && status != previous)
        };
        let live = self.cluster.as_ref();
        if live.is_some_and(|live| is_same(live) && is_written(live)) {
            self.write_status(status);
            if !observed.vms.is_empty() {
                self.note_reconciled(&cluster, errors.is_none());
            }
        }
        self.check_revoked();
        // In single-step mode, observations are explicit transitions.
        let observes = !self.is_single_step();
        self.last_observed = observes.then(|| Arc::new(self.observe()));
        self.note_workers(observes);
        plan
    }

    pub(super) fn write_status(&mut self, status: GuestClusterStatus) {
        self.former.take_if(|_| status.original_uid.is_some());
        if let Some(cluster) = &mut self.cluster {
            cluster.status = Some(status);
        }
    }

    /// Returns the operator's possibly stale view. It always includes the operator's own writes,
    /// which the operator waits for. Probe results may be stale too, because probes are periodic
    /// and brief failures are tolerated.
    fn view(&mut self, fault: ReconcileFault) -> Observed {
        let fresh = self.observe();
        let unreachable = matches!(fresh.guest, Probe::Unreachable(_));
        self.failures = if unreachable { self.failures + 1 } else { 0 };
        let Some(old) = &self.last_observed else {
            return fresh;
        };
        let known = old.guest.known().is_some() && fresh.guest != Probe::NotProbed;
        let tolerated = known
            && (1..=TOLERATED_PROBE_FAILURES).contains(&self.failures)
            && !self.is_single_step();
        match fault {
            ReconcileFault::StaleCache => with_probes(Observed::clone(old), &fresh),
            ReconcileFault::StaleAll => Observed::clone(old),
            ReconcileFault::StaleProbes if known => with_probes(fresh, old),
            _ if tolerated => Observed {
                is_guest_unconfirmed: true,
                ..with_probes(fresh, old)
            },
            _ => {
                self.note_workers(false);
                fresh
            }
        }
    }
}

/// Combines the objects of one observation with the probe results of another.
fn with_probes(objects: Observed, probes: &Observed) -> Observed {
    Observed {
        guest: probes.guest.clone(),
        etcd: probes.etcd.clone(),
        init_unfinished: probes.init_unfinished,
        ..objects
    }
}

/// Preserves transition times, because a status that differs only in those is not written.
fn keep_times(status: &mut GuestClusterStatus, previous: &GuestClusterStatus) {
    for condition in &mut status.conditions {
        let before = previous
            .conditions
            .iter()
            .find(|c| c.type_ == condition.type_);
        if let Some(before) = before {
            let time: &Time = &before.last_transition_time;
            let same = before.status == condition.status;
            if same {
                condition.last_transition_time = time.clone();
            }
        }
    }
}

/// Plans and reports as the operator does.
pub(super) fn decide(
    cluster: &ResolvedGuest,
    (desired, errors): (&Desired, Option<&SpecErrors>),
    observed: &Observed,
    now: Timestamp,
) -> (Plan, GuestClusterStatus) {
    let empty = GuestClusterStatus::default();
    let previous = cluster.status.as_ref().unwrap_or(&empty);
    let Some(mut status) = report::unusable(cluster, errors, now) else {
        let plan = plan(desired, observed, previous, now);
        let status = report::status(desired, observed, &plan, previous, now);
        return (plan, status);
    };
    if !status.initialised {
        return (Plan::default(), status);
    }
    report::add_revocation(&mut status, desired, observed, previous, now);
    let plan = plan_for_invalid_spec(desired, observed, previous, now);
    (plan, status)
}
