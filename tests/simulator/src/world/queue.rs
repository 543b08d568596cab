//! Simulates the work queue: the operator reconciles after a watch event, or when a plan asked for it.
//!
//! Guests are polled, so a change in the guest wakes nothing. Each run begins with a reconcile, as the
//! operator does.

use std::sync::Arc;

use guestcluster_api::class::GuestClusterClass;
use guestcluster_api::spec::GuestCluster;
use guestcluster_planner::model::action::{Plan, Requeue};
use guestcluster_planner::model::observed::Observed;
use k8s_openapi::jiff::{SignedDuration, Timestamp};

use super::operator::TOLERATED_PROBE_FAILURES;
use super::{ReconcileFault, TICK, World};

/// How often the planner has a settled guest probed.
const PROBE_INTERVAL: SignedDuration = SignedDuration::from_mins(1);

/// What an idle operator waits for.
#[derive(Debug)]
pub(super) struct Wait {
    since: Timestamp,
    requeue: Option<Timestamp>,
    cluster: Option<GuestCluster>,
    class: Option<Arc<GuestClusterClass>>,
    watched: Observed,
}

impl World {
    /// Reconciles if the real operator would.
    pub fn reconcile_if_due(&mut self) -> Option<Plan> {
        if self.wait.as_ref().is_some_and(|wait| !self.ends(wait)) {
            return None;
        }
        let before = self.cluster.as_ref().and_then(|c| c.status.clone());
        let plan = self.reconcile(ReconcileFault::None);
        let requeue = match plan.requeue {
            Requeue::OnChange => None,
            Requeue::At(at, _) => Some(at),
        };
        let is_idle = plan.actions.is_empty()
            && requeue.is_none_or(|at| at > self.now + TICK)
            && !(1..=TOLERATED_PROBE_FAILURES).contains(&self.failures)
            && self.cluster.iter().all(|c| c.status == before);
        self.wait = is_idle.then(|| {
            Arc::new(Wait {
                since: self.now,
                requeue,
                cluster: self.cluster.clone(),
                class: self.class.clone(),
                watched: self.watched(),
            })
        });
        Some(plan)
    }

    fn ends(&self, wait: &Wait) -> bool {
        let [old, new] =
            [&wait.cluster, &self.cluster].map(|c| c.as_ref().map(|c| (&c.metadata, &c.status)));
        wait.requeue.is_some_and(|at| at <= self.now)
            || old != new
            || wait.class.as_ref().map(Arc::as_ptr) != self.class.as_ref().map(Arc::as_ptr)
            || wait.watched != self.watched()
    }

    /// Returns the observation without what the operator has to ask for.
    fn watched(&self) -> Observed {
        let none = Observed::default();
        Observed {
            guest: none.guest,
            guest_services: none.guest_services,
            etcd: none.etcd,
            security: none.security,
            certificates: none.certificates,
            consoles: none.consoles,
            snapshot_server: none.snapshot_server,
            snapshot_failure: None,
            init_unfinished: false,
            quorum_lost: false,
            ..self.observe()
        }
    }

    /// Moves the clock to the requeue of an idle operator. Returns whether there is one.
    pub(crate) fn skip_to_requeue(&mut self) -> bool {
        let requeue = self.wait.as_ref().and_then(|wait| wait.requeue);
        self.now = self.now.max(requeue.unwrap_or(self.now));
        requeue.is_some()
    }

    /// Runs until `done`, which gets the last plan at every tick. Returns false on timeout.
    pub fn run_until(&mut self, max_ticks: u32, done: impl Fn(&Self, &Plan) -> bool) -> bool {
        let mut plan = Plan::default();
        self.wait = None;
        for _ in 0..max_ticks {
            self.advance(1);
            plan = self.reconcile_if_due().unwrap_or(plan);
            if done(self, &plan) {
                return true;
            }
        }
        false
    }

    /// Runs for a long time, and calls `visit` after each reconcile. While the operator is idle and
    /// nothing changes, the clock jumps to the requeue. A year has half a million routine probes, so
    /// those are `probe_interval` apart.
    pub fn run_for(
        &mut self,
        time: SignedDuration,
        probe_interval: SignedDuration,
        mut visit: impl FnMut(&Self, &Plan),
    ) {
        let end = self.now + time;
        self.wait = None;
        while self.now < end {
            if let Some(plan) = self.reconcile_if_due() {
                visit(self, &plan);
            }
            let idle = self.wait.clone().map(|wait| (wait, self.fingerprint()));
            self.advance(1);
            if let Some((wait, before)) = idle
                && before == self.fingerprint()
            {
                let next = match wait.requeue {
                    Some(at) if at < wait.since + PROBE_INTERVAL => at,
                    _ => wait.since + probe_interval,
                };
                self.now = self.now.max(next.min(end));
            }
        }
    }
}
