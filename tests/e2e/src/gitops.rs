//! Group `gitops`: Argo CD installs the packaged chart, and runs a classed guest from Git.

mod application;

use std::fs;
use std::path::Path;
use std::sync::Mutex;

use anyhow::{Context as _, Result, anyhow, ensure};
use guestcluster_api::labels;
use guestcluster_api::restore::RestorePhase;
use guestcluster_infra::addresses::POD_CIDR;
use guestcluster_infra::progress::Progress;
use guestcluster_infra::servers::argocd::{self, ArgoCd};
use k8s_openapi::api::core::v1::Service;
use kube::{Api, ResourceExt};
use serde_json::{Value, json};

use crate::backup::storage::{self, KEY};
use crate::cluster::{Cluster, READY_TIMEOUT, merge};
use crate::env::TestEnv;
use crate::kubectl::kubectl;
use crate::suite::Scenario;
use crate::wait::until;
use crate::{dist, scenario};
use application::{Application, git, repository};

const NAMESPACE: &str = "tenant-a";
const OLD: &str = "v1.36.3";

/// Outlives the scenario that starts it.
static ARGO_CD: Mutex<Option<ArgoCd>> = Mutex::new(None);

/// The scenarios, in order.
pub fn scenarios() -> Vec<Scenario> {
    vec![
        scenario!(install_chart, faults, prerequisite),
        scenario!(create_guest, upgrades, prerequisite),
        scenario!(self_heal_fights_nothing, faults),
        scenario!(upgrade, upgrades, prerequisite),
        scenario!(reverted_upgrade_replaces_nothing, upgrades),
        scenario!(restore_from_git, upgrades, prerequisite),
        scenario!(restore_with_plugin, upgrades),
        scenario!(pruning_loses_nothing, faults),
    ]
}

/// Builds Argo CD, and downloads what `dist` needs.
pub fn prepare(project: &Path, progress: &Progress) -> Result<()> {
    dist::prepare(project, progress)?;
    argocd::install(progress)
}

const fn operator(env: &TestEnv) -> Application<'_> {
    Application {
        env,
        name: "guestcluster-operator",
    }
}

const fn tenant(env: &TestEnv) -> Application<'_> {
    Application {
        env,
        name: "tenant-a-clusters",
    }
}

const fn guest(env: &TestEnv) -> Cluster<'_> {
    Cluster::new(env, NAMESPACE, "shop")
}

fn set_argo_cd(argo_cd: Option<ArgoCd>) -> Result<()> {
    *ARGO_CD.lock().map_err(|error| anyhow!("{error}"))? = argo_cd;
    Ok(())
}

/// Merges `change` into a manifest of the tenant's directory.
fn edit(env: &TestEnv, name: &str, change: &Value) -> Result<()> {
    let file = repository(env)?.join(format!("{NAMESPACE}/{name}.json"));
    let mut object = match fs::read(&file) {
        Ok(bytes) => serde_json::from_slice(&bytes)?,
        Err(_) => json!({ "metadata": { "name": name } }),
    };
    merge(&mut object, change);
    Ok(fs::write(file, format!("{object:#}"))?)
}

async fn vm_uids(env: &TestEnv) -> Result<Vec<Option<String>>> {
    Ok(guest(env)
        .vms()
        .await?
        .values()
        .map(ResourceExt::uid)
        .collect())
}

async fn install_chart(env: &TestEnv) -> Result<()> {
    dist::checksums(env).await?;
    set_argo_cd(Some(ArgoCd::start(env.infra()?)?))?;
    let health = env.file("config/argocd/argocd-cm.yaml");
    kubectl(
        env,
        &format!(
            "-n argocd patch configmap argocd-cm --patch-file={}",
            health.display()
        ),
    )
    .await?;

    let (tree, chart) = (repository(env)?, dist::directory(env)?.join(dist::CHART));
    fs::create_dir_all(tree.join(NAMESPACE))?;
    let unpack = format!("-C {} -xf {}", tree.display(), chart.display());
    env.run(Path::new("tar"), &unpack.split(' ').collect::<Vec<_>>(), "")
        .await?;
    for line in [
        "init --initial-branch=main",
        "add --all",
        "commit --message=chart",
    ] {
        git(env, line).await?;
    }
    let values = json!({ "infra": { "podCIDRs": [POD_CIDR] } });
    let source = json!({ "source": { "helm": { "valuesObject": values } } });
    operator(env)
        .create("examples/argocd/operator.yaml", &source)
        .await?;
    let status = operator(env).settle().await?;
    ensure!(status["conditions"].is_null(), "{}", status["conditions"]);
    Ok(())
}

fn write_manifests(env: &TestEnv) -> Result<()> {
    let (next, next_image) = env.next_image()?;
    let hello = fs::read_to_string(env.file("examples/apps/hello.yaml"))?;
    let addon = json!({
        "apiVersion": "v1", "kind": "ConfigMap",
        "metadata": { "labels": { labels::ADDON_SOURCE: "true" } },
        "data": { "hello.yaml": hello.replace("image: ", "image: registry.local/") },
    });
    edit(env, "hello", &addon)?;
    let pvc = json!({
        "apiVersion": "v1", "kind": "PersistentVolumeClaim",
        "metadata": {
            "labels": { labels::BACKUP_STORAGE: "true" },
            "annotations": { "argocd.argoproj.io/sync-options": "Prune=false,Delete=false" },
        },
        "spec": { "accessModes": ["ReadWriteOnce"], "resources": { "requests": { "storage": "4Gi" } } },
    });
    edit(env, "backups", &pvc)?;
    let class = json!({
        "revision": "1",
        "defaultVersion": OLD,
        "versions": [
            { "version": OLD, "image": { "registry": env.image()? } },
            { "version": next, "image": { "registry": next_image } },
        ],
        "template": {
            "profile": "Lab",
            "topology": "Converged",
            "controlPlane": { "replicas": 1, "machine": { "cpu": 2, "memory": "4Gi" } },
            "loadBalancers": { "enabled": true },
            "addons": { "manifests": [{ "name": "hello", "configMap": "hello" }] },
            "backup": { "destination": { "pvc": { "claimName": "backups" } }, "keySecret": "backup-key" },
        },
    });
    let object = |kind, spec| json!({ "apiVersion": "guestcluster.dev/v1alpha1", "kind": kind, "spec": spec });
    edit(env, "standard", &object("GuestClusterClass", class))?;
    let spec = json!({ "classRef": { "name": "standard" }, "version": OLD, "deletion": { "protected": true } });
    edit(env, "shop", &object("GuestCluster", spec))
}

async fn create_guest(env: &TestEnv) -> Result<()> {
    write_manifests(env)?;
    let annotations = json!({ "annotations": { labels::CLASSES: "standard" } });
    let policy = json!({ "syncPolicy": { "managedNamespaceMetadata": annotations } });
    git(env, "add --all").await?;
    git(env, "commit --message=tenant").await?;
    tenant(env)
        .create("examples/argocd/application.yaml", &policy)
        .await?;
    until("the namespace exists", READY_TIMEOUT, || async {
        kubectl(env, &format!("get namespace {NAMESPACE}"))
            .await
            .map(Some)
    })
    .await?;
    // The key does not belong in Git.
    let labels = json!({ "labels": { labels::BACKUP_STORAGE: "true" } });
    let key = json!({ "metadata": labels, "stringData": { "identity": KEY } });
    guest(env).provide("Secret", "backup-key", key).await?;

    tenant(env).settle().await?;
    let ready = format!("-n {NAMESPACE} wait guestcluster/shop --for=condition=Ready --timeout=0");
    kubectl(env, &ready)
        .await
        .context("Healthy before the guest is Ready")?;
    application_answers(env).await
}

async fn application_answers(env: &TestEnv) -> Result<()> {
    until("the application answers", READY_TIMEOUT, || async {
        let services = Api::<Service>::namespaced(guest(env).guest().await?, "default");
        let service = json!(services.get("hello").await?);
        let ip = service["status"]["loadBalancer"]["ingress"][0]["ip"].as_str();
        let url = format!("http://{}/", ip.context("no address")?);
        let arguments = ["-fsS", "--noproxy", "*", "--max-time", "3", &url];
        let page = env.run(Path::new("curl"), &arguments, "").await?;
        Ok(page.starts_with("Hello from Pod").then_some(()))
    })
    .await
}

async fn self_heal_fights_nothing(env: &TestEnv) -> Result<()> {
    let apps = [operator(env), tenant(env)];
    for app in &apps {
        app.refresh().await?;
    }
    let before = [apps[0].last_sync().await?, apps[1].last_sync().await?];
    storage::take(&guest(env), "before-upgrade").await?;
    for (app, before) in apps.iter().zip(before) {
        app.refresh().await?;
        ensure!(
            app.last_sync().await? == before,
            "{} was synced again",
            app.name
        );
    }
    // It does undo an edit by hand.
    let edit = json!({ "spec": { "deletion": { "protected": false } } });
    kubectl(
        env,
        &format!("-n {NAMESPACE} patch guestcluster shop --type=merge -p {edit}"),
    )
    .await?;
    until("the edit is undone", READY_TIMEOUT, || async {
        Ok(guest(env).get().await?.is_protected().then_some(()))
    })
    .await?;
    tenant(env).settle().await.map(drop)
}

async fn wait_for_version(env: &TestEnv, version: &str) -> Result<()> {
    until(
        &format!("the guest runs {version}"),
        READY_TIMEOUT,
        || async {
            guest(env).ensure_settled().await?;
            let running = guest(env)
                .get()
                .await?
                .status
                .and_then(|status| status.version);
            ensure!(running.as_deref() == Some(version), "it runs {running:?}");
            Ok(Some(()))
        },
    )
    .await?;
    tenant(env).settle().await?;
    application_answers(env).await
}

async fn upgrade(env: &TestEnv) -> Result<()> {
    let (next, _) = env.next_image()?;
    edit(env, "shop", &json!({ "spec": { "version": next } }))?;
    tenant(env).commit().await?;
    wait_for_version(env, &next).await
}

async fn reverted_upgrade_replaces_nothing(env: &TestEnv) -> Result<()> {
    let before = vm_uids(env).await?;
    git(env, "revert --no-edit HEAD").await?;
    tenant(env).refresh().await?;
    let status = tenant(env).wait_for("Synced", "Degraded").await?;
    ensure!(
        status["resources"].to_string().contains("downgrade"),
        "{status}"
    );
    ensure!(vm_uids(env).await? == before);
    application_answers(env).await
}

async fn last_restore(env: &TestEnv) -> Result<Option<(u32, RestorePhase)>> {
    let restore = guest(env)
        .get()
        .await?
        .status
        .and_then(|status| status.restore);
    Ok(restore.map(|restore| (restore.request.id, restore.phase)))
}

/// Completes the revert, by committing the request that the plugin prints.
async fn restore_from_git(env: &TestEnv) -> Result<()> {
    let arguments = [
        "restore",
        "shop",
        "-n",
        NAMESPACE,
        "--backup=before-upgrade",
        "--dry-run",
    ];
    let request: Value = serde_json::from_str(&env.plugin(&arguments).await?)?;
    edit(env, "shop", &json!({ "spec": request["spec"] }))?;
    tenant(env).commit().await?;
    until("the restore completes", READY_TIMEOUT, || async {
        let restore = last_restore(env).await?;
        ensure!(restore == Some((1, RestorePhase::Completed)), "{restore:?}");
        Ok(Some(()))
    })
    .await?;
    wait_for_version(env, OLD).await
}

/// Git still has the first request, so self-heal undoes the plugin's edit at once.
async fn restore_with_plugin(env: &TestEnv) -> Result<()> {
    env.plugin(&[
        "restore",
        "shop",
        "-n",
        NAMESPACE,
        "--backup=before-upgrade",
        "--yes",
    ])
    .await?;
    wait_for_version(env, OLD).await?;
    let before = vm_uids(env).await?;
    git(env, "revert --no-edit HEAD").await?;
    tenant(env).refresh().await?;
    tenant(env).settle().await?;
    guest(env).settle().await?;
    ensure!(last_restore(env).await? == Some((2, RestorePhase::Completed)));
    ensure!(vm_uids(env).await? == before);
    Ok(())
}

async fn pruning_loses_nothing(env: &TestEnv) -> Result<()> {
    let before = vm_uids(env).await?;
    let values =
        json!({ "crds": { "install": false }, "controlPlanePriorityClass": { "install": false } });
    operator(env)
        .patch(&json!({ "spec": { "source": { "helm": { "valuesObject": values } } } }))
        .await?;
    operator(env).refresh().await?;
    operator(env).wait_for("OutOfSync", "Healthy").await?;

    let prune = json!({ "syncPolicy": { "automated": { "prune": true } } });
    tenant(env).patch(&json!({ "spec": prune })).await?;
    for name in ["shop", "backups"] {
        fs::remove_file(repository(env)?.join(format!("{NAMESPACE}/{name}.json")))?;
    }
    tenant(env).commit().await?;
    until("the guest's deletion is refused", READY_TIMEOUT, || async {
        let operation = tenant(env).get().await?["status"]["operationState"].take();
        Ok(operation
            .to_string()
            .contains("is protected from deletion")
            .then_some(()))
    })
    .await?;

    let kept = "priorityclass/guestcluster-control-plane crd/guestclusters.guestcluster.dev \
                guestcluster/shop pvc/backups gcb/before-upgrade";
    let deleted = "jsonpath={.items[*].metadata.deletionTimestamp}";
    let deleted = kubectl(env, &format!("-n {NAMESPACE} get {kept} -o {deleted}")).await?;
    ensure!(deleted.is_empty(), "deleted at {deleted}");
    ensure!(vm_uids(env).await? == before);
    application_answers(env).await?;
    set_argo_cd(None)
}
