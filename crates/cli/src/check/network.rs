//! Checks CNI settings that are known to break VMs, and the pod CIDRs.

use kube::ResourceExt;
use serde_json::Value;

use super::finding::Outcome;
use super::snapshot::{Read, Snapshot};

/// CNIs that by default ignore `Node.spec.podCIDRs`, by the name of their DaemonSet.
const OWN_IPAM: [(&str, &str); 5] = [
    ("calico-node", "Calico"),
    ("ovnkube-node", "OVN-Kubernetes"),
    ("kube-ovn-cni", "Kube-OVN"),
    ("weave-net", "Weave Net"),
    ("aws-node", "Amazon VPC CNI"),
];

pub fn cni(cluster: &Snapshot) -> Read<Outcome> {
    let (cilium, kindnet) = (cilium_config(cluster), has_daemon_set(cluster, "kindnet"));
    if let Ok(Some(config)) = cilium
        && translates_in_pod_sockets(config)
    {
        return Ok(Outcome::fail(
            "Cilium's socket load balancing hides Services from VMs, so DNS and etcd peers fail",
            "set Cilium's Helm value socketLB.hostNamespaceOnly=true and restart its agents",
        ));
    }
    if let Ok(Some(config)) = cilium
        && let Some(mode) = config["datapath-mode"]
            .as_str()
            .filter(|mode| *mode != "veth")
    {
        return Ok(Outcome::warn(
            format!(
                "Cilium's datapath mode is {mode}, and a bridged VM may have no network on a netkit device"
            ),
            "try it with --live, or set Cilium's Helm value bpf.datapathMode=veth and restart the hosts",
        ));
    }
    if kindnet? {
        return Ok(Outcome::fail(
            "kindnet's point-to-point (ptp) links cut bridged VMs off from Pods on the same host",
            "create the kind cluster with `disableDefaultCNI: true` and install a bridge CNI, \
             such as flannel",
        ));
    }
    cilium.map(|_| Outcome::pass("no setting found that is known to break VMs"))
}

/// The kube-proxy replacement turns socket load balancing on, whatever `bpf-lb-sock` says.
fn translates_in_pod_sockets(config: &Value) -> bool {
    let replacement = config["kube-proxy-replacement"].as_str();
    let enabled = matches!(replacement, Some("true" | "strict")) || config["bpf-lb-sock"] == "true";
    // With any of these, Cilium also translates each packet.
    let per_packet = [
        "bpf-lb-sock-hostns-only",
        "enable-sctp",
        "enable-envoy-config",
    ];
    enabled && per_packet.iter().all(|key| config[key] != "true")
}

pub fn pod_cidrs(cluster: &Snapshot) -> Read<Outcome> {
    let configured = cluster.operator_flag("--infra-pod-cidr=");
    if let Ok(cidrs @ [_, ..]) = configured.as_deref() {
        let cidrs = cidrs.join(", ");
        return Ok(Outcome::pass(format!("infra.podCIDRs is {cidrs}")));
    }
    let Some(cause) = why_node_cidrs_mislead(cluster)? else {
        return Ok(Outcome::pass("read from the Nodes"));
    };
    configured?;
    let pool = cilium_config(cluster)?.and_then(|config| config["cluster-pool-ipv4-cidr"].as_str());
    let cidrs: Value = pool.unwrap_or("POD_CIDR").split_whitespace().collect();
    let outcome = Outcome::warn(
        format!("{cause}, so the operator does not know this cluster's pod CIDRs"),
        "set the chart value infra.podCIDRs before creating the first guest",
    );
    // A running guest that overlaps the new value would get no further machine.
    Ok(if cluster.operators.as_ref()?.is_empty() {
        outcome.value("infra.podCIDRs", cidrs)
    } else {
        outcome
    })
}

fn why_node_cidrs_mislead(cluster: &Snapshot) -> Read<Option<String>> {
    if cilium_config(cluster)?.is_some_and(|config| config["ipam"] != "kubernetes") {
        return Ok(Some("Cilium uses its own IPAM".to_owned()));
    }
    for (daemon_set, cni) in OWN_IPAM {
        if has_daemon_set(cluster, daemon_set)? {
            return Ok(Some(format!("{cni} normally uses its own IPAM")));
        }
    }
    let mut nodes = cluster.nodes.as_ref()?.iter();
    let node = nodes.find(|node| node.spec.pod_cidrs.is_empty());
    Ok(node.map(|node| format!("Node {} has no spec.podCIDRs", node.name_any())))
}

/// Returns by how many bytes Cilium's Pod routes are smaller than the Pod interfaces.
pub fn route_overhead(cluster: &Snapshot) -> u16 {
    let Ok(Some(config)) = cilium_config(cluster) else {
        return 0;
    };
    let tunnel = if config["underlay-protocol"] == "ipv6" {
        70
    } else {
        50
    };
    [
        ("routing-mode", "tunnel", tunnel),
        ("enable-wireguard", "true", 95),
        ("enable-ipsec", "true", 77),
    ]
    .into_iter()
    .filter_map(|(key, value, bytes)| (config[key] == value).then_some(bytes))
    .sum()
}

pub fn cilium_config(cluster: &Snapshot) -> Read<Option<&Value>> {
    let config_map = cluster.cilium_configs.as_ref()?.first();
    Ok(config_map.map(|config_map| &config_map.data["data"]))
}

fn has_daemon_set(cluster: &Snapshot, name: &str) -> Read<bool> {
    let mut daemon_sets = cluster.daemon_sets.as_ref()?.iter();
    Ok(daemon_sets.any(|daemon_set| daemon_set.name_any() == name))
}
