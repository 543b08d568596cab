//! Group `recipes`: the files of `examples/recipes` do what the manual says, on baked images.

mod admission;
mod converged;
mod registry;
mod site;
mod telemetry;

use std::path::Path;
use std::time::Duration;

use anyhow::{Result, ensure};
use guestcluster_infra::progress::Progress;
use guestcluster_infra::servers::mirror::{self, Mirror};
use guestcluster_infra::servers::prometheus;
use guestcluster_infra::tools::KUBERNETES_VERSION;
use serde_json::{Value, json};

use crate::cluster::Cluster;
use crate::env::TestEnv;
use crate::kubectl::{apply, kubectl};
use crate::services::small_machine;
use crate::suite::Scenario;
use crate::{baking, install, scenario};
use site::Site;

const NAMESPACE: &str = "recipes";
const TIMEOUT: Duration = Duration::from_secs(90);

/// The scenarios. Each has a guest of its own.
pub fn scenarios() -> Vec<Scenario> {
    vec![
        scenario!(converged_under_load, faults),
        scenario!(telemetry_and_images, faults),
    ]
}

pub fn prepare(_project: &Path, progress: &Progress) -> Result<()> {
    prometheus::install(progress)?;
    site::guest_prometheus(progress)?;
    guestcluster_infra::addon_images::ensure(progress)?;
    mirror::install(&[KUBERNETES_VERSION], progress)
}

async fn converged_under_load(env: &TestEnv) -> Result<()> {
    let _mirror = bake_with(env, &["haproxy"]).await?;
    let outcome = converged::run(&Cluster::new(env, NAMESPACE, "branch")).await;
    outcome.and(install::install_operator(env).await)
}

async fn telemetry_and_images(env: &TestEnv) -> Result<()> {
    let mirror = bake_with(env, &["rsyslog", "rsyslog-gnutls", "logrotate"]).await?;
    let outcome = run_combined(&Cluster::new(env, NAMESPACE, "all"), &mirror).await;
    let delete = "delete validatingadmissionpolicy,validatingadmissionpolicybinding disk-images";
    outcome
        .and(kubectl(env, delete).await)
        .and(install::install_operator(env).await)
}

/// One guest has three recipes. Its bake and its rollout must pass both admission policies.
async fn run_combined(cluster: &Cluster<'_>, mirror: &Mirror) -> Result<()> {
    let (env, site) = (cluster.env, Site::create(cluster.env, mirror).await?);
    cluster.create_namespace().await?;
    admission::restrict_disks(env).await?;
    let mut spec = json!({});
    for name in ["logs-and-metrics", "pod-images", "registry-identity"] {
        for object in read(env, name, &[])? {
            if object["kind"] == "GuestCluster" {
                combine(&mut spec, &object["spec"]);
            } else {
                apply(env, &object).await?;
            }
        }
    }
    spec["image"] = Value::Null;
    spec["node"]["trustedCAs"] = json!([site.ca]);
    spec["controlPlane"] = json!({ "replicas": 1, "machine": small_machine() });
    spec["workers"] = json!([{ "name": "general", "replicas": 1, "machine": small_machine() }]);
    cluster.apply(1, &spec).await?;
    cluster.settle().await?;
    // The receivers were down until now, so the logs of the boot have had to wait.
    let front = site.serve(cluster).await?;
    cluster
        .wait_for_condition("AddonsReady", "True", "Available")
        .await?;
    ensure_all(<[_; 4]>::from(tokio::join!(
        admission::guest_names_refusal(env),
        admission::pods_are_restricted(cluster),
        registry::serves_one_account(cluster),
        telemetry::arrives(cluster, &front, &site.prometheus),
    )))?;
    telemetry::outlives_machines(cluster, &front, &site.prometheus).await?;
    cluster.delete().await
}

/// Has the operator bake images with these packages.
async fn bake_with(env: &TestEnv, packages: &[&str]) -> Result<Mirror> {
    let mirror = Mirror::start()?;
    mirror.publish(KUBERNETES_VERSION).await?;
    // An earlier image would be reused, without the packages.
    kubectl(
        env,
        &format!("delete namespace {NAMESPACE} --ignore-not-found"),
    )
    .await?;
    baking::install(env, &mirror, &json!({ "packages": packages })).await?;
    Ok(mirror)
}

/// Returns the objects of a recipe, with the test's namespace, domain and further `replacements`.
fn read(env: &TestEnv, name: &str, replacements: &[(&str, &str)]) -> Result<Vec<Value>> {
    let mut text = std::fs::read_to_string(env.file(&format!("examples/recipes/{name}.yaml")))?;
    for (from, to) in replacements {
        ensure!(text.contains(from), "{name}.yaml lacks {from:?}");
        text = text.replace(from, to);
    }
    let text = text
        .replace("tenant-a", NAMESPACE)
        .replace("example.com", "site.test");
    Ok(serde_saphyr::from_multiple(&text)?)
}

/// Merges maps and appends lists, as a user of several recipes would.
fn combine(base: &mut Value, extra: &Value) {
    match (base, extra) {
        (Value::Array(base), Value::Array(extra)) => base.extend_from_slice(extra),
        (base, Value::Object(extra)) => {
            for (key, value) in extra {
                combine(&mut base[key], value);
            }
        }
        (base, extra) => base.clone_from(extra),
    }
}

/// Reports every failure of independent checks.
fn ensure_all(results: impl IntoIterator<Item = Result<()>>) -> Result<()> {
    let errors = results.into_iter().filter_map(Result::err);
    let errors: Vec<_> = errors.map(|error| format!("{error:#}")).collect();
    ensure!(errors.is_empty(), "{}", errors.join("\n"));
    Ok(())
}

async fn shell(cluster: &Cluster<'_>, machine: &str, script: &str) -> Result<String> {
    let argv = ["sh", "-ec", script];
    cluster.env.exec(cluster.target(machine), &argv).await
}
