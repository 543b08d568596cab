//! Checks that each Machine has a running VM and a Node with the VM's name.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::verdict::{Input, Reason, Verdict};
use crate::adopt::inventory::Member;
use crate::adopt::observed::{Kind, Observed, has_condition, kind_and_name, label, name};
use crate::capi;
use crate::import::value::{list, text};

const REPLACE: &str = "replace the machine through its pool, then retry";

pub(super) fn check(input: &Input<'_>, verdict: &mut Verdict) {
    for machine in input.observed.own(Kind::Machine) {
        if machine["metadata"]["deletionTimestamp"].is_string() {
            continue;
        }
        let mut members = input.members.iter();
        if let Some(member) = members.find(|m| m.machine == name(machine)) {
            check_machine(machine, verdict);
            if let Some((vm, vmi)) = find_vm(input.observed, member, verdict) {
                check_vmi(vm, vmi, verdict);
            }
            node(input.observed, member, verdict);
        }
    }
    orphans(input, verdict);
    colocation(input.members, verdict);
    addresses(input, verdict);
}

fn check_machine(machine: &Value, verdict: &mut Verdict) {
    let phase = text(machine, "/status/phase").unwrap_or_default();
    let has_node = text(machine, "/status/nodeRef/name").is_some();
    if phase != "Running" || !has_node {
        let problem = if has_node {
            format!("phase is {phase:?}, not Running")
        } else {
            format!("has no Node yet (phase {phase:?})")
        };
        let remedy = "wait until it is Running or replace it through its pool, then retry";
        verdict.add(Reason::NotRunning, kind_and_name(machine), problem, remedy);
    }
}

/// Returns the VM and VMI if both exist and belong to CAPK.
fn find_vm<'a>(
    observed: &'a Observed,
    member: &Member,
    verdict: &mut Verdict,
) -> Option<(&'a Value, &'a Value)> {
    let vm_name = &member.infrastructure;
    let subject = format!("Machine {}", member.machine);
    let mut missing = |problem: String| verdict.add(Reason::NoMachine, &subject, problem, REPLACE);
    let Some(machine) = observed.named(Kind::KubevirtMachine, vm_name) else {
        missing(format!("KubevirtMachine {vm_name:?} not found"));
        return None;
    };
    let Some(vm) = observed.named(Kind::VirtualMachine, vm_name) else {
        missing(format!("VM {vm_name:?} not found"));
        return None;
    };
    let has_capk_labels = label(vm, capi::MACHINE_NAME) == Some(vm_name)
        && label(vm, capi::MACHINE_NAMESPACE) == Some(&*observed.namespace);
    if !has_capk_labels {
        missing(format!(
            "VM {vm_name} lacks the labels of KubevirtMachine {vm_name}"
        ));
        return None;
    }
    if let Some(reason) = text(machine, "/status/failureReason") {
        missing(format!("its KubevirtMachine has failed ({reason})"));
    }
    let vmi = observed.named(Kind::VirtualMachineInstance, vm_name);
    if vmi.is_none() {
        let problem = "stopped";
        let remedy = "start it, wait until its Node is ready, then retry";
        verdict.add(Reason::NotReady, kind_and_name(vm), problem, remedy);
    }
    vmi.map(|vmi| (vm, vmi))
}

fn check_vmi(vm: &Value, vmi: &Value, verdict: &mut Verdict) {
    let phase = text(vmi, "/status/phase").unwrap_or_default();
    let wait = "wait until it is running and ready, then retry";
    if phase != "Running" {
        verdict.add(
            Reason::NotReady,
            kind_and_name(vmi),
            format!("phase is {phase:?}, not Running"),
            wait,
        );
    } else if !has_condition(vmi, "Ready", "True") {
        verdict.add(Reason::NotReady, kind_and_name(vmi), "not ready", wait);
    }
    let status = &vmi["status"];
    if let Some(host) = text(vmi, "/status/evacuationNodeName").filter(|host| !host.is_empty()) {
        verdict.add(
            Reason::Leaving,
            kind_and_name(vmi),
            format!("being evicted from host {host}"),
            "wait for the eviction or cancel it, then retry",
        );
    }
    let migration = &status["migrationState"];
    if !migration.is_null() && migration["completed"] != true && migration["failed"] != true {
        verdict.add(
            Reason::Leaving,
            kind_and_name(vmi),
            "live migration in progress",
            "wait for it to finish, then retry",
        );
    }
    for object in [vm, vmi] {
        if let Some(reason) = label(object, capi::TERMINAL) {
            verdict.add(
                Reason::GivenUp,
                kind_and_name(object),
                format!("marked as failed by label {} ({reason:?})", capi::TERMINAL),
                "remove the label, or let the machine be replaced first",
            );
        }
    }
    if has_condition(vm, "RestartRequired", "True") {
        verdict.add(
            Reason::RestartPending,
            kind_and_name(vm),
            "has changes that apply on its next restart",
            "no action needed, the adoption does not restart it",
        );
    }
}

/// Checks that the Machine's Node exists and matches the VM.
fn node(observed: &Observed, member: &Member, verdict: &mut Verdict) {
    let (Some(guest), Some(node_name)) = (observed.guest.known(), &member.node) else {
        return;
    };
    let subject = format!("Machine {}", member.machine);
    let mut mismatch = |problem: String, remedy: &str| {
        verdict.add(Reason::NodeDiffers, &subject, problem, remedy);
    };
    let Some(node) = guest.nodes.get(node_name) else {
        mismatch(format!("the guest has no Node {node_name}"), REPLACE);
        return;
    };
    let id = capi::provider_id(&member.infrastructure);
    match &node.provider_id {
        Some(found) if *found == id => {}
        found => mismatch(
            format!(
                "Node {node_name} has providerID {:?}, expected {id:?}",
                found.as_deref().unwrap_or_default()
            ),
            "check which VM backs the Node",
        ),
    }
    if *node_name != member.infrastructure {
        mismatch(
            format!(
                "Node {node_name} and VM {} have different names, which a GuestCluster does not support",
                member.infrastructure
            ),
            "replace it with a machine that has no custom hostname",
        );
    }
    if !node.ready {
        verdict.add(
            Reason::NotReady,
            format!("Node {node_name}"),
            "not ready",
            "fix the Node, then retry",
        );
    }
    if node.cordoned {
        verdict.add(
            Reason::Cordoned,
            format!("Node {node_name}"),
            "cordoned",
            "uncordon it if that is unintended; the adoption leaves it cordoned",
        );
    }
}

/// Reports KubevirtMachines, VMs and Nodes that no Machine references.
fn orphans(input: &Input<'_>, verdict: &mut Verdict) {
    let members = || input.members.iter();
    let known: BTreeSet<_> = members().map(|member| &*member.infrastructure).collect();
    for kind in [Kind::KubevirtMachine, Kind::VirtualMachine] {
        let owned = input.observed.own(kind);
        for object in owned.filter(|object| !known.contains(name(object))) {
            verdict.add(
                Reason::StrayMachine,
                kind_and_name(object),
                "labelled for this Cluster, but no Machine references it",
                "find its owner, then delete it or remove the label",
            );
        }
    }
    let nodes: BTreeSet<_> = members()
        .filter_map(|member| member.node.as_ref())
        .collect();
    let guest = input.observed.guest.known();
    let found = guest.into_iter().flat_map(|guest| guest.nodes.keys());
    for node in found.filter(|node| !nodes.contains(node)) {
        verdict.add(
            Reason::StrayNode,
            format!("Node {node}"),
            "no Machine references it",
            "delete it from the guest if its machine is gone",
        );
    }
}

fn colocation(members: &[Member], verdict: &mut Verdict) {
    let mut by_host: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for member in members.iter().filter(|m| m.is_control_plane()) {
        if let Some(host) = &member.host {
            by_host.entry(host).or_default().push(&member.machine);
        }
    }
    for (host, machines) in by_host.into_iter().filter(|(_, all)| all.len() > 1) {
        verdict.add(
            Reason::SharesHost,
            format!("host {host}"),
            format!("runs control-plane machines {}", machines.join(" and ")),
            "they fail together with the host; their replacements are spread over hosts",
        );
    }
}

/// Old and new etcd members must reach each other on the pod network, at the IP that each machine
/// sees itself. That IP changes on every restart.
fn addresses(input: &Input<'_>, verdict: &mut Verdict) {
    let members = input
        .members
        .iter()
        .filter(|member| member.is_control_plane());
    let mut names = Vec::new();
    for member in members {
        let vm_name = &member.infrastructure;
        let Some(vmi) = input.observed.named(Kind::VirtualMachineInstance, vm_name) else {
            continue;
        };
        let networks = list(vmi, "/spec/networks");
        let interfaces = list(vmi, "/spec/domain/devices/interfaces");
        let is_masqueraded = interfaces
            .iter()
            .any(|interface| interface.get("masquerade").is_some());
        // The pod network is the default.
        let problem = if networks
            .first()
            .is_some_and(|network| network.get("pod").is_none())
        {
            "not on the pod network, which GuestCluster machines use"
        } else if is_masqueraded {
            "uses masquerade binding, so other etcd members cannot reach it"
        } else {
            names.push(&*member.machine);
            continue;
        };
        let remedy = "keep the cluster on Cluster API, or roll the control plane to bridge binding on the \
             pod network and retry";
        verdict.add(Reason::Network, kind_and_name(vmi), problem, remedy);
    }
    if !names.is_empty() {
        verdict.add(
            Reason::AddressOfPod,
            format!("control plane ({})", names.join(", ")),
            "these machines use Pod IPs, so a restart changes their address and breaks their etcd \
             member",
            "do not restart them; the operator never does, and their replacements get stable \
             addresses",
        );
    }
}
