//! Group `examples`: every manifest in `examples/` works with only its image, its sizes and the names
//! of the site replaced.

mod prerequisites;

use std::path::{Path, PathBuf};

use anyhow::Context as _;
use guestcluster_api::labels::GUESTS_NAMESPACE;
use guestcluster_api::names;
use serde_json::{Value, json};

use crate::cluster::{Cluster, READY_TIMEOUT};
use crate::env::{SYSTEM, TestEnv};
use crate::kubectl::{apply, ensure_fields, kubectl};
use crate::scenario;
use crate::suite::Scenario;
use crate::wait::until;

/// Replaces `endpoint.host`. The infrastructure's name server resolves it.
const ENDPOINT_HOST: &str = "api.site.test";

/// The scenarios.
pub fn scenarios() -> Vec<Scenario> {
    vec![scenario!(every_example_becomes_ready, faults)]
}

async fn every_example_becomes_ready(env: &TestEnv) -> anyhow::Result<()> {
    let mut files = files(&env.file("examples"))?;
    // The group `recipes` provides what those need of a site, and `manual/day_two` runs the jq filters.
    let elsewhere = ["examples/recipes", "examples/staging"].map(|path| env.file(path));
    files.retain(|file| !elsewhere.iter().any(|path| file.starts_with(path)));
    anyhow::ensure!(!files.is_empty(), "no examples found");
    let mut failures = Vec::new();
    for file in files {
        println!("  {}", file.display());
        for object in serde_saphyr::from_multiple(&std::fs::read_to_string(&file)?)? {
            if let Err(error) = check(env, object).await {
                println!("    {error:#}");
                failures.push(format!("{}: {error:#}", file.display()));
            }
        }
    }
    anyhow::ensure!(failures.is_empty(), "{failures:#?}");
    Ok(())
}

fn files(directory: &Path) -> anyhow::Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(directory)? {
        let path = entry?.path();
        if path.is_dir() {
            found.extend(files(&path)?);
        } else if path.extension().is_none_or(|extension| extension != "md") {
            found.push(path);
        }
    }
    found.sort();
    Ok(found)
}

async fn check(env: &TestEnv, object: Value) -> anyhow::Result<()> {
    let name = object["metadata"]["name"].as_str().context("no name")?;
    let namespace = object["metadata"]["namespace"].as_str().unwrap_or_default();
    let cluster = Cluster::new(env, namespace, name);
    match object["kind"].as_str().context("no kind")? {
        "GuestCluster" => run_guest(&cluster, object.clone()).await,
        "GuestClusterClass" => {
            let mut class = object.clone();
            class["spec"]["versions"][0]["image"] = json!({ "registry": env.image()? });
            apply(env, &class).await
        }
        kind @ ("HostMaintenance" | "GuestClusterRollout") => {
            apply(env, &object).await?;
            let wait = format!("wait {kind}/{name} --for=condition=Ready --timeout=120s");
            let ready = kubectl(env, &wait).await;
            kubectl(env, &format!("delete {kind}/{name}")).await?;
            ready.map(drop)
        }
        "Namespace" => apply(env, &object).await,
        "Secret" | "ConfigMap" => {
            cluster.create_namespace().await?;
            apply(env, &object).await
        }
        // The demo runs these in a guest.
        "Deployment" | "Service" => {
            let dry_run = ["create", "--dry-run=server", "-f", "-"];
            env.kubectl_with(&dry_run, &object.to_string())
                .await
                .map(drop)
        }
        // The operator's own Application has no guests.
        "Application" if object["metadata"]["name"] == "guestcluster-operator" => ensure_fields(
            &object["spec"]["destination"],
            &json!({ "namespace": SYSTEM }),
        ),
        // Argo CD is not installed. Its guests would be refused without this label.
        "Application" => ensure_fields(
            &object["spec"]["syncPolicy"]["managedNamespaceMetadata"]["labels"],
            &json!({ GUESTS_NAMESPACE: "true" }),
        ),
        kind => anyhow::bail!("this test cannot check a {kind}: add a case for it"),
    }
}

async fn run_guest(cluster: &Cluster<'_>, mut object: Value) -> anyhow::Result<()> {
    let env = cluster.env;
    cluster.create_namespace().await?;
    // The API server must accept the file as it is, too. Only the demo has a placeholder.
    if object["spec"]["image"]["registry"] != "IMAGE" {
        let dry_run = ["create", "--dry-run=server", "-f", "-"];
        env.kubectl_with(&dry_run, &object.to_string()).await?;
    }
    localise(&mut object["spec"], env)?;
    prerequisites::provide(env, &serde_json::from_value(object["spec"].clone())?).await?;
    apply(env, &object).await?;
    let outcome = async {
        if object["spec"]["controlPlane"]["endpoint"]["host"].is_string() {
            publish_endpoint(cluster).await?;
        }
        cluster.settle().await
    }
    .await;
    if outcome.is_err() {
        env.describe_failure().await;
    }
    cluster
        .edit(&json!({ "deletion": { "protected": false, "disks": "Delete" } }))
        .await?;
    outcome.and(cluster.delete().await)
}

/// Everything that the test changes in an example. With `--full`, the control plane keeps its size.
fn localise(spec: &mut Value, env: &TestEnv) -> anyhow::Result<()> {
    if spec["classRef"].is_null() {
        spec["image"] = json!({ "registry": env.image()? });
    }
    if !env.full && spec["profile"] != "Lab" {
        spec["controlPlane"]["replicas"] = json!(1);
    }
    if let Some(host) = spec.pointer_mut("/controlPlane/endpoint/host") {
        *host = json!(ENDPOINT_HOST);
    }
    let pools = spec.get_mut("workers").and_then(Value::as_array_mut);
    for pool in pools.into_iter().flatten() {
        pool["replicas"] = json!(1);
    }
    Ok(())
}

/// Points the endpoint's name at its load balancer, as the site's DNS would.
async fn publish_endpoint(cluster: &Cluster<'_>) -> anyhow::Result<()> {
    let service = format!("service/{}", names::endpoint_service(cluster.name));
    let address = until(
        "the load balancer has an address",
        READY_TIMEOUT,
        || async {
            let service = cluster.infra_object(&service).await?;
            Ok(service["status"]["loadBalancer"]["ingress"][0]["ip"]
                .as_str()
                .map(str::to_owned))
        },
    )
    .await?;
    let hosts = cluster.env.infra()?.run_dir().site_hosts();
    Ok(std::fs::write(
        hosts,
        format!("{address} {ENDPOINT_HOST}\n"),
    )?)
}
