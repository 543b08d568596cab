//! Endpoint types other than LoadBalancer.

use std::time::Duration;

use anyhow::Context as _;
use guestcluster_api::names;
use guestcluster_infra::faults::Fault;
use k8s_openapi::api::core::v1::{Node, Service};
use kube::Api;
use kube::api::ListParams;
use serde_json::{Value, json};

use crate::cluster::Cluster;
use crate::env::TestEnv;
use crate::wait::until;

const NAMESPACE: &str = "endpoints";

/// One-machine guests serve at ClusterIP, NodePort and External endpoints. The first shares its
/// name with a guest in another namespace and has an etcd disk. The infrastructure API server
/// restarts during its creation.
///
/// The guests take turns: two cores cannot carry them all beside the group's shared guest.
pub async fn endpoint_types(env: &TestEnv) -> anyhow::Result<()> {
    let internal = Cluster::new(env, NAMESPACE, super::PROD);
    internal.create_namespace().await?;
    let etcd = json!({ "cpu": 2, "memory": "4Gi", "etcdDisk": { "size": "2Gi" } });
    create(&internal, json!({ "type": "ClusterIP" }), etcd).await?;
    restart_api_server(env, &internal).await?;
    wait_for_first_machine(&internal).await?;
    let address = cluster_ip(&internal).await?;
    check_server(&internal, &format!("https://{address}:6443")).await?;
    check_etcd_disk(&internal).await?;
    internal.delete().await?;

    let node_port = Cluster::new(env, NAMESPACE, "ported");
    let nodes = node_addresses(env).await?;
    let node = nodes.first().context("no host has an address")?;
    let endpoint = json!({ "type": "NodePort", "host": node, "port": 31443 });
    create(&node_port, endpoint, small()).await?;
    wait_for_first_machine(&node_port).await?;
    check_server(&node_port, &format!("https://{node}:31443")).await?;
    node_port.delete().await?;

    let external = Cluster::new(env, NAMESPACE, "balanced");
    let balancer = create_load_balancer(&external).await?;
    let endpoint = json!({ "type": "External", "host": balancer });
    create(&external, endpoint, small()).await?;
    wait_for_first_machine(&external).await?;
    check_server(&external, &format!("https://{balancer}:6443")).await?;
    external.delete().await
}

fn small() -> Value {
    json!({ "cpu": 2, "memory": "4Gi" })
}

async fn create(cluster: &Cluster<'_>, endpoint: Value, machine: Value) -> anyhow::Result<()> {
    let spec = json!({ "controlPlane": {
        "replicas": 1,
        "endpoint": endpoint,
        "machine": machine,
    }});
    cluster.apply(0, &spec).await
}

async fn wait_for_first_machine(cluster: &Cluster<'_>) -> anyhow::Result<()> {
    cluster.wait_until_ready().await?;
    cluster.wait_for_nodes(1).await?;
    let machines: Vec<_> = cluster.vms().await?.into_keys().collect();
    anyhow::ensure!(
        machines == [names::machine(cluster.name, "cp", 1)],
        "{machines:?}"
    );
    Ok(())
}

/// Stops the infrastructure API server briefly once the first VM exists.
async fn restart_api_server(env: &TestEnv, cluster: &Cluster<'_>) -> anyhow::Result<()> {
    if env.infra().is_err() {
        return Ok(());
    }
    until("a VM exists", Duration::from_secs(60), || async {
        Ok((!cluster.vms().await?.is_empty()).then_some(()))
    })
    .await?;
    env.fault(Fault::StopApiServer).await?;
    tokio::time::sleep(Duration::from_secs(6)).await;
    env.fault(Fault::StartApiServer).await?;
    until(
        "the API server is back",
        Duration::from_secs(60),
        || async { cluster.get().await.map(Some) },
    )
    .await
    .map(drop)
}

/// Lists the hosts' internal IPs.
pub(crate) async fn node_addresses(env: &TestEnv) -> anyhow::Result<Vec<String>> {
    let nodes = Api::<Node>::all(env.client())
        .list(&ListParams::default())
        .await?;
    let addresses = nodes
        .items
        .into_iter()
        .filter_map(|node| node.status?.addresses);
    let internal = addresses.flatten().filter(|a| a.type_ == "InternalIP");
    Ok(internal.map(|address| address.address).collect())
}

/// Creates a user-managed load balancer in front of the control plane.
async fn create_load_balancer(cluster: &Cluster<'_>) -> anyhow::Result<String> {
    let service = json!({
        "apiVersion": "v1", "kind": "Service",
        "metadata": { "name": "own-balancer", "namespace": NAMESPACE },
        "spec": {
            "type": "LoadBalancer",
            "selector": {
                guestcluster_api::labels::CLUSTER: cluster.name,
                guestcluster_api::labels::ROLE: "control-plane",
            },
            "ports": [{ "port": 6443, "targetPort": 6443 }],
        },
    });
    let arguments = ["apply", "-f", "-"];
    let env = cluster.env;
    env.kubectl_with(&arguments, &service.to_string()).await?;
    let services = Api::<Service>::namespaced(env.client(), NAMESPACE);
    until(
        "the balancer has an address",
        Duration::from_secs(60),
        || async {
            let status = services.get("own-balancer").await?.status;
            let ingress = status.and_then(|status| status.load_balancer?.ingress);
            Ok(ingress.and_then(|ingress| ingress.into_iter().next()?.ip))
        },
    )
    .await
}

async fn cluster_ip(cluster: &Cluster<'_>) -> anyhow::Result<String> {
    let services = Api::<Service>::namespaced(cluster.env.client(), NAMESPACE);
    let service = services.get(&names::endpoint_service(cluster.name)).await?;
    service
        .spec
        .and_then(|spec| spec.cluster_ip)
        .context("no ClusterIP")
}

/// Checks that the kubeconfig and the status name this server.
async fn check_server(cluster: &Cluster<'_>, server: &str) -> anyhow::Result<()> {
    let kubeconfig = cluster.kubeconfig().await?;
    let actual = kubeconfig
        .clusters
        .into_iter()
        .find_map(|cluster| cluster.cluster?.server)
        .context("no server")?;
    anyhow::ensure!(actual == server, "{}: {actual}, not {server}", cluster.name);
    let expected = [server.trim_start_matches("https://")];
    cluster
        .wait_for_message("EndpointReady", "True", "Settled", &expected)
        .await
}

async fn check_etcd_disk(cluster: &Cluster<'_>) -> anyhow::Result<()> {
    let machine = names::machine(cluster.name, "cp", 1);
    let pvcs = cluster
        .env
        .kubectl(&["-n", NAMESPACE, "get", "pvc", "-o", "name"])
        .await?;
    let pvc = format!("persistentvolumeclaim/{}", names::etcd_disk(&machine));
    anyhow::ensure!(pvcs.lines().any(|line| line == pvc), "{pvcs}");
    if cluster.env.infra().is_err() {
        return Ok(());
    }
    let command = ["stat", "-c", "%m", "/var/lib/etcd/member"];
    let mount = cluster.env.exec(cluster.target(&machine), &command).await?;
    anyhow::ensure!(mount.trim() == "/var/lib/etcd", "etcd's data is on {mount}");
    Ok(())
}
