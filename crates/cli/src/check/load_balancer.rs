//! Checks that the guest's endpoint gets an address, and takes no port of the hosts.

use std::net::IpAddr;

use guestcluster_operator::cache::load_balancing::{LoadBalancer, detect};
use guestcluster_planner::model::site::load_balancing::{
    LoadBalancing, REQUESTED_ADDRESS, requested_addresses,
};
use kube::api::DynamicObject;
use serde_json::{Value, json};

use super::finding::{Outcome, Unknown, names};
use super::network::cilium_config;
use super::snapshot::{Read, Snapshot, items};
use super::{hosts, platform};
use crate::shape::Shape;

const FIX: &str = "make sure that a load balancer such as MetalLB has free addresses; or set \
                   controlPlane.endpoint.type to NodePort, ClusterIP or External";
const ASK: &str =
    "give each guest a free address of the hosts' network, and its Services fixed addresses";

/// Returns what the operator detects.
fn detected(cluster: &Snapshot) -> Read<LoadBalancing> {
    let services = cluster.load_balancers.as_ref()?.iter().cloned();
    let services: Vec<_> = services.map(LoadBalancer::from).collect();
    let hosts: Vec<_> = cluster.nodes.as_ref()?.iter().collect();
    Ok(detect(
        &hosts,
        &services.iter().collect::<Vec<_>>(),
        &cluster.settings().load_balancers,
    ))
}

/// Adds Cilium's configuration, which the operator does not read.
pub fn behaviour(cluster: &Snapshot) -> Read<LoadBalancing> {
    let mut site = detected(cluster)?;
    if cilium_sets(cluster, "default-lb-service-ipam", "nodeipam")
        && cluster.settings().load_balancers.on_hosts.is_none()
    {
        site.on_hosts.insert(String::new());
    }
    Ok(site)
}

fn cilium_sets(cluster: &Snapshot, key: &str, value: &str) -> bool {
    cilium_config(cluster).is_ok_and(|config| config.is_some_and(|config| config[key] == value))
}

pub fn check(cluster: &Snapshot, guest: &Shape) -> Read<Outcome> {
    let site = behaviour(cluster)?;
    let mut outcome = if !guest.has_load_balancer() {
        Outcome::pass("not needed for this endpoint")
    } else if site.is_on_hosts(None) {
        on_hosts(cluster, &site, guest)?
    } else if let Some(address) = requested_addresses(&endpoint(guest)).next() {
        requested(cluster, &site, address)?
    } else if site.only_on_request {
        on_request(cluster)?
    } else {
        from_pool(cluster)?
    };
    if site != detected(cluster)? {
        outcome = outcome.value("loadBalancers.hostAddresses", "Always");
    }
    let forced = cluster.operator_flag("--force-cluster-traffic-policy");
    if cilium_sets(cluster, "enable-l2-announcements", "true")
        && forced.is_ok_and(|uses| uses.is_empty())
    {
        outcome = outcome.value("loadBalancers.forceClusterTrafficPolicy", true);
    }
    Ok(outcome)
}

/// The flags of an endpoint that works without a load balancer.
fn node_port(cluster: &Snapshot) -> Read<[String; 2]> {
    let mut all = hosts::vm_hosts(cluster)?
        .into_iter()
        .flat_map(|host| &host.status.addresses);
    let first = all.find(|entry| entry.type_ == "InternalIP" && !entry.address.contains(':'));
    let host = first.map_or("HOST_ADDRESS", |entry| &entry.address);
    Ok([
        "--endpoint-type=NodePort".to_owned(),
        format!("--endpoint-host={host}"),
    ])
}

fn on_hosts(cluster: &Snapshot, site: &LoadBalancing, guest: &Shape) -> Read<Outcome> {
    const HOST: &str = "to survive the loss of a host, make --endpoint-host a DNS name of several";
    let message = "load balancers use the hosts' own addresses";
    Ok(match site.conflict(&endpoint(guest), &[]) {
        Some(conflict) => Outcome::fail(conflict, format!("use a NodePort endpoint; {HOST}"))
            .flags(node_port(cluster)?),
        None if guest.endpoint_host.is_none() => Outcome::warn(message, HOST),
        None => Outcome::pass(message),
    })
}

fn endpoint(guest: &Shape) -> Value {
    json!({
        "metadata": { "annotations": guest.annotations() },
        "spec": { "type": "LoadBalancer", "ports": [{ "port": guest.endpoint_port.unwrap_or(6443) }] },
    })
}

fn requested(cluster: &Snapshot, site: &LoadBalancing, address: &str) -> Read<Outcome> {
    let has_it = |service: &&DynamicObject| {
        items(&service.data["status"]["loadBalancer"]["ingress"])
            .any(|entry| entry["ip"] == address)
    };
    let problem = match cluster.load_balancers.as_ref()?.iter().find(has_it) {
        Some(service) => format!("belongs to Service {}", names([service])),
        None if site.host_addresses.contains(address) => "belongs to a host".to_owned(),
        None if address.parse::<IpAddr>().is_err() => "is no IP address".to_owned(),
        None => {
            return Ok(Outcome::pass(format!(
                "the guest asks for {address}, which no host or Service has"
            )));
        }
    };
    Ok(Outcome::fail(format!("{address} {problem}"), ASK))
}

fn on_request(cluster: &Snapshot) -> Read<Outcome> {
    Ok(match platform::recognise(cluster)? {
        Some(platform) if platform.lacks_allocator && !cluster.serves("metallb.io")? => {
            Outcome::fail(
                format!(
                    "on {}, a Service gets an address only on request",
                    platform.name
                ),
                ASK,
            )
            .flags([format!(
                "--endpoint-annotation={REQUESTED_ADDRESS}=FREE_ADDRESS"
            )])
        }
        _ => Unknown::new(
            "every Service with an address has asked for it, so others may get none",
            "try it with --live, or ask for an address with --endpoint-annotation",
        )
        .into(),
    })
}

fn from_pool(cluster: &Snapshot) -> Read<Outcome> {
    let has_address =
        |service: &&DynamicObject| !service.data["status"]["loadBalancer"]["ingress"][0].is_null();
    let services = cluster.load_balancers.as_ref()?.iter();
    // A Service with a class says nothing about the default implementation.
    let (served, pending): (Vec<_>, Vec<_>) = services
        .filter(|service| service.data["spec"]["loadBalancerClass"].is_null())
        .partition(has_address);
    let outcome = if !pending.is_empty() {
        Outcome::warn(
            format!("Services without an address: {}", names(pending)),
            FIX,
        )
    } else if served.is_empty() {
        let message = "there is no LoadBalancer Service of the default class to judge by";
        Unknown::new(message, format!("try it with --live; {FIX}")).into()
    } else {
        Outcome::pass("LoadBalancer Services have addresses")
    };
    let may_be_missing = served.is_empty() && !cluster.serves("metallb.io")?;
    Ok(outcome.flags(node_port(cluster)?.into_iter().filter(|_| may_be_missing)))
}
