//! Creates a guest from a minimal spec and checks the result.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Context as _;
use guestcluster_api::{labels, names};
use k8s_openapi::api::batch::v1::Job;
use k8s_openapi::api::core::v1::{Secret, Service};
use kube::Api;
use kube::api::{DeleteParams, ListParams};
use serde_json::json;

use super::{PROD, TENANT};
use crate::audit::Mark;
use crate::cluster::{Cluster, is_ready};
use crate::env::TestEnv;
use crate::wait::until;

/// The operator's write budget for creating a 3 + 3 guest. `docs/dev/measurements.md` has the count.
const MAX_WRITES: usize = 74;

/// A minimal spec yields six Ready Nodes, within the write budget and with no denied write.
pub async fn create(env: &TestEnv) -> anyhow::Result<()> {
    let cluster = Cluster::new(env, TENANT, PROD);
    let mark = Mark::now(env);
    cluster.apply(3, &json!({})).await?;
    cluster.wait_until_ready().await?;
    let nodes = cluster.nodes().await?;
    anyhow::ensure!(
        nodes.len() == 6 && nodes.values().all(is_ready),
        "{:?}",
        nodes.keys()
    );
    for (name, node) in &nodes {
        let provider = node.spec.as_ref().and_then(|spec| spec.provider_id.clone());
        anyhow::ensure!(
            provider == Some(format!("kubevirt://{name}")),
            "{name}: {provider:?}"
        );
        let labels = node.metadata.labels.as_ref().context("no labels")?;
        let role = if name.contains("-cp-") {
            "control-plane"
        } else {
            "worker"
        };
        let role = format!("node-role.kubernetes.io/{role}");
        anyhow::ensure!(labels.contains_key(&role), "{name} lacks {role}");
        anyhow::ensure!(
            labels.contains_key(labels::NODE_HOST),
            "{name} lacks the host label"
        );
    }
    let Ok(mark) = mark else { return Ok(()) };
    let denied = mark.denied(env)?;
    anyhow::ensure!(denied.is_empty(), "denied: {denied:?}");
    let writes = mark.writes(env)?;
    println!("  {} writes until Ready", writes.len());
    if writes.len() > MAX_WRITES {
        let mut counts: BTreeMap<String, usize> = BTreeMap::new();
        for write in &writes {
            *counts.entry(write.line()).or_default() += 1;
        }
        anyhow::bail!("{} writes: {counts:#?}", writes.len());
    }
    Ok(())
}

/// The control plane is scheduled on three hosts, and the status lists them.
pub async fn control_plane_spread(env: &TestEnv) -> anyhow::Result<()> {
    let cluster = Cluster::new(env, TENANT, PROD);
    let hosts = cluster.control_plane_hosts().await?;
    anyhow::ensure!(hosts.len() == 3, "{hosts:?}");
    let status = cluster.get().await?.status.context("no status")?;
    let reported: std::collections::BTreeSet<_> = status
        .control_plane
        .machines
        .iter()
        .filter_map(|m| m.host.clone())
        .collect();
    anyhow::ensure!(reported == hosts, "the status lists {reported:?}");
    cluster
        .wait_for_condition("PlacementHealthy", "True", "Spread")
        .await?;
    cluster
        .wait_for_condition("EtcdHealthy", "True", "Settled")
        .await
}

/// Launcher Pods have Guaranteed QoS, whole CPUs and the guest's labels.
pub async fn launcher_pod_qos(env: &TestEnv) -> anyhow::Result<()> {
    let cluster = Cluster::new(env, TENANT, PROD);
    let pods = cluster.launchers().await?;
    anyhow::ensure!(pods.len() == 6, "{:?}", pods.keys());
    for (machine, pod) in pods {
        let qos = pod
            .status
            .as_ref()
            .and_then(|status| status.qos_class.as_deref());
        anyhow::ensure!(qos == Some("Guaranteed"), "{machine}: {qos:?}");
        let containers = pod.spec.context("no spec")?.containers;
        let compute = containers
            .iter()
            .find(|c| c.name == "compute")
            .context("no compute")?;
        let requests = compute.resources.as_ref().and_then(|r| r.requests.as_ref());
        let cpu = requests.and_then(|requests| requests.get("cpu"));
        anyhow::ensure!(
            cpu.is_some_and(|cpu| cpu.0 == "4"),
            "{machine}: {cpu:?} CPUs"
        );
        let labels = pod.metadata.labels.unwrap_or_default();
        for key in [
            labels::TENANT,
            labels::CLUSTER,
            labels::CLUSTER_UID,
            labels::ROLE,
        ] {
            anyhow::ensure!(labels.contains_key(key), "{machine}: no label {key}");
        }
    }
    Ok(())
}

/// After the join, user-data Secrets hold no keys or tokens, and the guest has no bootstrap token.
pub async fn user_data_scrubbed(env: &TestEnv) -> anyhow::Result<()> {
    let cluster = Cluster::new(env, TENANT, PROD);
    let selector = format!(
        "{}={},{}={}",
        labels::CLUSTER,
        PROD,
        labels::SECRET,
        labels::secret_purpose::USER_DATA
    );
    let api = Api::<Secret>::namespaced(env.client(), TENANT);
    let params = ListParams::default().labels(&selector);
    until(
        "user-data Secrets are scrubbed",
        Duration::from_secs(30),
        || async {
            let secrets = api.list(&params).await?.items;
            anyhow::ensure!(secrets.len() == 6, "{} Secrets", secrets.len());
            for secret in secrets {
                for value in secret.data.unwrap_or_default().into_values() {
                    let text = String::from_utf8(value.0)?;
                    anyhow::ensure!(
                        !text.contains("PRIVATE KEY") && !text.contains("token"),
                        "a key or token remains"
                    );
                }
            }
            Ok(Some(()))
        },
    )
    .await?;
    let guest = Api::<Secret>::namespaced(cluster.guest().await?, "kube-system");
    // The unused token of `kubeadm init` expires after a minute.
    let limit = Duration::from_secs(100);
    until("no bootstrap token is left in the guest", limit, || async {
        let tokens = guest.list(&ListParams::default()).await?.items;
        let is_token = |s: &Secret| s.type_.as_deref() == Some("bootstrap.kubernetes.io/token");
        Ok((!tokens.iter().any(is_token)).then_some(()))
    })
    .await
}

/// A tenant with both roles can manage GuestClusters and read the kubeconfig, but not CA keys or
/// VMs.
pub async fn tenant_rbac(env: &TestEnv) -> anyhow::Result<()> {
    let role = format!("--role={}", names::secrets::kubeconfig(PROD));
    for role in ["--clusterrole=guestcluster-tenant", &role] {
        let name = format!("jane-{}", role.trim_start_matches("--").replace('=', "-"));
        let bind = ["-n", TENANT, "create", "rolebinding", &name, role];
        env.kubectl(&[&bind[..], &["--user=jane"]].concat()).await?;
    }
    let can_i = |verb: &'static str, resource: String| async move {
        let arguments = ["-n", TENANT, "--as=jane", "auth", "can-i", verb, &resource];
        // `can-i` exits with an error for "no".
        let response = env.kubectl(&arguments).await;
        response.is_ok_and(|reported| reported.starts_with("yes"))
    };
    for (verb, resource, allowed) in [
        ("create", "guestclusters".to_owned(), true),
        (
            "get",
            format!("secret/{}", names::secrets::kubeconfig(PROD)),
            true,
        ),
        (
            "update",
            format!("secret/{}", names::secrets::kubeconfig(PROD)),
            false,
        ),
        ("get", format!("secret/{}", names::secrets::ca(PROD)), false),
        ("list", "secrets".to_owned(), false),
        ("get", "virtualmachines".to_owned(), false),
        ("get", "pods".to_owned(), false),
    ] {
        anyhow::ensure!(
            can_i(verb, resource.clone()).await == allowed,
            "can-i {verb} {resource}: expected {allowed}"
        );
    }
    let bindings = ["-n", TENANT, "delete", "rolebinding", "--all"];
    env.kubectl(&bindings).await.map(drop)
}

/// A Deployment's Service is reachable through the API proxy and from every machine, and resolves
/// on every worker.
pub async fn service_networking(env: &TestEnv) -> anyhow::Result<()> {
    let cluster = Cluster::new(env, TENANT, PROD);
    let guest = cluster.guest().await?;
    let jobs = Api::<Job>::namespaced(guest.clone(), "default");
    // A Job from an earlier run is immutable.
    if jobs.get_opt("ask").await?.is_some() {
        jobs.delete("ask", &DeleteParams::background()).await?;
        until(
            "the old Job is deleted",
            Duration::from_secs(30),
            || async { Ok(jobs.get_opt("ask").await?.is_none().then_some(())) },
        )
        .await?;
    }
    apply(
        &guest,
        "apis/apps/v1/namespaces/default/deployments/hello",
        &deployment(),
    )
    .await?;
    apply(
        &guest,
        "api/v1/namespaces/default/services/hello",
        &service(),
    )
    .await?;
    apply(&guest, "apis/batch/v1/namespaces/default/jobs/ask", &job()).await?;
    until("the Service responds", Duration::from_secs(120), || async {
        let path = "/api/v1/namespaces/default/services/hello:80/proxy/";
        let response = guest
            .request_text(http::Request::get(path).body(Vec::new())?)
            .await?;
        Ok(response.contains("hello").then_some(()))
    })
    .await?;
    until(
        "three Pods resolve the Service",
        Duration::from_secs(120),
        || async {
            let status = jobs.get("ask").await?.status.unwrap_or_default();
            Ok((status.succeeded == Some(3)).then_some(()))
        },
    )
    .await?;
    if env.infra().is_ok() {
        check_from_machines(&cluster, &guest).await?;
    }
    Ok(())
}

/// Checks that every machine reaches the Service's cluster IP.
async fn check_from_machines(cluster: &Cluster<'_>, guest: &kube::Client) -> anyhow::Result<()> {
    let services = Api::<Service>::namespaced(guest.clone(), "default");
    let spec = services.get("hello").await?.spec.context("no spec")?;
    let url = format!("http://{}", spec.cluster_ip.context("no ClusterIP")?);
    for machine in cluster.vms().await?.into_keys() {
        let argv = ["curl", "--silent", "--fail", "--max-time", "5", &url];
        let response = cluster.env.exec(cluster.target(&machine), &argv).await;
        let response = response.with_context(|| format!("on {machine}"))?;
        anyhow::ensure!(response.contains("hello"), "{machine}: {response}");
    }
    Ok(())
}

async fn apply(guest: &kube::Client, path: &str, object: &serde_json::Value) -> anyhow::Result<()> {
    let request = http::Request::patch(format!("/{path}?fieldManager=e2e&force=true"))
        .header("Content-Type", "application/apply-patch+yaml")
        .body(serde_json::to_vec(object)?)?;
    guest.request::<serde_json::Value>(request).await?;
    Ok(())
}

fn deployment() -> serde_json::Value {
    json!({
        "apiVersion": "apps/v1", "kind": "Deployment",
        "metadata": { "name": "hello", "namespace": "default" },
        "spec": {
            "replicas": 3,
            "selector": { "matchLabels": { "app": "hello" } },
            "template": {
                "metadata": { "labels": { "app": "hello" } },
                "spec": {
                    "terminationGracePeriodSeconds": 1,
                    "containers": [{
                        "name": "httpd",
                        "image": "registry.local/busybox:1",
                        "imagePullPolicy": "IfNotPresent",
                        "command": ["/bin/sh", "-c", "echo hello > /tmp/index.html; trap 'exit 0' TERM; httpd -f -p 8080 -h /tmp & wait"],
                    }],
                },
            },
        },
    })
}

fn service() -> serde_json::Value {
    json!({
        "apiVersion": "v1", "kind": "Service",
        "metadata": { "name": "hello", "namespace": "default" },
        "spec": { "selector": { "app": "hello" }, "ports": [{ "port": 80, "targetPort": 8080 }] },
    })
}

fn job() -> serde_json::Value {
    let script = "for i in $(seq 60); do \
        nslookup hello.default.svc.cluster.local && exit 0; sleep 1; done; exit 1";
    json!({
        "apiVersion": "batch/v1", "kind": "Job",
        "metadata": { "name": "ask", "namespace": "default" },
        "spec": {
            "parallelism": 3, "completions": 3, "backoffLimit": 6,
            "template": {
                "metadata": { "labels": { "app": "ask" } },
                "spec": {
                    "restartPolicy": "Never",
                    "topologySpreadConstraints": [{
                        "maxSkew": 1,
                        "topologyKey": "kubernetes.io/hostname",
                        "whenUnsatisfiable": "DoNotSchedule",
                        "labelSelector": { "matchLabels": { "app": "ask" } },
                    }],
                    "containers": [{
                        "name": "nslookup",
                        "image": "registry.local/busybox:1",
                        "imagePullPolicy": "IfNotPresent",
                        "command": ["/bin/sh", "-c", script],
                    }],
                },
            },
        },
    })
}
