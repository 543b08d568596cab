//! Selects the machines that receive the traffic of each mirror.

use std::collections::{BTreeMap, BTreeSet};

use guestcluster_api::spec::Topology;
use guestcluster_api::{labels, names};

use super::machines::MachineView;
use super::{Context, silence};
use crate::manifests::mirrors::admit;
use crate::model::desired::Desired;
use crate::model::load_balancers::guest_service::GuestService;
use crate::model::observed::{GuestNode, Launcher, Observed, Vmi};

const EXCLUDED: &str = "node.kubernetes.io/exclude-from-external-load-balancers";

/// A mirror selects the machines of the first tier that has any.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Tier {
    Ready,
    /// A backend that is about to stop, but still works.
    Withdrawing,
    /// Its Node is ready, but it may not forward traffic.
    Unverified,
    /// A backend that looks broken. If all do, the fault may be in the control plane.
    Unready,
}

fn launcher(vmi: &Vmi) -> Option<&Launcher> {
    let is_running = vmi.phase == "Running" && !vmi.meta.deleting;
    vmi.launcher
        .as_ref()
        .filter(|pod| is_running && !pod.meta.deleting)
}

/// kubeadm excludes control-plane Nodes, so the label counts only on workers.
fn is_eligible(desired: &Desired, vmi: &Vmi, node: Option<&GuestNode>) -> bool {
    if vmi.meta.pool.as_deref() == Some(names::CONTROL_PLANE_POOL) {
        return desired.topology == Topology::Converged;
    }
    node.is_none_or(|node| !node.labels.contains_key(EXCLUDED))
}

fn mirrored<'a>(desired: &Desired, observed: &'a Observed) -> Vec<&'a GuestService> {
    let admitted = admit(desired, observed)
        .into_iter()
        .filter(|a| a.mirror.is_ok() || a.kept.is_some());
    admitted.map(|admission| admission.service).collect()
}

/// Returns the labels that mirrors select, each with a Service that decides who gets it.
fn selectors<'a>(
    desired: &Desired,
    observed: &'a Observed,
) -> BTreeMap<String, Option<&'a GuestService>> {
    let mut selectors = BTreeMap::new();
    for admission in admit(desired, observed) {
        let service = admission.service;
        if admission.mirror.is_ok() {
            selectors.insert(service.backend_label(), Some(service));
        } else if admission.kept.is_some() {
            // The mirror may still have the other traffic policy.
            selectors.insert(service.local_backend_label(), Some(service));
            selectors.entry(labels::BACKEND.to_owned()).or_insert(None);
        }
    }
    selectors
}

fn labels_in_use(observed: &Observed) -> impl Iterator<Item = &String> {
    observed
        .vmis
        .values()
        .filter_map(launcher)
        .flat_map(|pod| &pod.backend_labels)
}

/// Returns whether any machine receives the traffic of a mirror.
pub(crate) fn exist(observed: &Observed) -> bool {
    labels_in_use(observed).next().is_some()
}

/// Returns the machines that are about to join other backends, with TCP node ports to probe first.
/// A Node can be ready before its service proxy runs, and stays ready for a while after a restart.
/// The proxy may also learn of a `Local` Service's new endpoint later than the operator.
pub fn candidates<'a>(
    desired: &Desired,
    observed: &'a Observed,
) -> Vec<(&'a String, &'a Vmi, Vec<u16>)> {
    if !exist(observed) {
        return Vec::new();
    }
    let services = mirrored(desired, observed);
    let candidate = |(name, vmi): (&'a String, &'a Vmi)| {
        let node = observed.guest.known()?.nodes.get(name)?;
        let labels = &launcher(vmi)?.backend_labels;
        let (local, others): (Vec<&GuestService>, Vec<_>) = services
            .iter()
            .filter(|service| {
                service.is_served_on(name) && !labels.contains(&service.backend_label())
            })
            .partition(|service| service.local_nodes.is_some());
        let is_new = labels.is_empty() && !(local.is_empty() && others.is_empty());
        let mut ports = tcp_ports(&local);
        if is_new && ports.is_empty() {
            ports = tcp_ports(&others);
        }
        ((is_new || !ports.is_empty()) && node.ready && is_eligible(desired, vmi, Some(node)))
            .then_some((name, vmi, ports))
    };
    observed.vmis.iter().filter_map(candidate).collect()
}

/// Returns one TCP node port of each Service that has any.
fn tcp_ports(services: &[&GuestService]) -> Vec<u16> {
    let first = |service: &&GuestService| {
        let mut ports = service.ports.iter();
        let tcp = ports.find(|port| port.protocol.as_deref() == Some("TCP"))?;
        u16::try_from(tcp.node_port?).ok()
    };
    services.iter().filter_map(first).collect()
}

/// Returns the new labels of each machine whose backend labels must change.
pub(crate) fn changes(
    context: &Context<'_>,
    withdrawn: &BTreeSet<String>,
) -> BTreeMap<String, BTreeSet<String>> {
    let (desired, observed) = (context.desired, context.observed);
    let selectors: BTreeMap<String, Option<&GuestService>> =
        if desired.load_balancers.is_enabled() && observed.guest_services.known().is_none() {
            labels_in_use(observed)
                .map(|label| (label.clone(), None))
                .collect()
        } else {
            selectors(desired, observed)
        };
    let machines = context.machines.values();
    let mut machines: Vec<_> = machines
        .filter_map(|m| Some((m, launcher(m.vmi?)?, BTreeSet::new())))
        .collect();
    for (label, service) in &selectors {
        let tier_of = |machine| tier(context, machine, label, *service, withdrawn);
        let best = machines
            .iter()
            .filter_map(|(machine, ..)| tier_of(*machine))
            .min();
        let is_best = |machine| best.is_some() && tier_of(machine) == best;
        // Pods are labelled one by one, so backends stay until a replacement has the label.
        let awaits_replacement = best.is_some()
            && !machines
                .iter()
                .any(|(machine, pod, _)| is_best(*machine) && pod.backend_labels.contains(label));
        for (machine, pod, labels) in &mut machines {
            if is_best(*machine) || (awaits_replacement && pod.backend_labels.contains(label)) {
                labels.insert(label.clone());
            }
        }
    }
    let changed = machines
        .into_iter()
        .filter(|(_, pod, labels)| pod.backend_labels != *labels);
    changed
        .map(|(machine, _, labels)| (machine.name.clone(), labels))
        .collect()
}

/// Ranks a machine as a backend. Its current labels stand in for facts that the guest cannot report.
fn tier(
    context: &Context<'_>,
    machine: &MachineView<'_>,
    label: &str,
    service: Option<&GuestService>,
    withdrawn: &BTreeSet<String>,
) -> Option<Tier> {
    let vmi = machine
        .vmi
        .filter(|vmi| is_eligible(context.desired, vmi, machine.node))?;
    let is_backend = launcher(vmi)?.backend_labels.contains(label);
    let is_ready = match context.observed.guest.known() {
        Some(_) => {
            machine.node.is_some_and(|node| node.ready) && !silence::is_down(context, machine)
        }
        None => is_backend,
    };
    let serves = service.map_or(is_backend || label == labels::BACKEND, |s| {
        s.is_served_on(&machine.name)
    });
    if !is_ready || !serves {
        return is_backend.then_some(Tier::Unready);
    }
    let is_stopping = withdrawn.contains(&machine.name)
        || machine.is_drained()
        || machine.is_leaving()
        || context.is_migrating(machine);
    Some(if is_stopping && is_backend {
        Tier::Withdrawing
    } else if is_stopping
        || (!is_backend && is_warming_up(context.observed, &machine.name, service))
    {
        Tier::Unverified
    } else {
        Tier::Ready
    })
}

/// One port shows that the service proxy runs. It learns of each `Local` endpoint separately.
fn is_warming_up(observed: &Observed, machine: &str, service: Option<&GuestService>) -> bool {
    let forwards = |open: &Vec<u16>| {
        let local = service.filter(|service| service.local_nodes.is_some());
        !open.is_empty()
            && tcp_ports(local.as_slice())
                .iter()
                .all(|port| open.contains(port))
    };
    observed.warming_up.contains(machine)
        && !observed.open_node_ports.get(machine).is_some_and(forwards)
}
