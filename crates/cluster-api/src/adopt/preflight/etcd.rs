//! Checks that the etcd members match the control-plane machines.
//!
//! Both KubeadmControlPlane's `EtcdClusterHealthy` condition and the guest's etcd Pods are checked:
//! the condition may be stale, and a Pod does not show whether its member votes.

use std::collections::BTreeSet;

use guestcluster_api::names::secrets;

use super::verdict::{Input, Reason, Verdict};
use crate::adopt::observed::{EtcdPod, condition, kind_and_name, probe_error};
use crate::import::value::text;

const CONDITION: &str = "EtcdClusterHealthy";

pub(super) fn check(input: &Input<'_>, verdict: &mut Verdict) {
    health_condition(input, verdict);
    if let Some(reason) = probe_error(&input.observed.guest) {
        verdict.add(
            Reason::GuestUnknown,
            format!("Cluster {}", input.observed.name),
            format!("cannot check Nodes and etcd members: {reason}"),
            format!(
                "run this where the guest's API is reachable, with permission to get Secret {}",
                secrets::kubeconfig(&input.observed.name)
            ),
        );
        return;
    }
    pods(input, verdict);
}

fn health_condition(input: &Input<'_>, verdict: &mut Verdict) {
    let Some(kubeadm) = input.observed.control_plane() else {
        return;
    };
    let found = condition(kubeadm, CONDITION);
    if found.is_some_and(|found| found["status"] == "True") {
        return;
    }
    let message = found.and_then(|found| text(found, "/message"));
    let message = message.filter(|message| !message.is_empty());
    verdict.add(
        Reason::EtcdUnhealthy,
        kind_and_name(kubeadm),
        match message {
            Some(message) => format!("{CONDITION} is not True: {message}"),
            None => format!("{CONDITION} is not reported, so etcd's health is unknown"),
        },
        "wait until Cluster API reports all members healthy, then retry",
    );
}

fn pods(input: &Input<'_>, verdict: &mut Verdict) {
    let Some(guest) = input.observed.guest.known() else {
        return;
    };
    let machines = input
        .members
        .iter()
        .filter(|member| member.is_control_plane());
    let nodes: BTreeSet<_> = machines
        .filter_map(|member| member.node.as_deref())
        .collect();
    let mut mismatch = |subject: String, problem: String| {
        let remedy = "make the etcd members match the control-plane machines, then retry";
        verdict.add(Reason::EtcdMembers, subject, problem, remedy);
    };
    let by_node = |node: &str| guest.etcd.iter().find(|pod| pod.node == node);
    for node in &nodes {
        match by_node(node).map(pod_problem) {
            None => mismatch(format!("Node {node}"), "has no etcd Pod".to_owned()),
            Some(Some(problem)) => mismatch(format!("Pod etcd-{node}"), problem),
            Some(None) => {}
        }
    }
    for pod in guest.etcd.iter().filter(|pod| !nodes.contains(&*pod.node)) {
        mismatch(
            format!("Pod etcd-{}", pod.node),
            "does not run on a control-plane machine of this Cluster".to_owned(),
        );
    }
}

fn pod_problem(pod: &EtcdPod) -> Option<String> {
    if pod.member.as_deref() != Some(&*pod.node) {
        return Some(format!(
            "member name {:?} differs from the Node name",
            pod.member.as_deref().unwrap_or_default()
        ));
    }
    (!pod.ready).then(|| "not ready".to_owned())
}
