//! What the isolation of a guest depends on.

use std::collections::BTreeMap;
use std::str::FromStr;
use std::sync::Arc;

use guestcluster_api::spec::IsolationRule;
use ipnet::IpNet;
use k8s_openapi::api::networking::v1::NetworkPolicySpec;
use kube::core::Selector;
use serde::Deserialize;

use super::cidr::Cidr;
use super::observed::Probe;

/// The chart value `isolation`.
#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub struct IsolationSettings {
    /// Guests are isolated without asking for it.
    pub enabled: bool,
    pub(crate) allow_from: Vec<IsolationRule>,
    pub(crate) allow_to: Vec<IsolationRule>,
}

impl Default for IsolationSettings {
    fn default() -> Self {
        Self {
            enabled: true,
            allow_from: Vec::new(),
            allow_to: Vec::new(),
        }
    }
}

impl FromStr for IsolationSettings {
    type Err = String;

    fn from_str(json: &str) -> Result<Self, String> {
        let settings: Self = serde_json::from_str(json).map_err(|error| error.to_string())?;
        for rule in settings.allow_from.iter().chain(&settings.allow_to) {
            match (&rule.cidr, &rule.namespace_name) {
                (None, Some(_)) => {}
                (Some(cidr), None) if cidr.parse().is_ok_and(|net: IpNet| net == net.trunc()) => {}
                (Some(cidr), None) => {
                    return Err(format!(
                        "{cidr} must be a CIDR with no host bits set, such as 203.0.113.0/24"
                    ));
                }
                _ => return Err("set exactly one of cidr and namespaceName".to_owned()),
            }
        }
        Ok(settings)
    }
}

/// A policy type.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Direction {
    Ingress,
    Egress,
}

impl Direction {
    pub(crate) const ALL: [Self; 2] = [Self::Ingress, Self::Egress];

    pub(crate) const fn as_str(self) -> &'static str {
        match self {
            Self::Ingress => "Ingress",
            Self::Egress => "Egress",
        }
    }
}

/// A NetworkPolicy that the operator did not write.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SitePolicy {
    pub(crate) selector: Selector,
    /// The number of rules in each direction that it restricts.
    pub(crate) rules: BTreeMap<Direction, usize>,
}

impl From<NetworkPolicySpec> for SitePolicy {
    fn from(spec: NetworkPolicySpec) -> Self {
        let types = spec.policy_types.unwrap_or_default();
        let counts = [
            spec.ingress.map_or(0, |rules| rules.len()),
            spec.egress.map_or(0, |rules| rules.len()),
        ];
        let rules = Direction::ALL.into_iter().zip(counts);
        Self {
            // The API server has validated the selector.
            selector: (spec.pod_selector.unwrap_or_default().try_into()).unwrap_or_default(),
            rules: rules
                .filter(|(direction, _)| types.iter().any(|name| name == direction.as_str()))
                .collect(),
        }
    }
}

/// The observed state.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct IsolationState {
    /// The other NetworkPolicies of the namespace, by name.
    pub site_policies: BTreeMap<String, SitePolicy>,
    /// The hosts' addresses, including those in the pod network.
    pub hosts: Arc<Vec<Cidr>>,
    /// The namespace of virt-api.
    pub kubevirt_namespace: Option<String>,
    /// Whether the operator is kept from the kubelet of a machine whose API server it reaches.
    pub is_enforced: Probe<bool>,
}
