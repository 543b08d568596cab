//! Maintains kubeadm's configuration and add-ons in the guest.

use guestcluster_api::conditions::{ConditionType, Reason};
use guestcluster_api::names;

use super::{Flow, PlanBuilder};
use crate::facts::machines::{MachineView, Phase};
use crate::facts::{Context, count, endpoint};
use crate::manifests;
use crate::model::action::Action;
use crate::model::version::minor_release;

/// Returns whether kubeadm-config is current, and plans an update if not. Called only while no
/// other control-plane machine is joining, so that no join sees a partial change.
pub(crate) fn ensure_config(context: &Context<'_>, plan: &mut PlanBuilder) -> bool {
    let (Some(guest), Some(endpoint)) = (context.observed.guest.known(), context.endpoint.clone())
    else {
        return false;
    };
    let names = endpoint::cert_sans(context, &endpoint);
    let digest = manifests::configuration_digest(context.desired, &endpoint, &names);
    if guest.configuration.as_ref() == Some(&digest) {
        return true;
    }
    let action = Action::WriteConfiguration {
        digest,
        endpoint,
        names,
    };
    if !plan.inner.actions.contains(&action) {
        plan.push(action);
    }
    false
}

/// Upgrades kube-proxy and CoreDNS after the whole control plane, as they must not be newer than
/// any API server. They are left alone while an adopted control-plane machine remains.
pub(crate) fn addons(context: &Context<'_>, plan: &mut PlanBuilder) -> Flow {
    let desired = context.desired;
    if let Some(message) = outdated_addons(context) {
        plan.block(Reason::AddonsOutdated, message);
        plan.requeue_at(context.in_seconds(2), "add-on upgrade");
    }
    let Some(guest) = context.initialised_guest() else {
        return Flow::Next;
    };
    let is_upgraded = |m: &&&MachineView<'_>| m.phase() == Phase::Ready && runs_version(context, m);
    let machines = context.active_machines(names::CONTROL_PLANE_POOL);
    let upgraded = machines.iter().filter(is_upgraded).count();
    let is_complete = count(upgraded) == desired.control_plane_size();
    let is_due = match &guest.addons {
        Some(revision) if *revision == desired.addons_revision() => false,
        // Only the repository changes. A machine that runs from it shows that it works, and may need
        // its kube-proxy to become ready.
        Some(revision) if revision.ends_with(&desired.version) => machines.iter().any(|m| {
            m.node.is_some()
                && context.matches_template(m) == Some(true)
                && m.vm.is_some_and(|vm| vm.ready)
        }),
        _ => is_complete && upgraded == machines.len(),
    };
    if is_due {
        plan.push(Action::UpgradeAddons {
            version: desired.version.clone(),
        });
    }
    Flow::Next
}

fn runs_version(context: &Context<'_>, machine: &MachineView<'_>) -> bool {
    let desired = &context.desired.version;
    !machine.adopted
        && machine.node.is_some_and(|node| {
            // The image's kubelet may differ from the API server in its patch version.
            let is_current = context.matches_template(machine) == Some(true);
            let version = &node.kubelet_version;
            version == desired || (minor_release(version) == minor_release(desired) && is_current)
        })
}

/// Returns what an upgrade waits for once no machine is outdated.
pub(crate) fn outdated_addons(context: &Context<'_>) -> Option<String> {
    if !context.outdated.is_empty() || !context.deferred.machines.is_empty() {
        return None;
    }
    let mut conditions = context.previous.conditions.iter();
    let before = conditions.find(|c| c.type_ == ConditionType::UpToDate.as_str());
    let Some(guest) = context.initialised_guest() else {
        let before = before.filter(|c| c.reason == Reason::AddonsOutdated.as_str());
        return before.map(|condition| condition.message.clone());
    };
    // The first sync only records what kubeadm installed.
    if *guest.addons.as_ref()? != context.desired.addons_revision() {
        let mut machines = context
            .active_machines(names::CONTROL_PLANE_POOL)
            .into_iter();
        let will_upgrade = machines.all(|m| m.node.is_none() || runs_version(context, m));
        let message = "kubeadm's add-ons are upgraded once all control-plane machines are ready";
        return will_upgrade.then(|| message.to_owned());
    }
    let pods = guest.kube_proxy?;
    let done = match before {
        Some(before) if before.status == "False" => pods.updated.min(pods.available),
        // Outside a rollout, a Pod is only missing from a new or restarted Node.
        Some(_) => return None,
        None => pods.updated,
    };
    let ready_nodes = guest.nodes.values().filter(|node| node.ready).count();
    let needed = pods.desired.min(count(ready_nodes));
    (done < needed).then(|| {
        format!("Waiting for DaemonSet kube-proxy to roll out: {done} of {needed} Pods are updated")
    })
}

/// Points joins and kube-proxy at the endpoint in use.
pub(crate) fn move_endpoint(context: &Context<'_>, plan: &mut PlanBuilder) -> Flow {
    if let Some(configured) = context.initialised_guest().and_then(|g| g.server.as_ref())
        && let Some(endpoint) = &context.endpoint
        && let server = endpoint::server(endpoint)
        && *configured != server
    {
        if endpoint::is_unconfirmed(context) {
            plan.block_once(endpoint::awaited_certificate(endpoint));
        } else {
            plan.push(Action::MoveEndpoint { server });
        }
    }
    Flow::Next
}
