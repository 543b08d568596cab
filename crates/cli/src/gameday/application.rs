//! An application behind a load balancer, which shows what the guest's users would see.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use guestcluster_api::spec::Topology;
use guestcluster_runtime::prober::Prober;
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::core::v1::{ConfigMap, Pod, Service};
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::{Api, Client};
use serde_json::{Value, json};

use super::guest::{Guest, guest_error};
use crate::connection::list;

const NAME: &str = "gameday-app";
const PORT: u16 = 8080;
pub(super) const METRICS_PORT: u16 = 9153;
const TIMEOUT: Duration = Duration::from_secs(180);
/// The application must serve this long without a failure before an experiment starts.
const STEADY: Duration = Duration::from_secs(3);

/// Deploys the application, and probes it once it serves. An error says why it cannot be measured.
pub(super) async fn probe(guest: &Guest, has_metrics: bool) -> Result<Prober> {
    Ok(prober(&serve(guest, has_metrics).await?))
}

fn prober(host: &str) -> Prober {
    Prober::http(host.to_owned(), 80, "/health")
}

/// Deploys the application, and returns its address once it serves.
pub(super) async fn serve(guest: &Guest, has_metrics: bool) -> Result<String> {
    let cluster = guest.in_force().await?;
    let (spec, status) = (cluster.running, cluster.status.unwrap_or_default());
    let members = match spec.topology {
        Topology::Converged => status.control_plane.replicas,
        Topology::Dedicated => 0,
    };
    let nodes = members + status.workers.iter().map(|pool| pool.replicas).sum::<i32>();
    ensure!(
        spec.load_balancers.is_enabled() && nodes >= 2,
        "it needs loadBalancers.enabled and two workers"
    );
    let serving = guest.until(async || {
        let client = guest.connect().await?;
        deploy(guest, &client, service(has_metrics))
            .await
            .map_err(guest_error)?;
        let host = address(&client).await?;
        let trial = prober(&host);
        tokio::time::sleep(STEADY).await;
        ensure!(
            trial.stop().await?.check_none_lost().is_ok(),
            "the application does not answer at {host}"
        );
        protect(guest, &client).await?;
        Ok(host)
    });
    guest.progress.within(TIMEOUT, serving).await
}

pub(super) fn service(has_metrics: bool) -> Value {
    let mut ports = vec![json!({ "name": "web", "port": 80, "targetPort": PORT })];
    ports.extend(has_metrics.then(|| json!({ "name": "metrics", "port": METRICS_PORT })));
    json!({ "spec": { "type": "LoadBalancer", "selector": { "app": NAME }, "ports": ports } })
}

async fn deploy(guest: &Guest, client: &Client, service: Value) -> Result<()> {
    // Every guest can pull CoreDNS, and its health endpoint is a web server.
    let system = Api::<Deployment>::namespaced(client.clone(), "kube-system");
    let coredns = json!(system.get("coredns").await?);
    let image = &coredns["spec"]["template"]["spec"]["containers"][0]["image"];
    // The zone puts the Pod's name on its metrics page.
    let corefile =
        format!("{{$HOSTNAME}}:5353 {{\n  health :{PORT}\n  prometheus :{METRICS_PORT}\n}}\n");
    let config = json!({ "data": { "Corefile": corefile } });
    guest.apply(&api::<ConfigMap>(client), NAME, config).await?;
    guest.apply(&api::<Service>(client), NAME, service).await?;
    guest
        .apply(&api::<Deployment>(client), NAME, deployment(image))
        .await
}

fn api<K>(client: &Client) -> Api<K>
where
    K: kube::Resource<DynamicType = (), Scope = k8s_openapi::NamespaceResourceScope>,
{
    Api::namespaced(client.clone(), "default")
}

fn deployment(image: &Value) -> Value {
    let labels = json!({ "app": NAME });
    let container = json!({
        "name": "web",
        "image": image,
        "args": ["-conf", "/config/Corefile"],
        "volumeMounts": [{ "name": "config", "mountPath": "/config" }],
        "readinessProbe": { "tcpSocket": { "port": PORT }, "periodSeconds": 2, "timeoutSeconds": 5 },
        // Keep serving until the proxies have removed the Pod.
        "lifecycle": { "preStop": { "sleep": { "seconds": 10 } } },
        "securityContext": {
            "runAsNonRoot": true,
            "runAsUser": 65532,
            "allowPrivilegeEscalation": false,
            // The binary has this file capability, and does not start without it.
            "capabilities": { "drop": ["ALL"], "add": ["NET_BIND_SERVICE"] },
            "seccompProfile": { "type": "RuntimeDefault" },
        },
    });
    json!({ "spec": {
        "replicas": 2,
        "selector": { "matchLabels": labels },
        "template": { "metadata": { "labels": labels }, "spec": {
            "containers": [container],
            "volumes": [{ "name": "config", "configMap": { "name": NAME } }],
            "topologySpreadConstraints": [{
                "topologyKey": "kubernetes.io/hostname",
                "labelSelector": { "matchLabels": labels },
                "maxSkew": 1,
                "whenUnsatisfiable": "DoNotSchedule",
                "nodeTaintsPolicy": "Honor",
            }],
        }},
    }})
}

/// Returns the load balancer's address, once both replicas are ready.
async fn address(client: &Client) -> Result<String> {
    let status = api::<Deployment>(client).get(NAME).await?.status;
    let ready = status
        .and_then(|status| status.ready_replicas)
        .unwrap_or_default();
    ensure!(
        ready == 2,
        "{ready} of 2 replicas of Deployment {NAME} are ready"
    );
    let status = api::<Service>(client).get(NAME).await?.status;
    let ingress = status.and_then(|status| status.load_balancer?.ingress?.into_iter().next());
    ingress
        .and_then(|ingress| ingress.ip.or(ingress.hostname))
        .with_context(|| format!("Service {NAME} has no address"))
}

pub(super) async fn replicas(client: &Client) -> kube::Result<Vec<Pod>> {
    list(api(client), Some(&format!("app={NAME}"))).await
}

/// Adds the budget once two Nodes have taken a replica. With only one, it would block a drain.
async fn protect(guest: &Guest, client: &Client) -> Result<()> {
    let budgets = api::<PodDisruptionBudget>(client);
    if budgets.get_opt(NAME).await?.is_some() {
        return Ok(());
    }
    let pods = replicas(client).await?;
    let nodes: BTreeSet<_> = pods
        .into_iter()
        .filter_map(|pod| pod.spec?.node_name)
        .collect();
    ensure!(
        nodes.len() > 1,
        "Deployment {NAME} needs two Nodes without taints"
    );
    let budget =
        json!({ "spec": { "minAvailable": 1, "selector": { "matchLabels": { "app": NAME } } } });
    guest.apply(&budgets, NAME, budget).await
}
