//! Renders the NetworkPolicy that isolates a guest's machines.
//!
//! Policies see Pod IPs and target ports, because Services are translated first. Live migration needs
//! no rule: it runs between virt-handlers.

pub(crate) mod coverage;
pub mod egress;
mod ingress;

use guestcluster_api::spec::{Isolation, IsolationRule};
use guestcluster_api::{labels, names};
use serde_json::{Value, json};

use super::{cluster_labels, metadata, object};
use crate::model::action::{Kind, Object};
use crate::model::cidr::Cidr;
use crate::model::desired::Desired;
use crate::model::digest::{RENDER, digest};
use crate::model::isolation::Direction;
use crate::model::observed::Observed;
use coverage::{Coverage, coverage};

/// Renders the NetworkPolicy, unless it would restrict neither direction.
pub fn network_policy(desired: &Desired, observed: &Observed) -> Option<Object> {
    let (mut spec, mut types) = (machines(desired), Vec::new());
    for direction in Direction::ALL {
        if coverage(desired, observed, direction) == Coverage::Restricted {
            types.push(direction.as_str());
            match direction {
                Direction::Ingress => spec["ingress"] = ingress::rules(desired, observed).into(),
                Direction::Egress => spec["egress"] = egress::rules(desired, observed).into(),
            }
        }
    }
    if types.is_empty() {
        return None;
    }
    spec["policyTypes"] = json!(types);
    let name = names::network_policy(&desired.identity.name);
    let mut metadata = metadata(desired, &name, &cluster_labels(desired));
    // Only metadata is cached, so the digest also names the directions.
    metadata["annotations"][RENDER] =
        format!("{}-{}", digest(&spec.to_string(), 16), types.join("-")).into();
    Some(object(Kind::NetworkPolicy, &metadata, &spec))
}

/// Returns the guest's settings if they ask for isolation.
fn requested(desired: &Desired) -> Option<&Isolation> {
    let isolation = desired.network.isolation.as_ref();
    isolation.filter(|isolation| isolation.enabled)
}

fn restricts_egress(desired: &Desired) -> bool {
    requested(desired).is_some_and(|isolation| isolation.restrict_egress)
}

pub(crate) fn pod_cidrs(desired: &Desired, observed: &Observed) -> Vec<Cidr> {
    let configured = desired.settings.infra_pod_cidrs.iter();
    Cidr::aggregate(configured.chain(&observed.infra.pod_cidrs).copied())
}

/// Skips a rule without a peer, which would allow everyone.
fn user_rule(direction: &str, rule: &IsolationRule) -> Option<Value> {
    let peer = match &rule.cidr {
        Some(cidr) => ip_block(cidr),
        None => namespace(rule.namespace_name.as_ref()?),
    };
    let mut rendered = json!({ direction: [peer] });
    if !rule.ports.is_empty() {
        rendered["ports"] = json!(rule.ports);
    }
    Some(rendered)
}

/// Excludes CDI's Pods, which inherit the cluster's labels from their disk.
fn machines(desired: &Desired) -> Value {
    json!({ "podSelector": { "matchLabels": {
        labels::CLUSTER_UID: desired.identity.uid,
        labels::KUBEVIRT_APP: labels::KUBEVIRT_LAUNCHER,
    }}})
}

fn restores() -> Value {
    json!({ "podSelector": { "matchExpressions": [{ "key": labels::RESTORE, "operator": "Exists" }] } })
}

fn namespace(name: &str) -> Value {
    json!({ "namespaceSelector": { "matchLabels": { "kubernetes.io/metadata.name": name } } })
}

fn labelled(mut peer: Value, key: &str, value: &str) -> Value {
    peer["podSelector"]["matchLabels"][key] = value.into();
    peer
}

fn ip_block(cidr: &impl ToString) -> Value {
    json!({ "ipBlock": { "cidr": cidr.to_string() } })
}

/// Matches all other IPv4 addresses. The API server refuses an exception as large as its block.
fn all_except(cidrs: impl IntoIterator<Item = Cidr>) -> Value {
    let cidrs = Cidr::aggregate(cidrs.into_iter().filter(|cidr| cidr.prefix_len() > 0));
    let mut block = ip_block(&"0.0.0.0/0");
    if !cidrs.is_empty() {
        block["ipBlock"]["except"] = cidrs.iter().map(Cidr::to_string).collect();
    }
    block
}

fn port(protocol: &str, number: u16) -> Value {
    json!({ "protocol": protocol, "port": number })
}
