//! The workers' availability budget, judged by which kubelets really run.
//!
//! The operator is not blamed for what it cannot know: a hang that the Node does not show yet, and
//! a change after the observation that it acts on.

use std::collections::BTreeMap;

use guestcluster_api::host_maintenance::CapacityPolicy;
use guestcluster_api::labels;
use guestcluster_api::labels::Role;
use guestcluster_api::operations::Activity;
use guestcluster_api::spec::{GuestCluster, WorkerPool};
use guestcluster_api::status::GuestClusterStatus;
use guestcluster_planner::facts::machines::recorded;
use guestcluster_planner::model::action::{Action, Kind, UserData};
use guestcluster_planner::model::desired::{Desired, Pool};
use guestcluster_planner::model::observed::Vmi;
use guestcluster_planner::model::resolved::ResolvedGuest;
use k8s_openapi::jiff::{SignedDuration, Timestamp};

use super::super::World;
use super::super::kubevirt::role_of;

/// How long a host waits for a worker.
const PATIENCE: SignedDuration = SignedDuration::from_mins(10);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// It can run Pods.
    Up,
    /// It is on its way back.
    Restarting,
    Down,
}

#[derive(Clone, Debug, Default)]
pub(in crate::world) struct History {
    /// The workers at the time of a stale observation.
    observed: Option<BTreeMap<String, State>>,
    /// When each machine was first asked to leave a host.
    evicted: BTreeMap<(String, String), Timestamp>,
    /// The pools that shrank in an edit that grew another, until they have this size again.
    replaced: Sizes,
    /// The sizes that last took effect, then those of each later edit.
    sizes: Vec<Sizes>,
}

type Sizes = BTreeMap<String, i32>;

fn sizes(pools: &[WorkerPool]) -> Sizes {
    let sizes = pools.iter().map(|pool| (pool.name.clone(), pool.replicas));
    sizes.collect()
}

impl History {
    pub(in crate::world) fn note_edit(&mut self, before: &[WorkerPool], cluster: &GuestCluster) {
        if self.sizes.is_empty() {
            self.sizes.push(sizes(before));
        }
        self.sizes.push(sizes(&cluster.spec.workers));
    }

    /// Edits count as one until they take effect, which a restore or an invalid spec delays.
    fn replaced_by(&self, edits: &[Sizes]) -> Sizes {
        let mut replaced = self.replaced.clone();
        let [before, .., after] = edits else {
            return replaced;
        };
        let exceeds = |(name, size): &(&String, &i32), others: &Sizes| {
            **size > others.get(*name).copied().unwrap_or_default()
        };
        replaced.retain(|name, size| after.get(name).is_none_or(|now| now < size));
        let has_grown = after.iter().any(|pool| exceeds(&pool, before));
        for (name, size) in before.iter().filter(|pool| exceeds(pool, after)) {
            if has_grown {
                replaced.entry(name.clone()).or_insert(*size);
            } else {
                replaced.remove(name);
            }
        }
        replaced
    }

    /// Later edits may still wait. Sizes that no user asked for settle nothing.
    fn note_in_force(&mut self, in_force: &Sizes) {
        if let Some(last) = self.sizes.iter().rposition(|sizes| sizes == in_force) {
            self.replaced = self.replaced_by(&self.sizes[..=last]);
            self.sizes.drain(..last);
        }
    }
}

impl World {
    /// Counts the workers whose kubelet runs, and whose Node is Ready and schedulable.
    pub fn usable_workers(&self) -> usize {
        let is_usable = |name: &&String| {
            self.state(name) == State::Up
                && self.kubelet_runs(name)
                && !self.guest.nodes[*name].unschedulable
        };
        self.workers().filter(is_usable).count()
    }

    /// Edits take effect in a reconcile of `in_force` that could remove a machine.
    pub(in crate::world) fn note_reconciled(&mut self, in_force: &ResolvedGuest, is_valid: bool) {
        let mut signals = in_force.signals();
        signals.invalid = !is_valid;
        if signals.mode().runs(Activity::ScaleDown) {
            let in_force = sizes(&in_force.running.workers);
            self.invariants.workers.note_in_force(&in_force);
        }
    }

    pub(in crate::world) fn note_workers(&mut self, may_go_stale: bool) {
        let states = self.workers().map(|name| (name.clone(), self.state(name)));
        self.invariants.workers.observed = may_go_stale.then(|| states.collect());
    }

    pub(in crate::world) fn note_evictions(&mut self) {
        for (name, vmi) in &self.objects.vmis {
            if let Some(host) = &vmi.host
                && (vmi.evicted_from.is_some()
                    || self.is_cordoned(host)
                    || self.has_drain_taint(host))
            {
                let evicted = &mut self.invariants.workers.evicted;
                evicted
                    .entry((name.clone(), host.clone()))
                    .or_insert(self.now);
            }
        }
    }

    /// Checks an action just before it is executed. `status` is that of its plan.
    pub(in crate::world) fn check_availability(
        &mut self,
        desired: &Desired,
        status: &GuestClusterStatus,
        action: &Action,
    ) {
        let error = match action {
            _ if desired.identity.deleting || self.is_restore_cleanup(action) => None,
            Action::SetDrain {
                node, since: None, ..
            } => (role_of(node) == Role::Worker && !self.states(node).contains(&State::Up))
                .then(|| format!("{node} was uncordoned while its kubelet was down")),
            Action::SetDrain { node, .. } => self.budget_error(desired, status, node),
            Action::Delete { object, .. }
                if matches!(object.kind, Kind::VirtualMachine | Kind::Vmi) =>
            {
                self.budget_error(desired, status, &object.name)
            }
            Action::WriteUserData(data) => self.surge_error(desired, status, data),
            _ => None,
        };
        if let Some(error) = error {
            self.violate(error);
        }
    }

    fn budget_error(
        &self,
        desired: &Desired,
        status: &GuestClusterStatus,
        name: &str,
    ) -> Option<String> {
        let host = self.objects.vmis.get(name)?.host.as_ref()?;
        if role_of(name) == Role::ControlPlane
            || self.states(name) != [State::Up; 2]
            || !self.has_reported(name)
            || self.is_drained(name)
            || self.infra.forced.contains(host)
            || self.has_lost_address(name)
        {
            return None;
        }
        let reason = recorded(status)
            .find(|m| m.name == name)?
            .leaving
            .as_deref();
        let is_allowed = match reason {
            None => self.may_restart(desired, status, name, host),
            Some("Surplus") => self.may_shrink(desired, name),
            Some(_) => {
                let pool = desired.pool(self.pool_of(name))?;
                self.usable_in(&pool.name, name) + pool.max_unavailable >= pool.replicas
            }
        };
        let reason = reason.unwrap_or("Evicted");
        (!is_allowed).then(|| format!("{name} ({reason}) exceeded the availability budget"))
    }

    fn may_restart(
        &self,
        desired: &Desired,
        status: &GuestClusterStatus,
        name: &str,
        host: &str,
    ) -> bool {
        let pool = self.pool_of(name);
        let has_spare = desired.pool(pool).is_some_and(|pool| {
            self.usable_in(&pool.name, name) + pool.max_unavailable.max(1) >= pool.replicas
        });
        let is_stranded = |other: &String| {
            let vmi = self.objects.vmis.get(other);
            vmi.is_some_and(|vmi| vmi.host.is_none()) && self.state(other) == State::Down
        };
        let ignores_capacity = self.workers().any(is_stranded)
            || self.maintenances.get(host) == Some(&Some(CapacityPolicy::Ignore));
        let is_awaited = |other: &String| {
            let is_placed = self
                .objects
                .vmis
                .get(other)
                .is_some_and(|vmi| vmi.host.is_some());
            self.states(other) == [State::Restarting; 2]
                && (self.pool_of(other) != pool || !has_spare)
                && (is_placed || !ignores_capacity)
                && recorded(status).all(|m| m.name != *other || m.leaving.is_none())
        };
        let since = self
            .invariants
            .workers
            .evicted
            .get(&(name.to_owned(), host.to_owned()));
        since.is_some_and(|since| self.now.duration_since(*since) >= PATIENCE)
            || !self.workers().any(is_awaited)
    }

    /// While pools are exchanged, the guest keeps as many workers as its new spec asks for.
    fn may_shrink(&self, desired: &Desired, name: &str) -> bool {
        let needed = |pool: &Pool| {
            let vms = self
                .objects
                .vms
                .values()
                .filter(|vm| vm.meta.pool.as_ref() == Some(&pool.name));
            let stopped = vms.filter(|vm| vm.run_strategy.as_deref() == Some("Halted"));
            pool.replicas
                .saturating_sub(pool.max_unavailable + count(stopped))
        };
        let pools = desired
            .pools
            .iter()
            .filter(|pool| pool.role == Role::Worker);
        let history = &self.invariants.workers;
        let replaced = history.replaced_by(&history.sizes);
        !replaced.contains_key(self.pool_of(name))
            || count(self.usable_but(name)) >= pools.map(needed).sum()
    }

    /// A worker that a scale-down drains is not replaced, and its Pods need the new machine.
    fn surge_error(
        &self,
        desired: &Desired,
        status: &GuestClusterStatus,
        data: &UserData,
    ) -> Option<String> {
        let pool = desired
            .pool(&data.pool)
            .filter(|pool| pool.max_surge == 0)?;
        let is_scaled_down = |name: &str| {
            self.has_node(name)
                && self
                    .objects
                    .vms
                    .get(name)
                    .is_some_and(|vm| !vm.meta.deleting)
                && recorded(status)
                    .any(|m| m.name == name && m.leaving.as_deref() == Some("Surplus"))
        };
        let running = self.objects.vmis.iter().filter(|(name, vmi)| {
            vmi.meta.pool.as_ref() == Some(&pool.name)
                && self.powered(name)
                && !is_scaled_down(name)
        });
        (count(running) >= pool.replicas).then(|| format!("{} exceeds maxSurge: 0", data.machine))
    }

    fn workers(&self) -> impl Iterator<Item = &String> {
        self.guest
            .nodes
            .keys()
            .filter(|name| role_of(name) == Role::Worker)
    }

    fn pool_of(&self, name: &str) -> &str {
        let node = self.guest.nodes.get(name);
        node.and_then(|node| node.labels.get(labels::NODE_POOL))
            .map_or("", String::as_str)
    }

    fn is_drained(&self, name: &str) -> bool {
        self.guest.nodes[name].drained_since.is_some()
    }

    fn usable_but<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a String> {
        self.workers().filter(move |other| {
            *other != name && self.states(other).contains(&State::Up) && !self.is_drained(other)
        })
    }

    fn usable_in(&self, pool: &str, except: &str) -> u32 {
        count(
            self.usable_but(except)
                .filter(|other| self.pool_of(other) == pool),
        )
    }

    /// Returns a worker's state at the operator's observation, and now.
    fn states(&self, name: &str) -> [State; 2] {
        let now = self.state(name);
        let observed = self.invariants.workers.observed.as_ref();
        [
            observed.map_or(now, |all| all.get(name).copied().unwrap_or(State::Down)),
            now,
        ]
    }

    fn state(&self, name: &str) -> State {
        let (vm, vmi) = (self.objects.vms.get(name), self.objects.vmis.get(name));
        let is_on =
            vm.is_some_and(|vm| !vm.meta.deleting && vm.run_strategy.as_deref() != Some("Halted"));
        let is_ready = self.guest.nodes.get(name).is_some_and(|node| node.ready);
        let is_recent = |vmi: &Vmi| {
            vmi.meta.deleting
                || vmi
                    .meta
                    .created
                    .is_some_and(|at| self.now.duration_since(at) < PATIENCE)
        };
        let is_live = vmi.is_some_and(|vmi| !vmi.meta.deleting && vmi.phase == "Running");
        let seems_up = self.kubelet_runs(name) || self.frozen.contains(name);
        if !is_on || self.is_on_dead_host(name) {
            State::Down
        } else if is_live && is_ready && seems_up {
            State::Up
        } else if vmi.is_none_or(is_recent) {
            State::Restarting
        } else {
            State::Down
        }
    }
}

fn count(items: impl Iterator) -> u32 {
    u32::try_from(items.count()).unwrap_or(u32::MAX)
}
