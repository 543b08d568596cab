//! A machine must leave its host: KubeVirt was asked to evict it and asks us to see to it, or a
//! HostMaintenance empties the host.
//!
//! One machine of a Cluster goes at a time, once it has joined. A worker is drained like any other Node
//! and starts elsewhere; so does a member of etcd that keeps its address, while a quorum stays. A
//! control-plane machine whose address would change must not: its member would come back under an
//! address that nobody knows. Nor must a machine that would start there from an empty disk. Such a one is
//! reported as lost, one at a time, and replaced by its own controller, which drains it, and minds the
//! quorum. The only member of etcd is neither: its guest would begin anew, without all that it held.

mod turn;

use guestcluster_foreign::capk::KubevirtMachineStatus;
use guestcluster_foreign::kubevirt::VirtualMachineInstance;
use guestcluster_planner::maintenance::Word;
use guestcluster_planner::observed::{GuestNode, GuestPod, Probe};
use k8s_openapi::jiff::{SignedDuration, Timestamp};

use super::action::{Action, Plan, Target};
use super::condition::{Severity, Verdict, find};
use super::machine::is_held_off;
use super::readiness::{fails_only_our_probe, is_on, is_ready, was_ready};
use super::room::{self, Room};
use super::seen::{Infra, Machine, Seen};
use super::{address, disk, quorum, secret, trouble};

/// How soon Pods that are leaving are looked at again.
const LOOK: SignedDuration = SignedDuration::from_secs(2);
/// The same of what others must do first.
const LOOK_AT_OTHERS: SignedDuration = SignedDuration::from_secs(10);
/// The longest that a machine may take until it has joined: Cluster API's own default for a MachineHealthCheck's
/// `nodeStartupTimeoutSeconds`.
const JOINS: SignedDuration = SignedDuration::from_mins(10);
/// Run strategies by which KubeVirt starts no instance in the place of one that was deleted.
const NOT_STARTED_AGAIN: [&str; 3] = ["RerunOnFailure", "Manual", "Halted"];
/// What is awaited of a machine whose instance was deleted.
const SHUTS_DOWN: &str = "it shuts down";

/// How far a machine is that is to leave its host.
pub(super) enum Leaving {
    /// Others go first.
    Waits(String),
    /// It goes, and this is awaited.
    Goes(String),
    /// Nothing moves it before a person does something about this.
    Stays(String),
    /// It cannot come back elsewhere and is to be replaced.
    Ends(String),
    /// It is back, or stays after all, and its Node is to take Pods again.
    Returns,
}

/// Type of the condition that tells how far a machine is that is to leave its host.
pub(super) const HOST_LEFT: &str = "HostLeft";
/// Its reasons, one for each variant of [`Leaving`].
const WAITS: &str = "WaitingForOthers";
const GOES: &str = "Leaving";
const STAYS: &str = "Staying";
const ENDS: &str = "ToBeReplaced";
const RETURNS: &str = "Returning";

impl Leaving {
    /// As its status tells it.
    pub(super) fn verdict(&self) -> Verdict {
        let (reason, severity, message) = match self {
            Self::Waits(message) => (WAITS, Severity::Info, message),
            Self::Goes(message) => (GOES, Severity::Info, message),
            Self::Stays(message) => (STAYS, Severity::Warning, message),
            Self::Ends(message) => (ENDS, Severity::Warning, message),
            Self::Returns => {
                let message = "its Node is to take Pods again";
                return Verdict::fails(RETURNS, Severity::Info, message);
            }
        };
        Verdict::fails(reason, severity, message.as_str())
    }
}

/// The same for whoever empties its host, out of the status.
pub fn word(status: &KubevirtMachineStatus) -> Word {
    let Some(told) = find(&status.conditions, HOST_LEFT) else {
        // One that is beyond help does not even try.
        let failure = status.failure_message.clone();
        return failure.map_or(Word::Nothing, Word::Stays);
    };
    let text = |key: &str| told[key].as_str().unwrap_or_default();
    let message = text("message").to_owned();
    match text("reason") {
        GOES | ENDS => Word::Waits(message),
        STAYS => Word::Stays(message),
        WAITS => Word::Queued(message),
        _ => Word::Nothing,
    }
}

/// Plans for a running machine that is to leave its host, or has come back from that. Answers how far
/// it is, if it is to leave.
pub(super) fn plan(
    seen: &Seen,
    (machine, instance, node): (&Machine, &VirtualMachineInstance, Option<&GuestNode>),
    now: Timestamp,
    plan: &mut Plan,
) -> Option<Leaving> {
    if instance.metadata.deletion_timestamp.is_some() {
        // Pods that its Node took now would end with it.
        return is_told(machine).then(|| Leaving::Goes(SHUTS_DOWN.to_owned()));
    }
    if !must_leave(seen, machine) {
        return bring_back(seen, (machine, node), plan);
    }
    if moves_alive(machine, instance) {
        return Some(Leaving::Stays(
            "KubeVirt moves it while it runs, which `kubectl drain` of its host asks for"
                .to_owned(),
        ));
    }
    if !has_joined(seen, machine, now) {
        return Some(first_boot(instance, now, plan));
    }
    if let Some(held) = without_others(seen, machine, now, plan) {
        return Some(held);
    }
    if let Some(held) = without_room(seen, (machine, node), now, plan) {
        return Some(held);
    }
    if let Err(why) = turn::has_come(seen, machine, now) {
        plan.look_again_at(now + LOOK_AT_OTHERS);
        return Some(Leaving::Waits(why));
    }
    if let Some(why) = never_returns(machine) {
        let host = host(instance).unwrap_or("that is drained");
        return Some(Leaving::Ends(format!(
            "it must leave host {host}, and would {why}: it is to be replaced"
        )));
    }
    // What is not told is forgotten if it is called off while nobody looks.
    if !is_told(machine) {
        return Some(Leaving::Goes("its Node is to be drained".to_owned()));
    }
    if let Some(awaited) = drain(seen, (machine, node), now, plan) {
        return Some(Leaving::Goes(awaited));
    }
    if !is_held_off(machine.refused.as_ref(), now, plan) {
        plan.actions
            .push(Action::DeleteInstance(Target::of(instance)));
    }
    Some(refusal(machine).unwrap_or_else(|| Leaving::Goes(SHUTS_DOWN.to_owned())))
}

/// What was last said against its shutdown.
fn refusal(machine: &Machine) -> Option<Leaving> {
    let refused = machine.refused.as_ref()?;
    let why = format!("its instance cannot be deleted: {}", refused.why);
    Some(Leaving::Stays(why))
}

/// What becomes of a machine beside which no other member of etcd is known to serve.
fn without_others(
    seen: &Seen,
    machine: &Machine,
    now: Timestamp,
    plan: &mut Plan,
) -> Option<Leaving> {
    let is_only_member = match quorum::is_only_member(seen, machine) {
        Ok(is_only_member) => is_only_member,
        Err(why) => {
            plan.look_again_at(now + LOOK_AT_OTHERS);
            return Some(Leaving::Waits(why));
        }
    };
    let why = never_returns(machine).filter(|_| is_only_member)?;
    Some(Leaving::Stays(format!(
        "it would {why}, and no other member of etcd is known to have what its guest holds: do not delete \
         its Machine, but roll its KubeadmControlPlane out with maxSurge 1 (`spec.rollout.after`) or scale it \
         to 3, and it can leave"
    )))
}

/// What becomes of a machine that no other host is known to take.
fn without_room(
    seen: &Seen,
    (machine, node): (&Machine, Option<&GuestNode>),
    now: Timestamp,
    plan: &mut Plan,
) -> Option<Leaving> {
    match room::elsewhere(seen, machine) {
        Room::Enough => None,
        Room::NotKnown => {
            plan.look_again_at(now + LOOK);
            let why = "it is not known yet whether another host takes it";
            Some(Leaving::Waits(why.to_owned()))
        }
        Room::None(why) => {
            plan.look_again_at(now + LOOK_AT_OTHERS);
            uncordon(seen, (machine, node), plan);
            Some(Leaving::Stays(format!(
                "no other host takes it: {why}; uncordon or add a host, or write capacityPolicy: Ignore"
            )))
        }
    }
}

/// Whether a machine is past its first boot. Its provider id alone does not say so: without a bootstrap
/// check it is there at once, and a Node registers while kubeadm still works.
///
/// One whose Node nobody has ever seen has not joined, or has under a name that nobody knows, with Pods that
/// nobody would evict. A Node that was there and is gone took its Pods with it.
fn has_joined(seen: &Seen, machine: &Machine, now: Timestamp) -> bool {
    let joined = secret::recorded_join(machine).map(|join| join.vmi);
    let boots = machine.instance.as_ref().is_some_and(|instance| {
        let own = instance.metadata.uid.as_deref();
        let is_first = joined.is_none_or(|joined| Some(joined) == own);
        is_first && is_young(instance, now)
    });
    let node = seen.node(machine);
    let was_seen = node.is_some() || joined.is_some() || machine.node_ref().is_some();
    let is_up = node.is_some_and(|node| node.ready);
    let is_known = was_seen || seen.guest.known().is_none();
    machine.object.spec.provider_id.is_some() && is_known && (is_up || !boots)
}

/// Whether an instance may still take its time to join.
fn is_young(instance: &VirtualMachineInstance, now: Timestamp) -> bool {
    let begun = instance.metadata.creation_timestamp.as_ref();
    begun.is_none_or(|begun| now.duration_since(begun.0) < JOINS)
}

/// A machine that is stopped before it has joined never will: cloud-init runs its first-boot document
/// once.
fn first_boot(instance: &VirtualMachineInstance, now: Timestamp, plan: &mut Plan) -> Leaving {
    plan.look_again_at(now + LOOK_AT_OTHERS);
    if is_young(instance, now) {
        return Leaving::Waits("it is still to join its guest".to_owned());
    }
    Leaving::Stays(format!(
        "it has not joined its guest within {} minutes, and would not do so after another start: delete \
         its Machine, or let a MachineHealthCheck do so",
        JOINS.as_mins()
    ))
}

/// Undoes the drain of a machine that is back, or stays after all. It is told of until that is done.
fn bring_back(
    seen: &Seen,
    (machine, node): (&Machine, Option<&GuestNode>),
    plan: &mut Plan,
) -> Option<Leaving> {
    let Some(node) = node else {
        let is_unknown = matches!(seen.guest, Probe::Unreachable(_));
        return (is_unknown && is_told(machine)).then_some(Leaving::Returns);
    };
    uncordon(seen, (machine, Some(node)), plan).then_some(Leaving::Returns)
}

/// Has the Node of a machine take Pods again, if we keep them off it.
fn uncordon(seen: &Seen, (machine, node): (&Machine, Option<&GuestNode>), plan: &mut Plan) -> bool {
    let drained = node.filter(|node| node.drained_since.is_some());
    plan.actions.extend(drained.map(|node| Action::SetDrain {
        node: seen.node_name(machine).to_owned(),
        uid: node.uid.clone(),
        since: None,
    }));
    drained.is_some()
}

/// Whether its status says that it is to leave its host.
pub(super) fn is_told(machine: &Machine) -> bool {
    let status = machine.object.status.as_ref();
    status.is_some_and(|status| find(&status.conditions, HOST_LEFT).is_some())
}

/// Whether somebody wants the machine off its host and it has not gone yet.
pub(super) fn must_leave(seen: &Seen, machine: &Machine) -> bool {
    let Some(instance) = &machine.instance else {
        return false;
    };
    let is_emptied = machine.place == Infra::Here
        && host(instance).is_some_and(|host| seen.emptied.contains_key(host));
    let stays = instance.metadata.deletion_timestamp.is_none();
    stays && (is_evicted(machine, instance) || is_emptied)
}

/// Whether KubeVirt was asked to evict it, and leaves that to us.
pub(super) fn is_evicted(machine: &Machine, instance: &VirtualMachineInstance) -> bool {
    let marked = instance.status.as_ref();
    let marked = marked.and_then(|status| status.evacuation_node_name.as_deref());
    // KubeVirt's mark stays when the machine has moved.
    marked.is_some() && marked == host(instance) && strategy(machine) == Some("External")
}

/// The host that an instance is on.
pub(super) fn host(instance: &VirtualMachineInstance) -> Option<&str> {
    instance.status.as_ref()?.node_name.as_deref()
}

/// Only the VMI shows KubeVirt's cluster-wide default.
fn strategy(machine: &Machine) -> Option<&str> {
    let effective = machine.instance.as_ref()?.spec.eviction_strategy.as_deref();
    let spec = &machine.object.spec.virtual_machine_template.spec;
    effective.or_else(|| spec.pointer("/template/spec/evictionStrategy")?.as_str())
}

/// Its user has left evictions to KubeVirt, which can move it without a shutdown.
fn moves_alive(machine: &Machine, instance: &VirtualMachineInstance) -> bool {
    let is_left = strategy(machine).is_some_and(|strategy| strategy.starts_with("LiveMigrate"));
    is_left && trouble::migratable(instance).fault.is_none()
}

/// Whether a machine runs and is said to be ready. One that failed serves none the less until it is replaced.
fn serves(seen: &Seen, machine: &Machine) -> bool {
    let stays = |instance: &&VirtualMachineInstance| instance.metadata.deletion_timestamp.is_none();
    let instance = machine.instance.as_ref().filter(stays);
    let runs = |vmi| {
        let uses_other_port =
            fails_only_our_probe(machine, vmi) && quorum::is_listed(seen, machine);
        is_on(machine, vmi) && (is_ready(vmi) || uses_other_port)
    };
    (was_ready(machine) || has_failed(machine)) && instance.is_some_and(runs)
}

/// Whether it was said to be beyond help.
pub(super) fn has_failed(machine: &Machine) -> bool {
    let status = machine.object.status.as_ref();
    status.is_some_and(|status| status.failure_message.is_some())
}

/// What would become of a machine, if stopped, that its guest would not take for the same one.
fn never_returns(machine: &Machine) -> Option<&'static str> {
    if disk::is_new_at_each_start(machine) {
        return Some("come back with an empty disk and a token that is spent");
    }
    let vm = machine.vm.as_ref();
    let strategy = vm.and_then(|vm| vm.spec.run_strategy.as_deref());
    if strategy.is_some_and(|strategy| NOT_STARTED_AGAIN.contains(&strategy)) {
        return Some("not be started again by its runStrategy, which is to be Always");
    }
    address::is_new_at_each_start(machine)
        .then_some("come back under another address, which etcd does not allow")
}

/// Whether a guest may be lost with a machine: KubeadmControlPlane begins a new etcd in the place of the last
/// member.
fn may_end_guest(seen: &Seen, machine: &Machine) -> bool {
    never_returns(machine).is_some() && quorum::is_only_member(seen, machine) != Ok(false)
}

/// Takes what is the tenant's off the machine. Answers what is awaited; nothing once the machine is
/// empty. What the guest does not say is not taken for nothing.
fn drain(
    seen: &Seen,
    (machine, node): (&Machine, Option<&GuestNode>),
    now: Timestamp,
    plan: &mut Plan,
) -> Option<String> {
    let Probe::Known(guest) = &seen.guest else {
        plan.look_again_at(now + LOOK);
        return Some("the guest does not answer".to_owned());
    };
    // A kubelet that is silent or gone ends no Pod, and the guest moves them by itself.
    let node = node.filter(|node| node.ready)?;
    let name = seen.node_name(machine);
    let Some(since) = node.drained_since.filter(|_| node.unschedulable) else {
        plan.actions.push(Action::SetDrain {
            node: name.to_owned(),
            uid: node.uid.clone(),
            since: Some(now),
        });
        return Some("its Node is cordoned".to_owned());
    };
    plan.look_again_at(now + LOOK);
    let Some(pods) = guest.pods.get(name) else {
        return Some("its Pods are not known yet".to_owned());
    };
    let limit = machine
        .owner
        .as_ref()
        .and_then(|o| o.spec.deletion.node_drain_timeout_seconds);
    let limit = limit
        .filter(|seconds| *seconds > 0)
        .map(|s| SignedDuration::from_secs(s.into()));
    if pods.is_empty() || limit.is_some_and(|limit| now.duration_since(since) >= limit) {
        return None;
    }
    let due = |pod: &&GuestPod| !pod.deleting && pod.due;
    let due: Vec<_> = pods.iter().filter(due).cloned().collect();
    if !due.is_empty() {
        plan.actions.push(Action::Evict {
            node: name.to_owned(),
            pods: due,
        });
    }
    let held = GuestPod::held_up(pods).map(|held| format!("its drain is held up: {held}"));
    Some(held.unwrap_or_else(|| "Pods of its Node are being evicted".to_owned()))
}
