//! Checks what the operator cannot see when it isolates guests.

use serde_json::json;

use super::finding::Outcome;
use super::network::cilium_config;
use super::snapshot::{Read, Snapshot};

/// API groups with policies that a NetworkPolicy's rules add to, and the kinds of those policies.
const OTHER_POLICIES: [(&str, &str); 3] = [
    ("cilium.io", "CiliumNetworkPolicies"),
    ("crd.projectcalico.org", "Calico's policies"),
    ("policy.networking.k8s.io", "baseline admin policies"),
];

pub fn check(cluster: &Snapshot) -> Read<Outcome> {
    if !cluster.settings().isolation.enabled {
        return Ok(Outcome::pass("left to the site's own policies"));
    }
    if cluster.serves("cozystack.io")? {
        let outcome = Outcome::warn(
            "Cozystack isolates its tenants, and the guests' NetworkPolicies would allow more",
            "set the chart value isolation.enabled to false",
        );
        return Ok(outcome.value("isolation.enabled", json!(false)));
    }
    if let Some(config) = cilium_config(cluster)?
        && config["routing-mode"] == "native"
        && config["policy-cidr-match-mode"] != "nodes"
    {
        return Ok(Outcome::warn(
            "Cilium matches no host by CIDR, so a load balancer with source ranges may refuse its clients",
            "set Cilium's Helm value policyCIDRMatchMode=nodes and restart its agents",
        ));
    }
    for (group, kinds) in OTHER_POLICIES {
        if cluster.serves(group)? {
            return Ok(Outcome::pass(format!(
                "on; if {kinds} deny traffic of guests by default, set isolation.enabled=false"
            )));
        }
    }
    Ok(Outcome::pass(
        "on, unless a NetworkPolicy of the site applies",
    ))
}
