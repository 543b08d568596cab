//! Keeps bootstrap tokens valid during a join, then labels the Node and scrubs the user-data.

use std::collections::BTreeMap;

use guestcluster_api::conditions::Reason;
use guestcluster_api::labels::{self, Role};
use guestcluster_api::names;
use guestcluster_api::spec::Topology;
use k8s_openapi::jiff::SignedDuration;

use super::{Flow, PlanBuilder};
use crate::facts::machines::{MachineView, Phase};
use crate::facts::{Context, node_update};
use crate::model::action::{Action, Kind, VersionedRef};
use crate::model::desired::Pool;
use crate::model::observed::{Guest, GuestNode};
use crate::model::time::after;
use crate::model::turn::Turn;

const CONTROL_PLANE_ROLE: &str = "node-role.kubernetes.io/control-plane";
const WORKER_ROLE: &str = "node-role.kubernetes.io/worker";

/// Remaining lifetime at which a joining machine's token is extended.
const EXTEND_BEFORE: SignedDuration = SignedDuration::from_mins(5);
/// Time after which a machine that has not joined needs an explanation.
const OVERDUE_AFTER: SignedDuration = SignedDuration::from_mins(2);

pub(crate) fn step(context: &Context<'_>, plan: &mut PlanBuilder) -> Flow {
    let Some(guest) = context.initialised_guest() else {
        return Flow::Next;
    };
    for machine in context.machines.values().filter(|m| !m.is_unmanaged()) {
        if machine.has_joined() {
            finish_join(context, plan, machine, guest);
        } else {
            maintain_token(context, plan, machine, guest);
        }
    }
    if guest.server.is_none() {
        report_missing_cluster_info(context, plan);
    }
    Flow::Next
}

/// kubeadm silently retries its discovery until the timeout.
fn report_missing_cluster_info(context: &Context<'_>, plan: &mut PlanBuilder) {
    let mut machines = context.machines.values();
    let overdue = machines
        .find(|m| m.phase() == Phase::Booting && !m.joined_before() && m.boot_age > OVERDUE_AFTER);
    if let Some(machine) = overdue {
        let message = format!(
            "{} cannot join, because the guest's ConfigMap kube-public/cluster-info is missing or \
             invalid: give it the key kubeconfig, with the guest's server and CA and no user",
            machine.name
        );
        plan.block_on_user(Reason::Drifted, message);
    }
}

fn finish_join(
    context: &Context<'_>,
    plan: &mut PlanBuilder,
    machine: &MachineView<'_>,
    guest: &Guest,
) {
    if let (Some(pool), Some(node)) = (context.desired.pool(&machine.pool), machine.node)
        && !machine.is_leaving()
    {
        let is_outdated = context.is_outdated(machine) && can_roll_out(context);
        if let Some(update) = node_update::update_with_taint(pool, machine, is_outdated) {
            plan.push(Action::UpdateNode(update));
        }
        let topology = context.desired.topology;
        let zone = zone(context, machine);
        let labels = label_changes(machine, pool, node, topology, zone);
        // kubeadm labels and taints a control-plane Node last, so an interrupted join lacks both.
        // Converged Nodes stay untainted.
        let taint_control_plane = machine.role == Role::ControlPlane
            && topology == Topology::Dedicated
            && !node.labels.contains_key(CONTROL_PLANE_ROLE)
            && !node.taints.contains(CONTROL_PLANE_ROLE);
        if !labels.is_empty() {
            let node = machine.name.clone();
            plan.push(Action::LabelNode {
                node,
                labels,
                taint_control_plane,
            });
        }
    }
    // A control-plane machine can restart without kubeadm only once its API server has been ready.
    let can_restart = machine.role == Role::Worker || machine.vm.is_some_and(|vm| vm.ready);
    if let (Some(secret), false, true) = (machine.user_data, machine.is_bootstrapped(), can_restart)
    {
        if let Some(token) = secret
            .token_id
            .clone()
            .filter(|id| guest.tokens.contains_key(id))
        {
            plan.push(Action::DeleteToken { token });
        }
        let name = names::user_data_secret(&machine.name);
        let secret = VersionedRef::new(Kind::Secret, &name, &secret.meta);
        let (machine, role) = (machine.name.clone(), machine.role);
        plan.push(Action::ScrubUserData {
            machine,
            role,
            secret,
        });
    }
}

/// A rejected spec or a stuck rollout can last, and must not skew scheduling meanwhile.
fn can_roll_out(context: &Context<'_>) -> bool {
    let mut pools = context.desired.pools.iter();
    context.may_replace() && pools.all(|pool| !context.rollout(pool).is_stuck)
}

/// Returns the zone of the machine's host.
fn zone<'a>(context: &Context<'a>, machine: &MachineView<'_>) -> Option<&'a str> {
    let host = machine.host()?;
    let mut hosts = context.observed.infra.hosts.iter();
    let labels = &hosts.find(|known| known.name == host)?.labels;
    labels.get(labels::ZONE).map(String::as_str)
}

/// Returns the changes to a Node's labels. Host and zone labels are removed while the machine is
/// stopped.
fn label_changes(
    machine: &MachineView<'_>,
    pool: &Pool,
    node: &GuestNode,
    topology: Topology,
    zone: Option<&str>,
) -> BTreeMap<String, Option<String>> {
    let roles: &[&str] = match (machine.role, topology) {
        (Role::ControlPlane, Topology::Dedicated) => &[CONTROL_PLANE_ROLE],
        (Role::ControlPlane, Topology::Converged) => &[CONTROL_PLANE_ROLE, WORKER_ROLE],
        (Role::Worker, _) => &[WORKER_ROLE],
    };
    let mut desired = BTreeMap::new();
    // A zone label set by the spec or by someone else takes precedence over the host's.
    let current = node.labels.get(labels::ZONE);
    if current.is_none_or(|current| node.labels.get(labels::NODE_ZONE) == Some(current)) {
        desired.insert(labels::ZONE, zone);
    }
    let pool_labels = pool.node_labels.iter();
    desired.extend(pool_labels.map(|(key, value)| (&**key, Some(&**value))));
    desired.extend(roles.iter().map(|role| (*role, Some(""))));
    desired.insert(labels::NODE_POOL, Some(&pool.name));
    desired.insert(labels::NODE_HOST, machine.host());
    desired.insert(labels::NODE_ZONE, zone);
    desired.insert(labels::NODE_VM, machine.vm.map(|_| &*machine.name));
    // Identifies the Node as adopted after the machine's other objects are gone.
    desired.insert(labels::ADOPTED, machine.adopted.then_some("true"));
    desired.retain(|key, value| node.labels.get(*key).map(String::as_str) != *value);
    desired
        .into_iter()
        .map(|(key, value)| (key.to_owned(), value.map(str::to_owned)))
        .collect()
}

fn maintain_token(
    context: &Context<'_>,
    plan: &mut PlanBuilder,
    machine: &MachineView<'_>,
    guest: &Guest,
) {
    let id = machine
        .user_data
        .and_then(|secret| secret.token_id.as_ref());
    let turn = machine.user_data.and_then(|secret| secret.turn);
    if matches!(turn, Some(Turn::Since(_)))
        && machine.phase() == Phase::Booting
        && machine.removal_reason().is_none()
        && id.is_some_and(|id| !guest.tokens.contains_key(id))
    {
        let (machine, role) = (machine.name.clone(), machine.role);
        return plan.push(Action::IssueToken { machine, role });
    }
    let Some((id, Some(expiry))) = id.and_then(|id| guest.tokens.get_key_value(id)) else {
        return;
    };
    let token = id.clone();
    let extend_at = after(*expiry, -EXTEND_BEFORE);
    match machine.phase() {
        // The kubelet can still register while the token is valid.
        Phase::Failed if machine.votes() => {}
        Phase::Failed | Phase::Leaving => plan.push(Action::DeleteToken { token }),
        Phase::Creating | Phase::Booting if context.now >= extend_at => {
            plan.push(Action::ExtendToken { token });
        }
        Phase::Creating | Phase::Booting => plan.requeue_at(extend_at, "bootstrap token"),
        Phase::Wanted | Phase::Joined | Phase::Ready | Phase::Unhealthy | Phase::Stopped => {}
    }
}
