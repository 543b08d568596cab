//! Validates a [`MachineConfig`] before it is rendered.

use std::net::{IpAddr, Ipv4Addr};
use std::ops::RangeInclusive;

use guestcluster_api::reserved_args::{self, ReservedArgs};
use ipnet::Ipv4Net;

use crate::{Binding, Components, Error, MachineConfig, Role};

/// Label keys of the `kubernetes.io` domain that the kubelet accepts for its own Node, besides
/// the prefixes below (k8s.io/kubernetes, pkg/kubelet/apis/well_known_labels.go).
const KUBELET_LABELS: &[&str] = &[
    "beta.kubernetes.io/arch",
    "beta.kubernetes.io/instance-type",
    "beta.kubernetes.io/os",
    "failure-domain.beta.kubernetes.io/region",
    "failure-domain.beta.kubernetes.io/zone",
    "failure-domain.kubernetes.io/region",
    "failure-domain.kubernetes.io/zone",
    "kubernetes.io/arch",
    "kubernetes.io/hostname",
    "kubernetes.io/os",
    "node.kubernetes.io/instance-type",
    "topology.kubernetes.io/region",
    "topology.kubernetes.io/zone",
];
const KUBELET_LABEL_PREFIXES: &[&str] = &["kubelet.kubernetes.io", "node.kubernetes.io"];

pub(crate) fn validate(config: &MachineConfig) -> Result<(), Error> {
    validate_name("machine name", &config.name)?;
    validate_name("cluster name", &config.cluster.name)?;
    validate_endpoint(config)?;
    validate_cidrs(config)?;
    validate_service_address(config)?;
    if config.converged.is_some() && !config.role.is_control_plane() {
        return Err(Error::ConvergedWorker(config.name.clone()));
    }
    config
        .labels
        .iter()
        .try_for_each(|(key, value)| validate_kubelet_label(key, value))?;
    config
        .taints
        .iter()
        .try_for_each(|taint| node_taint(&taint.key, taint.value.as_deref().unwrap_or_default()))?;
    match &config.role {
        Role::Init { components, .. } => validate_components(components),
        Role::JoinControlPlane { .. } | Role::JoinWorker => Ok(()),
    }
}

fn invalid(what: &'static str, value: &str, expected: &'static str) -> Error {
    Error::BadValue {
        what,
        value: value.to_owned(),
        expected,
    }
}

fn is_dns_label(text: &str) -> bool {
    let inner = |c: u8| c.is_ascii_lowercase() || c.is_ascii_digit() || c == b'-';
    (1..=63).contains(&text.len())
        && text.bytes().all(inner)
        && !text.starts_with('-')
        && !text.ends_with('-')
}

/// Returns true for an RFC 1123 subdomain.
pub fn is_domain(text: &str) -> bool {
    text.len() <= 253 && text.split('.').all(is_dns_label)
}

fn validate_name(what: &'static str, name: &str) -> Result<(), Error> {
    if is_dns_label(name) {
        Ok(())
    } else {
        Err(Error::BadName {
            what,
            name: name.to_owned(),
        })
    }
}

fn validate_endpoint(config: &MachineConfig) -> Result<(), Error> {
    let endpoint = &config.cluster.endpoint;
    // Digits and dots that do not parse are a mistyped IP address, not a hostname.
    let looks_like_ip = endpoint
        .host
        .bytes()
        .all(|c| c.is_ascii_digit() || c == b'.');
    let valid = if looks_like_ip {
        endpoint.host.parse::<Ipv4Addr>().is_ok()
    } else {
        is_domain(&endpoint.host)
    };
    if !valid {
        return Err(invalid(
            "endpoint host",
            &endpoint.host,
            "an IPv4 address or a hostname",
        ));
    }
    if endpoint.port == 0 {
        return Err(invalid("endpoint port", "0", "a port from 1 to 65535"));
    }
    if is_domain(&config.cluster.dns_domain) {
        Ok(())
    } else {
        Err(invalid(
            "DNS domain",
            &config.cluster.dns_domain,
            "a domain such as cluster.local",
        ))
    }
}

/// Parses a canonical CIDR. `ipnet` alone would accept host bits and leading zeros.
fn parse_cidr(text: &str, prefixes: RangeInclusive<u8>) -> Option<Ipv4Net> {
    let net: Ipv4Net = text.parse().ok()?;
    (net.trunc().to_string() == text && prefixes.contains(&net.prefix_len())).then_some(net)
}

/// Enforces kubeadm's limits: each Node gets a /24 of the pod CIDR, for at most 2^16 Nodes. The
/// service CIDR has at most 20 host bits and at least 10 addresses.
fn validate_cidrs(config: &MachineConfig) -> Result<(), Error> {
    let (pods, services) = (&config.cluster.pod_cidr, &config.cluster.service_cidr);
    let Some(pod_net) = parse_cidr(pods, 8..=24) else {
        let expected = "an IPv4 CIDR from /8 to /24 with no host bits set";
        return Err(invalid("pod CIDR", pods, expected));
    };
    let Some(service_net) = parse_cidr(services, 12..=28) else {
        let expected = "an IPv4 CIDR from /12 to /28 with no host bits set";
        return Err(invalid("service CIDR", services, expected));
    };
    if pod_net.contains(&service_net) || service_net.contains(&pod_net) {
        return Err(Error::OverlappingRanges {
            pods: pods.clone(),
            services: services.clone(),
        });
    }
    Ok(())
}

fn validate_service_address(config: &MachineConfig) -> Result<(), Error> {
    let required = config.role.is_control_plane() || config.cluster.binding == Binding::Masquerade;
    match config.service_address {
        None if required => Err(Error::MissingServiceAddress(config.name.clone())),
        Some(_) if !required => Err(Error::NeedlessServiceAddress(config.name.clone())),
        Some(address) if address.is_loopback() || address.is_unspecified() => Err(invalid(
            "service address",
            &address.to_string(),
            "a ClusterIP",
        )),
        Some(_) | None => Ok(()),
    }
}

/// Returns true if a kubelet may set this label on its own Node.
pub fn is_kubelet_label(key: &str) -> bool {
    let domain = key.split_once('/').map_or("", |(domain, _)| domain);
    let within = |suffix: &str| {
        domain == suffix
            || domain
                .strip_suffix(suffix)
                .is_some_and(|rest| rest.ends_with('.'))
    };
    let reserved = within("kubernetes.io") || within("k8s.io");
    let allowed =
        KUBELET_LABELS.contains(&key) || KUBELET_LABEL_PREFIXES.iter().any(|prefix| within(prefix));
    !reserved || allowed
}

/// Validates the syntax of a Node label.
pub fn node_label(key: &str, value: &str) -> Result<(), Error> {
    validate_label_key("label key", key)?;
    validate_label_value("label value", value)
}

/// Validates the syntax of a Node taint.
pub fn node_taint(key: &str, value: &str) -> Result<(), Error> {
    validate_label_key("taint key", key)?;
    validate_label_value("taint value", value)
}

fn validate_kubelet_label(key: &str, value: &str) -> Result<(), Error> {
    node_label(key, value)?;
    if is_kubelet_label(key) {
        Ok(())
    } else {
        Err(Error::ForbiddenLabel(key.to_owned()))
    }
}

fn is_qualified(text: &str) -> bool {
    let inner = |c: u8| c.is_ascii_alphanumeric() || b"-_.".contains(&c);
    let ends = |c: Option<&u8>| c.is_some_and(u8::is_ascii_alphanumeric);
    let bytes = text.as_bytes();
    bytes.len() <= 63
        && bytes.iter().copied().all(inner)
        && ends(bytes.first())
        && ends(bytes.last())
}

fn validate_label_key(what: &'static str, key: &str) -> Result<(), Error> {
    let valid = match key.split_once('/') {
        None => is_qualified(key),
        Some((domain, rest)) => is_domain(domain) && is_qualified(rest),
    };
    if valid {
        Ok(())
    } else {
        Err(invalid(
            what,
            key,
            "a qualified name such as example.com/pool",
        ))
    }
}

fn validate_label_value(what: &'static str, value: &str) -> Result<(), Error> {
    if value.is_empty() || is_qualified(value) {
        Ok(())
    } else {
        Err(invalid(
            what,
            value,
            "at most 63 letters, digits, `-`, `_` or `.`",
        ))
    }
}

fn validate_components(components: &Components) -> Result<(), Error> {
    for san in &components.cert_sans {
        let domain = san.strip_prefix("*.").unwrap_or(san);
        if san.parse::<IpAddr>().is_err() && !is_domain(domain) {
            return Err(invalid(
                "certificate SAN",
                san,
                "an IP address or a hostname",
            ));
        }
    }
    for (reserved, args) in [
        (reserved_args::API_SERVER, &components.api_server),
        (
            reserved_args::CONTROLLER_MANAGER,
            &components.controller_manager,
        ),
        (reserved_args::SCHEDULER, &components.scheduler),
        (reserved_args::ETCD, &components.etcd),
    ] {
        for (name, value) in args {
            validate_arg(&reserved, name, value)?;
        }
    }
    Ok(())
}

/// Rejects an `extraArgs` entry that is malformed or overrides a reserved flag.
pub fn validate_arg(reserved: &ReservedArgs, name: &str, value: &str) -> Result<(), Error> {
    argument(name, value)?;
    if reserved.names.contains(&name) {
        return Err(Error::ReservedArgument {
            component: reserved.component,
            argument: name.to_owned(),
        });
    }
    Ok(())
}

/// Validates the syntax of an `extraArgs` entry.
pub fn argument(name: &str, value: &str) -> Result<(), Error> {
    let lower = |c: u8| c.is_ascii_lowercase() || c.is_ascii_digit() || b"-.".contains(&c);
    if name.is_empty() || name.starts_with('-') || !name.bytes().all(lower) {
        let expected = "a flag name without leading dashes";
        return Err(invalid("argument", name, expected));
    }
    if value.chars().any(char::is_control) {
        return Err(invalid("argument value", value, "one line of text"));
    }
    Ok(())
}
