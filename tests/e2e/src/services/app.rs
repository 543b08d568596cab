//! A test application that serves HTTP and DNS from images in the node image, and its clients.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use anyhow::Context as _;
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::core::v1::Service;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::Api;
use kube::api::{Patch, PatchParams};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpSocket, UdpSocket};
use tokio::time::timeout;

use crate::cluster::{Cluster, merge};
use crate::wait::until;

/// Name of the Deployment, and value of its label `app`.
pub(crate) const NAME: &str = "web";
/// Time for a change to take effect.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(90);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

fn params() -> PatchParams {
    PatchParams::apply("e2e").force()
}

/// Runs two replicas under a PodDisruptionBudget in the namespace `default`.
pub(crate) async fn deploy(cluster: &Cluster<'_>) -> anyhow::Result<()> {
    deploy_with(cluster, |_| {}).await
}

/// Like [`deploy`], for emulated Nodes: without DNS, and with time for their slow proxies.
pub(crate) async fn deploy_light(cluster: &Cluster<'_>) -> anyhow::Result<()> {
    deploy_with(cluster, |containers| {
        let mut http = containers[0].take();
        http["readinessProbe"]["periodSeconds"] = json!(10);
        http["lifecycle"]["preStop"]["sleep"]["seconds"] = json!(20);
        *containers = json!([http]);
    })
    .await
}

async fn deploy_with(cluster: &Cluster<'_>, change: fn(&mut Value)) -> anyhow::Result<()> {
    let guest = cluster.guest().await?;
    let coredns = Api::<Deployment>::namespaced(guest.clone(), "kube-system");
    let coredns = json!(coredns.get("coredns").await?);
    let mut manifest = deployment(&coredns["spec"]["template"]["spec"]["containers"][0]["image"]);
    change(&mut manifest["spec"]["template"]["spec"]["containers"]);
    let deployments = Api::<Deployment>::namespaced(guest.clone(), "default");
    deployments
        .patch(NAME, &params(), &Patch::Apply(manifest))
        .await?;
    let budget = json!({
        "apiVersion": "policy/v1", "kind": "PodDisruptionBudget", "metadata": { "name": NAME },
        "spec": { "minAvailable": 1, "selector": { "matchLabels": { "app": NAME } } },
    });
    Api::<PodDisruptionBudget>::namespaced(guest, "default")
        .patch(NAME, &params(), &Patch::Apply(budget))
        .await?;
    until("the application is ready", TIMEOUT, || async {
        let status = deployments.get(NAME).await?.status.unwrap_or_default();
        Ok((status.ready_replicas == Some(2)).then_some(()))
    })
    .await
}

fn deployment(coredns_image: &Value) -> Value {
    let labels = json!({ "app": NAME });
    let serve = "echo \"Hello from $NODE\" > /tmp/index.html; trap exit TERM; \
                 httpd -f -p 8080 -h /tmp & wait";
    let node = json!({ "fieldRef": { "fieldPath": "spec.nodeName" } });
    let http = json!({
        "name": "http",
        "image": "registry.local/busybox:1",
        "command": ["/bin/sh", "-c", serve],
        "env": [{ "name": "NODE", "valueFrom": node }],
        "readinessProbe": { "tcpSocket": { "port": 8080 }, "periodSeconds": 2, "timeoutSeconds": 5 },
        // Keep serving until the proxies have removed the Pod.
        "lifecycle": { "preStop": { "sleep": { "seconds": 5 } } },
    });
    // Without a Corefile, CoreDNS answers every query with the client's address.
    let dns = json!({ "name": "dns", "image": coredns_image, "args": ["-dns.port=5353"], "lifecycle": http["lifecycle"] });
    json!({
        "apiVersion": "apps/v1", "kind": "Deployment", "metadata": { "name": NAME },
        "spec": {
            "replicas": 2,
            "selector": { "matchLabels": labels },
            "template": { "metadata": { "labels": labels }, "spec": { "containers": [http, dns] } },
        },
    })
}

/// Returns the Services of the guest's namespace `default`.
pub(crate) async fn services(cluster: &Cluster<'_>) -> anyhow::Result<Api<Service>> {
    Ok(Api::namespaced(cluster.guest().await?, "default"))
}

/// Applies a LoadBalancer Service for 80/TCP and 53/UDP, with `extra` merged over it.
pub(crate) async fn expose(api: &Api<Service>, name: &str, extra: &Value) -> anyhow::Result<()> {
    let mut service = json!({
        "apiVersion": "v1", "kind": "Service", "metadata": { "name": name },
        "spec": {
            "type": "LoadBalancer",
            "selector": { "app": NAME },
            "ports": [
                { "name": "http", "port": 80, "targetPort": 8080, "protocol": "TCP" },
                { "name": "dns", "port": 53, "targetPort": 5353, "protocol": "UDP" },
            ],
        },
    });
    merge(&mut service, extra);
    api.patch(name, &params(), &Patch::Apply(service)).await?;
    Ok(())
}

/// Returns the address in a Service's status.
pub(crate) async fn address(api: &Api<Service>, name: &str) -> anyhow::Result<Ipv4Addr> {
    let status = json!(api.get(name).await?.status);
    let ip = status["loadBalancer"]["ingress"][0]["ip"].as_str();
    Ok(ip
        .with_context(|| format!("Service {name} has no address: {status}"))?
        .parse()?)
}

/// Deploys and exposes the application, and returns its address once a page arrives through it.
pub(crate) async fn publish(
    cluster: &Cluster<'_>,
    name: &str,
    extra: &Value,
) -> anyhow::Result<Ipv4Addr> {
    deploy(cluster).await?;
    let api = services(cluster).await?;
    expose(&api, name, extra).await?;
    until(
        &format!("Service {name} serves a page"),
        TIMEOUT,
        || async {
            let ip = address(&api, name).await?;
            // conntrack ties the port of a refused attempt to its backend for two minutes. Linux gives
            // odd ports to `bind` and even ones to `connect`, so no later request inherits that.
            let socket = TcpSocket::new_v4()?;
            socket.bind((Ipv4Addr::UNSPECIFIED, 0).into())?;
            fetch_from(socket, (ip, 80).into(), REQUEST_TIMEOUT).await?;
            Ok(Some(ip))
        },
    )
    .await
}

/// Fetches the page over a new connection, and returns the Node that served it.
pub(crate) async fn fetch(address: SocketAddr) -> anyhow::Result<String> {
    fetch_from(TcpSocket::new_v4()?, address, REQUEST_TIMEOUT).await
}

pub(crate) async fn fetch_from(
    socket: TcpSocket,
    address: SocketAddr,
    limit: Duration,
) -> anyhow::Result<String> {
    let request = async {
        let mut stream = socket.connect(address).await?;
        stream.write_all(b"GET / HTTP/1.0\r\n\r\n").await?;
        let mut response = String::new();
        stream.read_to_string(&mut response).await?;
        let page = response.split_once("Hello from ");
        let (_, node) = page.with_context(|| format!("unexpected response {response:?}"))?;
        Ok(node.trim().to_owned())
    };
    timeout(limit, request).await?
}

/// Sends a DNS query over UDP, and returns the client address that the application saw.
pub(crate) async fn client_address(ip: Ipv4Addr) -> anyhow::Result<Ipv4Addr> {
    const QUERY: &[u8] = b"\0\x01\0\0\0\x01\0\0\0\0\0\0\x04test\0\0\x01\0\x01";
    /// Type A, class IN, TTL 0 and length 4.
    const RECORD: &[u8] = b"\0\x01\0\x01\0\0\0\0\0\x04";
    let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).await?;
    socket.connect((ip, 53)).await?;
    socket.send(QUERY).await?;
    let mut reply = [0; 512];
    timeout(REQUEST_TIMEOUT, socket.recv(&mut reply)).await??;
    let mut windows = reply.windows(RECORD.len() + 4);
    let octets = windows.find_map(|window| window.strip_prefix(RECORD));
    Ok(<[u8; 4]>::try_from(octets.context("the reply has no A record")?)?.into())
}
