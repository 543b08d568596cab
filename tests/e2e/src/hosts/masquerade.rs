//! A guest that can live-migrate, with masquerade binding and ReadWriteMany disks.

use std::time::Duration;

use anyhow::Context as _;
use guestcluster_api::labels;
use k8s_openapi::api::core::v1::Pod;
use kube::api::ListParams;
use kube::{Api, Client};
use serde_json::{Value, json};

use crate::cluster::Cluster;
use crate::env::TestEnv;
use crate::wait::until;

const NAMESPACE: &str = "masquerade";
/// Timeout for Pods to start and become reachable.
const POD_TIMEOUT: Duration = Duration::from_secs(120);

/// In a 1 + 1 guest, kubelets are reachable at their Service IPs, Pods are reachable across Nodes,
/// and KubeVirt reports both VMs as migratable.
pub async fn masquerade_guest(env: &TestEnv) -> anyhow::Result<()> {
    let cluster = Cluster::new(env, NAMESPACE, "mobile");
    cluster.apply(0, &migratable_spec(1)).await?;
    cluster.wait_until_healthy(1, 1).await?;
    check_node_ips(&cluster).await?;
    check_pod_network(&cluster).await?;
    cluster
        .wait_for_condition("LiveMigratable", "True", "Migratable")
        .await?;
    let arguments = [
        "-n",
        NAMESPACE,
        "delete",
        "guestcluster",
        "--all",
        "--timeout=180s",
    ];
    env.kubectl(&arguments).await.map(drop)
}

/// Builds the spec of a migratable guest with one worker.
pub(crate) fn migratable_spec(control_plane: usize) -> Value {
    let shared =
        json!({ "cpu": 2, "memory": "4Gi", "rootDisk": { "accessMode": "ReadWriteMany" } });
    json!({
        "network": { "machine": { "binding": "Masquerade" } },
        "controlPlane": { "replicas": control_plane, "machine": shared },
        "workers": [{ "name": "general", "replicas": 1, "machine": shared }],
    })
}

/// Each Node's InternalIP is its Service's IP, and launcher Pods have the stable-address label.
async fn check_node_ips(cluster: &Cluster<'_>) -> anyhow::Result<()> {
    for (name, node) in cluster.nodes().await? {
        let path = "jsonpath={.spec.clusterIP}";
        let arguments = ["-n", NAMESPACE, "get", "service", &name, "-o", path];
        let service = cluster.env.kubectl(&arguments).await?;
        let addresses = node.status.and_then(|status| status.addresses);
        let mut addresses = addresses.unwrap_or_default().into_iter();
        let internal = addresses.find(|address| address.type_ == "InternalIP");
        let internal = internal.map(|address| address.address);
        anyhow::ensure!(
            internal.as_ref() == Some(&service),
            "{name} has {internal:?}, its Service {service}"
        );
    }
    for (machine, pod) in cluster.launchers().await? {
        let labels = pod.metadata.labels.unwrap_or_default();
        let label = labels.get(labels::STABLE_ADDRESS);
        anyhow::ensure!(
            label.is_some_and(|value| value == labels::STABLE_ADDRESS_SERVICE),
            "{machine} is labelled {label:?}"
        );
    }
    Ok(())
}

/// A Pod on each Node serves its log and is reachable from both machines.
pub(crate) async fn check_pod_network(cluster: &Cluster<'_>) -> anyhow::Result<()> {
    let guest = cluster.guest().await?;
    let request = http::Request::patch(
        "/apis/apps/v1/namespaces/default/daemonsets/hello?fieldManager=e2e&force=true",
    )
    .header("Content-Type", "application/apply-patch+yaml")
    .body(serde_json::to_vec(&daemon_set())?)?;
    guest.request::<Value>(request).await?;
    let pods = Api::<Pod>::namespaced(guest.clone(), "default");
    let selector = ListParams::default().labels("app=hello");
    until("a Pod runs on each Node", POD_TIMEOUT, || async {
        let found = pods.list(&selector).await?.items;
        let has_ip = |pod: &&Pod| pod.status.as_ref().is_some_and(|s| s.pod_ip.is_some());
        Ok((found.iter().filter(has_ip).count() == 2).then_some(()))
    })
    .await?;
    // A Pod gets another address when its machine restarts.
    until(
        "each Pod is reachable from each machine",
        POD_TIMEOUT,
        || async {
            for pod in pods.list(&selector).await?.items {
                let address = pod.status.and_then(|status| status.pod_ip);
                let url = format!("http://{}:8080/", address.context("no address")?);
                for machine in cluster.vms().await?.into_keys() {
                    let argv = ["curl", "--silent", "--fail", "--max-time", "5", &*url];
                    let response = cluster.env.exec(cluster.target(&machine), &argv).await?;
                    anyhow::ensure!(
                        response.contains("hello"),
                        "{machine} got {response:?} from {url}"
                    );
                }
                wait_for_log(&guest, &pod.metadata.name.context("no name")?).await?;
            }
            Ok(Some(()))
        },
    )
    .await
}

/// Reading a log shows that the API server reaches the kubelet.
async fn wait_for_log(guest: &Client, pod: &str) -> anyhow::Result<()> {
    until(
        &format!("the log of {pod} is readable"),
        POD_TIMEOUT,
        || async {
            let path = format!("/api/v1/namespaces/default/pods/{pod}/log");
            let request = http::Request::get(path).body(Vec::new())?;
            let log = guest.request_text(request).await?;
            Ok(log.contains("serving").then_some(()))
        },
    )
    .await
}

fn daemon_set() -> Value {
    let labels = json!({ "app": "hello" });
    let serve = "echo serving; echo hello > /tmp/index.html; exec httpd -f -p 8080 -h /tmp";
    json!({
        "apiVersion": "apps/v1", "kind": "DaemonSet", "metadata": { "name": "hello" },
        "spec": {
            "selector": { "matchLabels": labels },
            "template": {
                "metadata": { "labels": labels },
                "spec": {
                    "terminationGracePeriodSeconds": 1,
                    "tolerations": [{ "operator": "Exists" }],
                    "containers": [{
                        "name": "hello",
                        "image": "registry.local/busybox:1",
                        "imagePullPolicy": "IfNotPresent",
                        "command": ["/bin/sh", "-c", serve],
                    }],
                },
            },
        },
    })
}
