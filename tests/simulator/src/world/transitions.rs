//! Single-step mode: the caller chooses each transition, and nothing is random.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use guestcluster_api::conditions::{ConditionType, Reason};
use guestcluster_api::labels;
use guestcluster_planner::model::action::Blocker;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::SignedDuration;

use super::guest::{Machine, Member, Stage};
use super::{ReconcileFault, Step, TICK, World};
use crate::rng::Rng;

/// How long a machine keeps serving after its removal from the endpoint.
pub(super) const ENDPOINT_GRACE: SignedDuration = TICK;
/// The unhealthy timeout, which also exceeds the first remediation backoffs.
const UNHEALTHY_TIMEOUT: SignedDuration = SignedDuration::from_mins(5);
/// Longer than the bootstrap timeout.
const BOOT_TIMEOUT: SignedDuration = SignedDuration::from_mins(31);

/// An atomic state change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Transition {
    /// The operator reconciles.
    Reconcile(ReconcileFault),
    /// The operator takes an observation to act on later.
    Observe,
    /// KubeVirt stops this machine's VMI.
    StopVmi(String),
    /// KubeVirt starts a VMI for this machine.
    StartVmi(String),
    /// This machine's bootstrap advances by one stage.
    Boot(String),
    /// The grace period for load balancers passes.
    GracePeriod,
    /// The unhealthy timeout passes.
    UnhealthyTimeout,
    /// The bootstrap timeout passes.
    BootTimeout,
    /// A failed host recovers.
    HostRecovers(String),
    /// A user resets a hung machine.
    Reset(String),
    /// A host fails.
    HostFails(String),
    /// A machine hangs.
    Freeze(String),
    /// A machine loses its VMI.
    PowerCut(String),
    /// A user deletes a machine's VM.
    VmDeleted(String),
    /// A user makes a change.
    User(Step),
}

impl fmt::Display for Transition {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Reconcile(fault) => write!(out, "the operator reconciles{}", describe(*fault)),
            Self::Observe => out.write_str("the operator observes"),
            Self::StopVmi(machine) => write!(out, "KubeVirt stops {machine}"),
            Self::StartVmi(machine) => write!(out, "KubeVirt starts {machine}"),
            Self::Boot(machine) => write!(out, "bootstrap of {machine} advances"),
            Self::GracePeriod => out.write_str("two seconds pass"),
            Self::UnhealthyTimeout => out.write_str("five minutes pass"),
            Self::BootTimeout => out.write_str("half an hour passes"),
            Self::HostRecovers(host) => write!(out, "{host} recovers"),
            Self::Reset(machine) => write!(out, "a user resets {machine}"),
            Self::HostFails(host) => write!(out, "{host} fails"),
            Self::Freeze(machine) => write!(out, "{machine} hangs"),
            Self::PowerCut(machine) => write!(out, "{machine} loses its VMI"),
            Self::VmDeleted(machine) => write!(out, "a user deletes VM {machine}"),
            Self::User(step) => write!(out, "{step:?}"),
        }
    }
}

fn describe(fault: ReconcileFault) -> String {
    match fault {
        ReconcileFault::None => String::new(),
        ReconcileFault::Crash(at) => format!(" and crashes before action {at}"),
        ReconcileFault::Rejected(at) => format!("; action {at} is rejected"),
        ReconcileFault::LostResponse(at) => format!("; the response to action {at} is lost"),
        ReconcileFault::StaleCache => " with a stale cache".to_owned(),
        ReconcileFault::StaleProbes => " with stale probe results".to_owned(),
        ReconcileFault::StaleAll => " with a stale cache and probe results".to_owned(),
        ReconcileFault::StatusLost => " and crashes before writing status".to_owned(),
    }
}

impl Transition {
    /// Whether this is an unpredictable machine or host failure.
    pub const fn is_fault(&self) -> bool {
        matches!(
            self,
            Self::HostFails(_) | Self::Freeze(_) | Self::PowerCut(_) | Self::VmDeleted(_)
        )
    }
}

impl Machine {
    pub(super) fn has_not_joined(&self) -> bool {
        self.stage < Stage::Node
    }
}

impl World {
    /// Switches to single-step mode, which [`World::fingerprint`] requires.
    #[must_use]
    pub fn single_step(mut self) -> Self {
        self.rng = Rng::Disabled;
        self.log.clear();
        self.last_observed = None;
        self.note_workers(false);
        self.propagate();
        self
    }

    /// Returns to random delays.
    #[must_use]
    pub const fn seeded(mut self, seed: u64) -> Self {
        self.rng = Rng::Seeded(seed);
        self
    }

    pub(super) const fn is_single_step(&self) -> bool {
        matches!(self.rng, Rng::Disabled)
    }

    /// Enables or disables the event log.
    pub const fn set_logging(&mut self, enabled: bool) {
        self.logging = enabled;
    }

    /// Drops the conditions, which no plan reads and the next reconcile rewrites.
    pub(crate) fn clear_conditions(&mut self) {
        let status = self
            .cluster
            .as_mut()
            .and_then(|cluster| cluster.status.as_mut());
        if let Some(status) = status {
            status.conditions.clear();
        }
    }

    /// Returns the fault-free transitions in order of preference. Some may have no effect.
    pub(crate) fn transitions(&self) -> Vec<Transition> {
        let mut transitions = vec![Transition::Reconcile(ReconcileFault::None)];
        let vmis = || self.objects.vmis.keys();
        let stops = vmis().filter(|name| self.should_stop(name));
        transitions.extend(stops.cloned().map(Transition::StopVmi));
        let starts = self.objects.vms.keys().filter(|name| self.can_start(name));
        transitions.extend(starts.cloned().map(Transition::StartVmi));
        let boots = self
            .machines
            .iter()
            .filter(|(name, machine)| machine.stage < Stage::Done && self.powered(name));
        transitions.extend(boots.map(|(name, _)| Transition::Boot(name.clone())));
        transitions.extend(self.in_grace_period().then_some(Transition::GracePeriod));
        transitions.extend(
            self.hosts_down
                .iter()
                .cloned()
                .map(Transition::HostRecovers),
        );
        transitions
    }

    /// Returns the transitions that unblock a stuck state: bootstrap timeouts and manual resets.
    pub(crate) fn last_resorts(&self) -> Vec<Transition> {
        let waits = |name: &String| self.machines.get(name).is_some_and(Machine::has_not_joined);
        let boots = self.objects.vmis.keys().any(waits);
        let resets = self.frozen.iter().cloned().map(Transition::Reset);
        boots
            .then_some(Transition::BootTimeout)
            .into_iter()
            .chain(resets)
            .collect()
    }

    /// Returns the possible machine and host faults.
    pub fn faults(&self) -> Vec<Transition> {
        let running = |(name, _): &(&String, &Machine)| self.powered(name);
        let running = || self.machines.iter().filter(running).map(|(name, _)| name);
        let mut hosts: Vec<&String> = self
            .objects
            .vmis
            .values()
            .filter_map(|i| i.host.as_ref())
            .collect();
        hosts.sort_unstable();
        hosts.retain(|host| !self.hosts_down.contains(*host));
        let vms = self.objects.vms.iter().filter(|(_, vm)| !vm.meta.deleting);
        let faults = running().cloned().map(Transition::Freeze);
        let faults = faults.chain(running().cloned().map(Transition::PowerCut));
        let faults = faults.chain(hosts.into_iter().cloned().map(Transition::HostFails));
        faults
            .chain(vms.map(|(name, _)| Transition::VmDeleted(name.clone())))
            .collect()
    }

    /// Applies a transition and its immediate effects.
    pub fn transition(&mut self, step: &Transition) {
        self.record(format!("--- {step}"));
        if step.is_fault() {
            // Invariants cannot hold for a fault that the operator had no chance to observe.
            self.last_observed = None;
        }
        match step {
            Transition::Reconcile(fault) => drop(self.reconcile(*fault)),
            Transition::Observe => self.last_observed = Some(Arc::new(self.observe())),
            Transition::StopVmi(machine)
            | Transition::PowerCut(machine)
            | Transition::Reset(machine) => {
                self.power_off(machine);
            }
            Transition::StartVmi(machine) => self.start(machine),
            Transition::Boot(machine) => self.advance_boot(machine),
            Transition::GracePeriod => self.now += ENDPOINT_GRACE,
            Transition::UnhealthyTimeout => self.now += UNHEALTHY_TIMEOUT,
            Transition::BootTimeout => self.now += BOOT_TIMEOUT,
            Transition::HostRecovers(host) => self.revive(host),
            Transition::HostFails(host) => drop(self.hosts_down.insert(host.clone())),
            Transition::Freeze(machine) => drop(self.frozen.insert(machine.clone())),
            Transition::VmDeleted(machine) => self.delete_vm(machine),
            Transition::User(step) => self.step(*step),
        }
        self.propagate();
    }

    /// Applies immediate effects: disk provisioning, evictions, leader election and readiness.
    fn propagate(&mut self) {
        self.populate_disks();
        self.remove_vms();
        self.remove_disks();
        self.evict();
        self.elect();
        // Twice, because Node readiness depends on the API server's readiness.
        self.refresh();
        self.refresh();
        self.update_invariants();
    }

    fn can_start(&self, name: &str) -> bool {
        let vmi = self.objects.vmis.get(name);
        let waits = vmi.is_some_and(|i| i.host.is_none() && !i.meta.deleting);
        (waits && self.free_host(name).is_some()) || self.may_start(name)
    }

    /// Starts a VMI, which runs immediately if a host is feasible.
    fn start(&mut self, name: &str) {
        self.start_vmi(name);
        for _phase in ["Scheduling", "Scheduled", "Running"] {
            self.advance_vmi(name);
        }
        if self.is_at(name, Stage::Fresh) && self.powered(name) {
            self.boot(name);
        }
    }

    /// Advances bootstrap. The stage after Node registration cannot block, so it runs at once.
    fn advance_boot(&mut self, name: &str) {
        self.boot(name);
        if self.is_at(name, Stage::Node) {
            self.boot(name);
        }
    }

    fn is_at(&self, name: &str, stage: Stage) -> bool {
        self.machines.get(name).is_some_and(|m| m.stage == stage)
    }

    fn in_grace_period(&self) -> bool {
        let launchers = self.objects.vmis.values();
        let mut out = launchers.filter_map(|i| i.launcher.as_ref()?.out_since);
        out.any(|time| self.now.duration_since(time) < ENDPOINT_GRACE)
    }

    /// Whether a remediation is waiting for a timeout or backoff.
    pub(crate) fn awaits_remediation(&self) -> bool {
        let status = self.status();
        let control_plane = &status.control_plane;
        let recent = |time: &Time| self.now.duration_since(time.0) < UNHEALTHY_TIMEOUT;
        let paused = control_plane.last_repair.as_ref().is_some_and(recent);
        let mut since = control_plane
            .machines
            .iter()
            .filter_map(|m| m.unhealthy_since.as_ref());
        since.any(|time| paused || recent(time))
    }

    /// Whether etcd has lost quorum and the plan asks for manual intervention.
    pub(crate) fn needs_intervention(&self) -> bool {
        let (plan, _) = self.dry_run();
        let is_loss = |reason| matches!(reason, Reason::QuorumLost | Reason::Lost);
        let reports_loss =
            |blocker: &Blocker| is_loss(blocker.reason) && blocker.needs_intervention;
        !self.has_quorum() && plan.blockers.iter().any(reports_loss)
    }

    /// Whether an adopted etcd member is down, which it cannot recover from.
    pub(crate) fn has_lost_adopted(&self) -> bool {
        let is_adopted = |member: &&Member| {
            let node = self.guest.nodes.get(&member.machine);
            node.is_some_and(|node| node.labels.contains_key(labels::ADOPTED))
        };
        let mut adopted = self.guest.members.iter().filter(is_adopted);
        adopted.any(|member| !self.etcd_runs(member))
    }

    /// Returns how a terminal state differs from the desired state, if it does.
    pub(crate) fn convergence_error(&self) -> Option<String> {
        let mut world = self.clone();
        for _ in 0..2 {
            world.transition(&Transition::Reconcile(ReconcileFault::None));
        }
        if world
            .cluster
            .as_ref()
            .is_some_and(|cluster| cluster.spec.hibernated)
        {
            let is_off = world.is_true(ConditionType::Hibernated) && world.objects.vmis.is_empty();
            return (!(is_off && world.is_idle()))
                .then(|| format!("not hibernated: {:#?}", world.status().conditions));
        }
        if !(world.is_ready() && world.is_up_to_date()) {
            return Some(format!("not settled: {:#?}", world.status().conditions));
        }
        let (plan, _) = world.dry_run();
        if !world.is_idle() || plan.removals.is_none_or(|left| !left.is_empty()) {
            return Some(format!("not idle: {:?}", plan.actions));
        }
        world.membership_error()
    }

    /// Checks that VMs, machines, endpoints, etcd members and Nodes match each other and the spec.
    fn membership_error(&self) -> Option<String> {
        let desired = self.cluster.as_ref()?.spec.control_plane.replicas;
        let machines: BTreeSet<&String> = self.objects.machines().collect();
        let vms: BTreeSet<&String> = self.objects.vms.keys().collect();
        let served = vms
            .iter()
            .copied()
            .filter(|name| self.is_in_endpoint(name))
            .collect();
        let members = self
            .guest
            .members
            .iter()
            .filter(|m| !m.learner && m.started);
        let members = members.map(|member| &member.machine).collect();
        let schedulable = self
            .guest
            .nodes
            .iter()
            .filter(|(_, node)| !node.unschedulable);
        let nodes = schedulable.map(|(name, _)| name).collect();
        let all: [(&str, BTreeSet<&String>); 4] = [
            ("machines", machines),
            ("endpoints", served),
            ("members", members),
            ("Nodes", nodes),
        ];
        if i32::try_from(vms.len()) != Ok(desired) {
            return Some(format!("expected {desired} machines, found {vms:?}"));
        }
        let other = all.into_iter().find(|(_, names)| *names != vms);
        other.map(|(kind, names)| format!("VMs are {vms:?}, but {kind} are {names:?}"))
    }
}
