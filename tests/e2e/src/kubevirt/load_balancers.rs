//! The API endpoint and mirrored Services behind MetalLB, as a client outside the cluster sees them.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use guestcluster_infra::addresses::EXTERNAL_CLIENT;
use serde_json::json;

use super::{Vm, lifecycle};
use crate::env::TestEnv;
use crate::infrastructure::source_ranges::{LISTED, UNLISTED, connects};
use crate::kubectl::kubectl;
use crate::services::app;

/// Contains `LISTED` and the tests' own client.
const RANGE: &str = "203.0.113.0/24";

fn guest(env: &TestEnv) -> Vm<'_> {
    Vm::new(env, "balanced")
}

/// A bridged guest whose only machine also runs the application.
pub async fn create_balanced(env: &TestEnv) -> Result<()> {
    let vm = guest(env);
    let spec = json!({ "loadBalancers": { "enabled": true } });
    vm.apply(&spec).await?;
    vm.wait_for_console("bootstrap succeeded").await?;
    lifecycle::wait_until_ready(&vm).await
}

/// A host answers ARP for the address in the kubeconfig, so requests take no shortcut on the router.
pub async fn metallb_announces_the_endpoint(env: &TestEnv) -> Result<()> {
    let vm = guest(env);
    let endpoint = endpoint(&vm).await?;
    vm.wait("the endpoint answers", || vm.cluster.nodes())
        .await?;
    let host = announcer(env, &endpoint.ip().to_string()).await?;
    vm.report(&format!("{host} announces {endpoint}"));
    Ok(())
}

/// The hosts drop other clients, but not the machine, whose address the spec does not list.
pub async fn endpoint_source_ranges(env: &TestEnv) -> Result<()> {
    let vm = guest(env);
    let endpoint = endpoint(&vm).await?;
    ensure!(connects(env, UNLISTED, endpoint).await?);
    let ranges = json!({ "controlPlane": { "endpoint": { "sourceRanges": [RANGE] } } });
    vm.cluster.edit(&ranges).await?;
    wait_for_ranges(&vm, endpoint).await?;
    let from_machine =
        format!("curl -ksm 60 https://{endpoint}/version -o /dev/null -w %{{http_code}}");
    vm.prints(&from_machine, "200").await?;
    vm.wait("GuestCluster Ready", || vm.cluster.ensure_settled())
        .await
}

/// HTTP and DNS work with both policies. With `Local`, the VM's host announces the address, and the
/// application sees the client's.
pub async fn traffic_policies(env: &TestEnv) -> Result<()> {
    let vm = guest(env);
    vm.wait("the application is ready", || app::deploy(&vm.cluster))
        .await?;
    for (name, policy) in [(app::NAME, "Cluster"), ("local", "Local")] {
        let ip = publish(&vm, name, &json!({ "externalTrafficPolicy": policy })).await?;
        let client = vm.wait("a reply over UDP", || app::client_address(ip));
        let (client, host) = (client.await?, announcer(env, &ip.to_string()).await?);
        vm.report(&format!(
            "{policy}: {host} announces {ip}, and the client is {client}"
        ));
        ensure!((client == EXTERNAL_CLIENT) == (policy == "Local"));
        ensure!(policy == "Cluster" || host == vm.cluster.host_of(&vm.machine).await?);
    }
    vm.wait_for_condition("LoadBalancersReady", "True", "")
        .await
}

/// The hosts enforce a guest Service's source ranges.
pub async fn service_source_ranges(env: &TestEnv) -> Result<()> {
    let vm = guest(env);
    let ip = publish(&vm, app::NAME, &json!({})).await?;
    ensure!(connects(env, UNLISTED, (ip, 80).into()).await?);
    publish(
        &vm,
        app::NAME,
        &json!({ "loadBalancerSourceRanges": [RANGE] }),
    )
    .await?;
    wait_for_ranges(&vm, (ip, 80).into()).await
}

/// MetalLB stops announcing the addresses of a deleted guest.
pub async fn deletion_releases_addresses(env: &TestEnv) -> Result<()> {
    let vm = guest(env);
    let announced = || kubectl(env, "get servicel2statuses -A -o name");
    ensure!(!announced().await?.is_empty(), "nothing is announced");
    vm.cluster.delete().await?;
    vm.wait("nothing is announced", || async {
        let left = announced().await?;
        ensure!(left.is_empty(), "{left}");
        Ok(())
    })
    .await
}

async fn endpoint(vm: &Vm<'_>) -> Result<SocketAddr> {
    let url = vm.cluster.guest_config().await?.cluster_url;
    Ok(url.authority().context("no endpoint")?.as_str().parse()?)
}

/// Applies a Service, and returns its address once a page arrives through it.
pub(super) async fn publish(vm: &Vm<'_>, name: &str, spec: &serde_json::Value) -> Result<Ipv4Addr> {
    vm.wait(&format!("Service {name} serves a page"), || async {
        let services = app::services(&vm.cluster).await?;
        app::expose(&services, name, &json!({ "spec": spec })).await?;
        let ip = app::address(&services, name).await?;
        app::fetch((ip, 80).into()).await.map(|_| ip)
    })
    .await
}

async fn wait_for_ranges(vm: &Vm<'_>, address: SocketAddr) -> Result<()> {
    vm.wait("only the listed client connects", || async {
        ensure!(!connects(vm.cluster.env, UNLISTED, address).await?);
        ensure!(connects(vm.cluster.env, LISTED, address).await?);
        Ok(())
    })
    .await
}

/// Returns the host whose MAC the router has learnt for `ip`.
pub(super) async fn announcer(env: &TestEnv, ip: &str) -> Result<String> {
    let mac = async |ip: &str| {
        let entry = env
            .run(Path::new("ip"), &["neighbour", "show", ip], "")
            .await?;
        let mut words = entry.split(' ').skip_while(|word| *word != "lladdr");
        let mac = words.nth(1).map(str::to_owned);
        mac.with_context(|| format!("nobody answered ARP for {ip}"))
    };
    let announced = mac(ip).await?;
    let hosts =
        "get nodes --no-headers -o custom-columns=:metadata.name,:status.addresses[0].address";
    for line in kubectl(env, hosts).await?.lines() {
        let (host, address) = line.split_once(' ').context("no address")?;
        if mac(address.trim()).await? == announced {
            return Ok(host.to_owned());
        }
    }
    anyhow::bail!("{announced} is not the MAC of a host")
}
