//! Defragments etcd members one at a time, and recovers from alarms.

use guestcluster_api::labels::Role;
use k8s_openapi::jiff::{SignedDuration, Timestamp};

use crate::facts::Context;
use crate::facts::etcd::{FULL_PERCENT, NEARLY_FULL_PERCENT, alarm};
use crate::facts::machines::{MachineView, Phase};
use crate::facts::rotation::{Retirement, retirement};
use crate::lifecycle::{Flow, PlanBuilder};
use crate::model::action::{Action, EtcdOperation};
use crate::model::observed::{AlarmKind, Etcd, EtcdAlarm, EtcdDatabase, EtcdMember};

/// Less free space is not worth pausing a member for, unless it is near its quota.
const MIN_FREE_BYTES: u64 = 100 << 20;
/// Minimum time between routine defragmentations of a member.
const MEMBER_INTERVAL: SignedDuration = SignedDuration::from_hours(1);
/// The same, for a nearly full member soon after a recovery.
const FOLLOW_UP_INTERVAL: SignedDuration = SignedDuration::from_mins(1);
/// Time for a member to catch up before the next one pauses.
const CATCH_UP: SignedDuration = SignedDuration::from_secs(30);
/// Recovery attempts rewrite the database, so larger ones wait longer: 256 s for 2Gi.
const RECOVERY_BYTES_PER_SECOND: u64 = 8 << 20;
const MIN_RECOVERY_SECONDS: u64 = 10;
/// Recovery is retried this many times less often while nothing is deleted.
const IDLE_RECOVERY_FACTOR: u64 = 10;

pub(crate) fn step(context: &Context<'_>, plan: &mut PlanBuilder) -> Flow {
    let Some(etcd) = context.observed.etcd.known() else {
        return Flow::Next;
    };
    if let Some(blocker) = alarm(etcd) {
        plan.block_once(blocker);
        plan.requeue_at(context.in_seconds(5), "etcd alarm");
    }
    if context.observed.etcd_maintenance.running {
        plan.requeue_at(context.in_seconds(1), "etcd maintenance");
        return Flow::Next;
    }
    if etcd.leader.is_none() || plan.has_disruption() {
        return Flow::Next;
    }
    let action = match etcd.alarms.iter().find(|alarm| is_resolved(etcd, **alarm)) {
        Some(alarm) => Some(Action::MaintainEtcd(EtcdOperation::Disarm(*alarm))),
        None if etcd.has_alarm(AlarmKind::Corrupt) => None,
        None if etcd.has_alarm(AlarmKind::NoSpace) => reclaim_space(context, etcd),
        None if is_stable(context, plan, etcd) => {
            purge(context, plan, etcd).or_else(|| defragment_next(context, etcd))
        }
        None => None,
    };
    if let Some(action) = action {
        plan.push(action);
    }
    Flow::Next
}

fn is_resolved(etcd: &Etcd, alarm: EtcdAlarm) -> bool {
    match alarm.kind {
        // A member that is down raises the alarm again if it returns full.
        AlarmKind::NoSpace => {
            let has_space = |m: &EtcdMember| m.database.is_some_and(|d| !d.exceeds(FULL_PERCENT));
            etcd.members
                .iter()
                .filter(|m| m.healthy && !m.learner)
                .all(has_space)
        }
        AlarmKind::Corrupt => {
            alarm.member != 0 && etcd.members.iter().all(|m| m.id != alarm.member)
        }
    }
}

/// Compacts, then defragments each full member. kube-apiserver cannot compact a full etcd, because
/// it writes a key first.
///
/// Does not wait for members that are down: they cannot be replaced until the alarm clears.
fn reclaim_space(context: &Context<'_>, etcd: &Etcd) -> Option<Action> {
    let history = &context.observed.etcd_maintenance;
    let compact = Action::MaintainEtcd(EtcdOperation::Compact(etcd.revision));
    let Some((compacted, revision)) = history.compacted else {
        return Some(compact);
    };
    let is_due = |member: &EtcdMember| {
        let last = history.defragmented.get(&member.name);
        member.database.is_some_and(|d| d.exceeds(FULL_PERCENT))
            && last.is_none_or(|at| *at < compacted)
    };
    if let Some(member) = next_member(context, etcd, is_due) {
        return Some(defragment(member));
    }
    let size = etcd.databases().map(|database| database.size).max()?;
    let mut seconds = (size / RECOVERY_BYTES_PER_SECOND).max(MIN_RECOVERY_SECONDS);
    if revision == etcd.revision {
        seconds *= IDLE_RECOVERY_FACTOR;
    }
    let last = history
        .defragmented
        .values()
        .copied()
        .fold(compacted, Ord::max);
    let elapsed = u64::try_from(context.now.duration_since(last).as_secs()).ok()?;
    (elapsed >= seconds).then_some(compact)
}

/// Returns whether all members are healthy voters and none is about to stop or move.
fn is_stable(context: &Context<'_>, plan: &PlanBuilder, etcd: &Etcd) -> bool {
    let is_serving = |machine: &MachineView<'_>| {
        let launcher = machine.live_vmi().and_then(|vmi| vmi.launcher.as_ref());
        machine.phase() == Phase::Ready
            && launcher.is_some_and(|pod| pod.serving)
            && !context.is_migrating(machine)
    };
    let withdraws = |action: &Action| {
        matches!(
            action,
            Action::SetServing { .. } | Action::MoveLeader { .. }
        )
    };
    let machines = context.machines.values();
    machines
        .filter(|m| m.role == Role::ControlPlane)
        .all(is_serving)
        && etcd.members.iter().all(|m| m.healthy && !m.learner)
        && !plan.inner.actions.iter().any(withdraws)
        // Defragmentation would block the member until the snapshot ends.
&& !context.observed.backups.as_ref().is_some_and(|state| state.running)
}

fn defragment_next(context: &Context<'_>, etcd: &Etcd) -> Option<Action> {
    let history = &context.observed.etcd_maintenance.defragmented;
    if history
        .values()
        .any(|at| context.now.duration_since(*at) < CATCH_UP)
    {
        return None;
    }
    let is_redundant = etcd.members.len() >= 3;
    let member = next_member(context, etcd, |member| {
        let last = history.get(&member.name);
        member.database.is_some_and(|database| {
            let interval = member_interval(context, &member.name, database);
            is_fragmented(database, is_redundant)
                && last.is_none_or(|at| context.now.duration_since(*at) >= interval)
        })
    })?;
    Some(defragment_follower(etcd, member))
}

fn defragment_follower(etcd: &Etcd, member: &EtcdMember) -> Action {
    match etcd.members.iter().find(|other| other.id != member.id) {
        Some(other) if etcd.leader == Some(member.id) => Action::MoveLeader {
            from: member.name.clone(),
            to: other.id,
        },
        _ => defragment(member),
    }
}

/// Discards what the Secrets were before their rewrite, so that no later backup has it.
fn purge(context: &Context<'_>, plan: &mut PlanBuilder, etcd: &Etcd) -> Option<Action> {
    let history = &context.observed.etcd_maintenance;
    let may_retry = |last: Timestamp| context.now.duration_since(last) >= FOLLOW_UP_INTERVAL;
    let action = match retirement(context)? {
        Retirement::Compact(revision) => (history.compacted)
            .is_none_or(|(at, done)| done > 0 || may_retry(at))
            .then_some(Action::MaintainEtcd(EtcdOperation::Compact(revision))),
        Retirement::Defragment => next_member(context, etcd, |member| {
            let failed = history
                .defragmented
                .get(&member.name)
                .filter(|_| history.failed.contains(&member.name));
            !history.is_defragmented(&member.name) && failed.is_none_or(|at| may_retry(*at))
        })
        .map(|member| defragment_follower(etcd, member)),
        _ => return None,
    };
    plan.requeue_at(context.in_seconds(1), "etcd maintenance");
    action
}

/// A recovery ends as soon as writes fit, often while the user is still deleting objects. Its
/// defragmentation must not hold back the one that reclaims the rest.
fn member_interval(context: &Context<'_>, member: &str, database: EtcdDatabase) -> SignedDuration {
    let recovery = context.observed.etcd_maintenance.compacted;
    let is_recent =
        recovery.is_some_and(|(at, _)| context.now.duration_since(at) < MEMBER_INTERVAL);
    // Each attempt pauses the member, even if it fails.
    let has_failed = context.observed.etcd_maintenance.failed.contains(member);
    if is_recent && !has_failed && database.exceeds(NEARLY_FULL_PERCENT) {
        FOLLOW_UP_INTERVAL
    } else {
        MEMBER_INTERVAL
    }
}

/// Without redundancy the whole API pauses, which only a nearly full database justifies.
fn is_fragmented(database: EtcdDatabase, is_redundant: bool) -> bool {
    let free = database.size.saturating_sub(database.in_use);
    (is_redundant && free >= MIN_FREE_BYTES.max(database.in_use))
        || (database.exceeds(NEARLY_FULL_PERCENT) && free >= database.size / 10)
}

/// Picks a healthy, managed member. The leader comes last.
fn next_member<'a>(
    context: &Context<'_>,
    etcd: &'a Etcd,
    is_due: impl Fn(&EtcdMember) -> bool,
) -> Option<&'a EtcdMember> {
    let eligible = etcd.members.iter().filter(|member| {
        let machine = context.machines.get(&member.name);
        member.healthy
            && !member.learner
            && machine.is_some_and(|m| !m.is_unmanaged())
            && is_due(member)
    });
    eligible.min_by_key(|member| etcd.leader == Some(member.id))
}

fn defragment(member: &EtcdMember) -> Action {
    Action::MaintainEtcd(EtcdOperation::Defragment(member.name.clone()))
}
