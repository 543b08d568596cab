//! Checks that the endpoint can be kept: every kubeconfig and certificate refers to it.

use std::collections::BTreeMap;
use std::net::IpAddr;

use guestcluster_api::labels;
use serde_json::Value;

use super::verdict::{Input, Reason, Verdict};
use crate::adopt::convert;
use crate::adopt::observed::kind_and_name;
use crate::capi;
use crate::import::value::{list, parsed, text};

pub(super) fn check(input: &Input<'_>, verdict: &mut Verdict) {
    let Some(cluster) = input.observed.cluster() else {
        return;
    };
    let Some((host, port)) = convert::endpoint(cluster) else {
        verdict.add(
            Reason::Endpoint,
            kind_and_name(cluster),
            "controlPlaneEndpoint has no host or port",
            "wait for CAPK to set it",
        );
        return;
    };
    let Some(service) = input.observed.endpoint_service() else {
        let name = capi::endpoint_service(&input.observed.name);
        verdict.add(
            Reason::Endpoint,
            kind_and_name(cluster),
            format!("Service {name} not found"),
            "let CAPK recreate it, and check that the guest's endpoint is reachable",
        );
        return;
    };
    selector(input, service, verdict);
    address(input, service, &host, port, verdict);
}

/// Formats `host:port`, with an IPv6 address in brackets and in its canonical form.
fn authority(host: &str, port: impl std::fmt::Display) -> String {
    match host.trim_matches(['[', ']']).parse() {
        Ok(IpAddr::V6(address)) => format!("[{address}]:{port}"),
        Ok(IpAddr::V4(_)) | Err(_) => format!("{host}:{port}"),
    }
}

/// A recreated Service has a new address. A user-managed endpoint in front of it is fine if the
/// guest is reachable there.
fn address(input: &Input<'_>, service: &Value, host: &str, port: i32, verdict: &mut Verdict) {
    let endpoint = authority(host, port);
    if addresses(service)
        .iter()
        .any(|address| authority(address, port) == endpoint)
    {
        return;
    }
    let probed = input.observed.guest.known();
    let probed = probed.and_then(|guest| guest.server.rsplit_once(':'));
    let is_reachable = probed.is_some_and(|(host, port)| authority(host, port) == endpoint);
    let problem = format!(
        "endpoint {endpoint} is not among its addresses ({})",
        addresses(service).join(", ")
    );
    let (reason, remedy) = if host.parse::<IpAddr>().is_ok() && !is_reachable {
        (
            Reason::Endpoint,
            "restore the address that the guest's certificates and kubelets use",
        )
    } else {
        (
            Reason::ForeignEndpoint,
            "keep the endpoint routed to the control plane; the operator does not manage it",
        )
    };
    verdict.add(reason, kind_and_name(service), problem, remedy);
}

/// New machines must be selected by the same labels.
fn selector(input: &Input<'_>, service: &Value, verdict: &mut Verdict) {
    let selector: BTreeMap<String, String> = parsed(service, "/spec/selector");
    let mut desired = [
        (labels::CAPI_ROLE, "control-plane"),
        (labels::CAPI_CLUSTER, &*input.observed.name),
    ]
    .into_iter();
    if !desired.all(|(key, value)| selector.get(key).is_some_and(|found| found == value)) {
        verdict.add(
            Reason::Endpoint,
            kind_and_name(service),
            "does not select this Cluster's control plane by CAPK's labels",
            "restore CAPK's selector",
        );
    }
}

/// Returns the Service's IPs and hostnames.
fn addresses(service: &Value) -> Vec<String> {
    let cluster_ip = text(service, "/spec/clusterIP");
    let balancers = list(service, "/status/loadBalancer/ingress").iter();
    let balancers =
        balancers.filter_map(|ingress| text(ingress, "/ip").or_else(|| text(ingress, "/hostname")));
    balancers.chain(cluster_ip).collect()
}
