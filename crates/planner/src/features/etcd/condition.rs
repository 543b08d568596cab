//! The EtcdHealthy condition.

use guestcluster_api::conditions::Reason;
use guestcluster_api::labels::Role;

use crate::facts::etcd::{alarm, quota_warning};
use crate::facts::machines::{MachineView, Phase};
use crate::facts::verdict::{Facts, Verdict, blocked_by, no, pluralize, unknown, yes};
use crate::model::observed::{Etcd, Probe};

pub(crate) fn healthy(facts: &Facts<'_>) -> Verdict {
    if let Some(verdict) = blocked_by(facts, &[Reason::QuorumLost]) {
        return verdict;
    }
    let etcd = match &facts.observed.etcd {
        Probe::Known(etcd) => etcd,
        Probe::Unreachable(error) => {
            return unknown(
                Reason::GuestUnreachable,
                format!("etcd is unreachable: {error}"),
            );
        }
        Probe::NotProbed if facts.desired.identity.deleting => {
            let message = "etcd is not probed during deletion";
            return unknown(Reason::DeletingObjects, message);
        }
        Probe::NotProbed if facts.status.initialised => {
            let message = "Cannot probe etcd: no control-plane machine is running";
            return unknown(Reason::GuestUnreachable, message);
        }
        Probe::NotProbed => {
            let message = "etcd has not been probed yet";
            return unknown(Reason::Pending, message);
        }
    };
    if let Some(alarm) = alarm(etcd) {
        return no(alarm.reason, alarm.message);
    }
    let joining = facts.machines.values().find(|m| is_joining(m));
    let joining_id = joining.and_then(|m| Some(m.member?.id));
    let unhealthy: Vec<String> = unhealthy_members(etcd, joining_id)
        .chain(missing_members(facts))
        .collect();
    match (etcd.leader, unhealthy.is_empty()) {
        (None, _) => no(Reason::EtcdUnhealthy, "etcd has no leader"),
        (Some(_), true) => match (quota_warning(etcd), joining) {
            (Some(warning), _) => yes(Reason::EtcdNearlyFull, warning),
            (None, Some(machine)) => {
                let others = pluralize(etcd.members.len() - 1, "member");
                let message = format!("{others} healthy; {} is joining", machine.name);
                yes(Reason::Provisioning, message)
            }
            (None, None) => yes(
                Reason::Settled,
                format!("{} healthy", pluralize(etcd.members.len(), "member")),
            ),
        },
        (Some(_), false) => no(Reason::EtcdUnhealthy, unhealthy.join(", ")),
    }
}

/// A new member is a learner at first, and does not answer for some seconds. If that lasts, kubeadm
/// fails, and with it the machine.
fn is_joining(machine: &MachineView<'_>) -> bool {
    machine.member.is_some_and(|m| m.learner || !m.healthy)
        && machine.phase() == Phase::Booting
        && !machine.host_is_dead
        && machine.pause().is_none()
}

fn unhealthy_members(etcd: &Etcd, joining: Option<u64>) -> impl Iterator<Item = String> {
    let others = etcd.members.iter().filter(move |m| Some(m.id) != joining);
    let unhealthy = others.filter(|m| !m.healthy || m.learner);
    unhealthy.map(|member| {
        let name = if member.name.is_empty() {
            "a new member"
        } else {
            &member.name
        };
        let state = if member.learner {
            "is a learner"
        } else {
            "is unreachable"
        };
        format!("{name} ({:x}) {state}", member.id)
    })
}

/// Describes the control-plane machines that are missing from etcd.
fn missing_members<'a>(facts: &Facts<'a>) -> impl Iterator<Item = String> + 'a {
    let lost = |m: &&MachineView<'_>| {
        let is_expected = m.joined_before() && m.removal_reason().is_none();
        m.role == Role::ControlPlane && is_expected && m.member.is_none()
    };
    let lost = facts.machines.values().filter(lost);
    lost.map(|machine| format!("{} is not an etcd member", machine.name))
}
