//! The ControlPlaneAvailable and WorkersAvailable conditions.

use guestcluster_api::conditions::Reason;
use guestcluster_api::labels::Role;
use guestcluster_api::spec::Topology;
use guestcluster_api::status::PoolStatus;

use super::creation_blocker;
use crate::facts::machines::{MachineView, Phase};
use crate::facts::verdict::{Facts, Verdict, blocked_by, no, unknown, yes};
use crate::model::observed::Probe;

pub(super) fn control_plane(facts: &Facts<'_>) -> Verdict {
    if !facts.status.initialised {
        return blocked_by(facts, &[Reason::BootstrapFailed])
            .or_else(|| creation_blocker(facts))
            .unwrap_or_else(|| no(Reason::NotInitialised, first_machine(facts)));
    }
    let ready = facts.status.control_plane.ready;
    let desired = facts.desired.control_plane_size();
    let message = format!("{ready} of {desired} control-plane machines are ready");
    match &facts.observed.guest {
        Probe::Unreachable(error) => no(
            Reason::GuestUnreachable,
            format!("The guest API is unreachable: {error}"),
        ),
        Probe::Known(_) | Probe::NotProbed if u32::try_from(ready).is_ok_and(|r| r >= desired) => {
            yes(
                Reason::Available,
                message + &node_pressure(facts, &[Role::ControlPlane]),
            )
        }
        Probe::Known(_) => {
            let (reason, detail) = not_ready(facts, &[Role::ControlPlane]);
            yes(reason, format!("{message}{detail}"))
        }
        Probe::NotProbed => unknown(Reason::Pending, message),
    }
}

fn first_machine(facts: &Facts<'_>) -> String {
    let first = facts
        .machines
        .values()
        .find(|m| m.role == Role::ControlPlane && m.vm.is_some() && !m.is_waiting());
    match first {
        None => super::missing(facts, "The first control-plane VM"),
        Some(machine) => machine.state(),
    }
}

pub(super) fn workers(facts: &Facts<'_>) -> Verdict {
    // Surplus machines of one pool do not make up for another.
    let wanted = |pool: &PoolStatus| {
        let replicas = facts.desired.pool(&pool.name)?.replicas;
        Some(pool.ready.min(i32::try_from(replicas).ok()?))
    };
    let mut ready: i32 = facts.status.workers.iter().filter_map(wanted).sum();
    let mut desired = facts.desired.worker_count();
    let roles: &[Role] = match facts.desired.topology {
        Topology::Dedicated => &[Role::Worker],
        // Control-plane machines double as workers.
        Topology::Converged => {
            let size = facts.desired.control_plane_size();
            ready += facts.status.control_plane.ready.min(size.cast_signed());
            desired += size;
            &[Role::ControlPlane, Role::Worker]
        }
    };
    let message = format!("{ready} of {desired} workers are ready");
    if u32::try_from(ready).is_ok_and(|ready| ready >= desired) {
        // Machines keep their last phase while their Nodes cannot be read.
        if desired > 0 && matches!(facts.observed.guest, Probe::Unreachable(_)) {
            let message = "Cannot read the Nodes: see the ControlPlaneAvailable condition";
            return unknown(Reason::GuestUnreachable, message);
        }
        return yes(Reason::Available, message + &node_pressure(facts, roles));
    }
    let (reason, detail) = not_ready(facts, roles);
    let pending = reason == Reason::Degraded && !facts.status.initialised;
    let reason = if pending {
        Reason::Provisioning
    } else {
        reason
    };
    no(reason, format!("{message}{detail}"))
}

/// Describes the machines of these roles that are not ready.
fn not_ready(facts: &Facts<'_>, roles: &[Role]) -> (Reason, String) {
    let unready = || {
        let of_role = facts.machines.values().filter(|m| roles.contains(&m.role));
        of_role.filter(|m| m.phase() != Phase::Ready)
    };
    let reason = if unready().any(|m| m.phase() == Phase::Failed) {
        Reason::BootstrapFailed
    } else {
        Reason::Degraded
    };
    let blocker = creation_blocker(facts).map(|(_, _, message)| message);
    let details: Vec<String> = blocker
        .into_iter()
        .chain(unready().map(MachineView::state))
        .collect();
    let detail = if details.is_empty() {
        String::new()
    } else {
        format!("; {}", details.join(", "))
    };
    (reason, detail)
}

/// Describes the Nodes that reject new Pods because of [node
/// pressure](https://kubernetes.io/docs/concepts/scheduling-eviction/node-pressure-eviction/).
fn node_pressure(facts: &Facts<'_>, roles: &[Role]) -> String {
    let of_role = facts.machines.values().filter(|m| roles.contains(&m.role));
    let pressured = of_role.filter_map(|machine| {
        let taints = machine.node?.taints.iter();
        let resources = taints.filter_map(|taint| match taint.as_str() {
            "node.kubernetes.io/disk-pressure" => Some("disk"),
            "node.kubernetes.io/memory-pressure" => Some("memory"),
            "node.kubernetes.io/pid-pressure" => Some("PID"),
            _ => None,
        });
        let resources: Vec<&str> = resources.collect();
        (!resources.is_empty())
            .then(|| format!("{} has {} pressure", machine.name, resources.join(" and ")))
    });
    let pressured: Vec<String> = pressured.collect();
    if pressured.is_empty() {
        return String::new();
    }
    format!("; not accepting new Pods: {}", pressured.join(", "))
}
