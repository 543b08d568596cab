//! Determines what prevents a new machine from being created or from joining.

use guestcluster_api::conditions::Reason;
use guestcluster_api::labels::Role;
use guestcluster_api::names;

use super::machines::MachineView;
use super::networks::{allocation, checks};
use super::{Context, backup, etcd, priority, rotation, spread};
use crate::model::action::{Blocker, CaKind};
use crate::model::desired::Pool;

/// The node controller's taint on a Node whose kubelet has stopped reporting.
const UNREACHABLE: &str = "node.kubernetes.io/unreachable";

/// Returns why a new machine could not join. Checked before a machine is removed ahead of its
/// replacement.
pub(crate) fn replacement(context: &Context<'_>, pool: &str) -> Option<String> {
    let observed = context.observed;
    for ca in CaKind::required(context.desired) {
        let name = ca.secret(&context.desired.identity.name);
        if !observed.secrets.contains_key(&name) {
            return Some(format!("Secret {name} is missing"));
        }
        if observed.damaged_secrets.contains_key(&name) {
            return Some(format!("Secret {name} is invalid"));
        }
    }
    if context.endpoint.is_none() {
        return Some("the endpoint has no address".to_owned());
    }
    // Without workers, only the operator's route may be broken, but a wrong guess costs a member.
    if observed.is_endpoint_down() {
        return Some("the endpoint is unreachable".to_owned());
    }
    if let Some(cause) = silent_vip(context).or_else(|| hindered_join(context, pool)) {
        return Some(cause);
    }
    // A replacement would be rejected too, unless this machine is new and waits for quota that a
    // removal would free.
    let is_rejected = |m: &&MachineView<'_>| {
        m.pod_rejection().is_some() && m.joined_before() && !context.is_outdated(m)
    };
    if let Some(machine) = context.active_machines(pool).into_iter().find(is_rejected) {
        return Some(machine.state());
    }
    let blocker = context
        .creation_blockers
        .get(pool)
        .cloned()
        .or_else(|| context.images().unreadable(context.desired.pool(pool)?))
        .or_else(|| allocation::replacement_shortfall(context, context.desired.pool(pool)?))
        .map(|blocker| blocker.message);
    blocker.or_else(|| priority::missing_class(&observed.infra, context.desired.pool(pool)?))
}

/// The operator cannot dial a VIP, but each worker's kubelet reports through it.
fn silent_vip(context: &Context<'_>) -> Option<String> {
    let vip = context.desired.endpoint().vip.as_ref()?;
    let runs = |m: &&MachineView<'_>| {
        m.role == Role::Worker
            && m.live_vmi().is_some_and(|vmi| vmi.phase == "Running")
            && !(m.host_is_dead || m.pause().is_some())
    };
    let workers = context.machines.values().filter(runs);
    let mut nodes = workers.filter_map(|m| m.node).peekable();
    nodes.peek()?;
    let is_silent = nodes.all(|node| !node.ready && node.taints.contains(UNREACHABLE));
    is_silent.then(|| {
        format!(
            "no worker reports through the VIP {}, which may be down. If it works, delete the \
             VirtualMachine of each failed worker",
            vip.address
        )
    })
}

/// Returns what in the guest would stop `kubeadm join` or a new kubelet.
fn hindered_join(context: &Context<'_>, pool: &str) -> Option<String> {
    let components = &context.observed.components;
    if let Some(refusal) = components.refusal.as_ref().filter(|own| own.blocks_joins) {
        return Some(refusal.message.clone());
    }
    if (components.leaderless.iter().flatten()).any(|name| *name == "kube-controller-manager") {
        return Some("kube-controller-manager holds no Lease, and signs no certificate".to_owned());
    }
    let pods = components.etcd_pods.as_ref();
    let pods = pods.filter(|_| pool == names::CONTROL_PLANE_POOL)?;
    let members = context.machines.values().filter(|m| m.votes());
    let (found, missing): (Vec<_>, Vec<_>) = members.partition(|m| pods.contains(&m.name));
    // One Pod is enough, but it may be that of the machine which goes.
    let machine = missing.first().filter(|_| found.len() < 2)?;
    Some(format!(
        "kubeadm finds etcd through its mirror Pods, and kube-system/etcd-{} is missing",
        machine.name
    ))
}

/// Returns why no machine can be created in the pool.
pub(super) fn creation(context: &Context<'_>, pool: &Pool) -> Option<Blocker> {
    user_data_blocker(context, pool)
        .or_else(|| rotation::creation_blocker(context))
        .or_else(|| spread::creation_blocker(context, pool))
        .or_else(|| etcd::creation_blocker(context, pool))
        .or_else(|| checks::check_pool(context, pool).err())
        .or_else(|| context.images().blocker(pool))
        .or_else(|| backup::creation_blocker(context, pool))
}

fn user_data_blocker(context: &Context<'_>, pool: &Pool) -> Option<Blocker> {
    let error = context.observed.user_data_errors.get(&pool.name)?;
    Some(Blocker::for_user(
        Reason::UserDataInvalid,
        format!("Cannot render user-data for pool {}: {error}", pool.name),
    ))
}
