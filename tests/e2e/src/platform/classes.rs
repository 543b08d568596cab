//! Class bounds and quota, as a tenant meets them.

use anyhow::{Result, ensure};
use guestcluster_api::labels;
use guestcluster_infra::{FAKE_VMS_LABEL, FAKE_VMS_PROBED};
use serde_json::{Value, json};

use crate::cluster::{Cluster, READY_TIMEOUT, merge};
use crate::env::TestEnv;
use crate::kubectl::{apply, kubectl};
use crate::wait::until;

const CLASS: &str = "bounded";

/// Builds an object of the operator's API group.
pub(crate) fn object(kind: &str, name: &str, spec: &Value) -> Value {
    json!({ "apiVersion": "guestcluster.dev/v1alpha1", "kind": kind, "metadata": { "name": name }, "spec": spec })
}

/// Applies a class of small guests, with `extra` merged into its spec.
pub(crate) async fn apply_class(env: &TestEnv, name: &str, extra: &Value) -> Result<()> {
    let mut spec = json!({
        "revision": "1",
        "defaultVersion": "v1.36.3",
        "versions": [{ "version": "v1.36.3", "image": { "registry": env.image()? } }],
        "template": { "controlPlane": {
            "replicas": 1, "machine": { "cpu": 2, "memory": "2Gi" }, "endpoint": { "type": "ClusterIP" },
        }},
        "sizes": [{ "name": "small", "machine": { "cpu": 1, "memory": "2Gi" } }],
    });
    merge(&mut spec, extra);
    apply(env, &object("GuestClusterClass", name, &spec)).await
}

/// A rollout waits for the guests' add-ons, and a fake guest runs none.
pub(crate) async fn apply_fake_class(env: &TestEnv, name: &str, extra: &Value) -> Result<()> {
    let mut spec = json!({ "template": { "addons": { "metricsServer": false } } });
    merge(&mut spec, extra);
    apply_class(env, name, &spec).await
}

/// A ServiceAccount with the role `guestcluster-tenant`, and a kubeconfig that has only its token.
struct Tenant(tempfile::NamedTempFile);

impl Tenant {
    async fn new(env: &TestEnv, namespaces: [&str; 2]) -> Result<Self> {
        let home = namespaces[0];
        kubectl(env, &format!("-n {home} create serviceaccount dev")).await?;
        for namespace in namespaces {
            for line in [
                format!("label ns {namespace} {}=acme", labels::TENANT),
                format!("annotate ns {namespace} {}={CLASS}", labels::CLASSES),
                format!(
                    "-n {namespace} create rolebinding dev --clusterrole=guestcluster-tenant --serviceaccount={home}:dev"
                ),
            ] {
                kubectl(env, &line).await?;
            }
        }
        let token = kubectl(env, &format!("-n {home} create token dev")).await?;
        let mut config: Value =
            serde_json::from_str(&kubectl(env, "config view --minify --flatten -o json").await?)?;
        config["users"][0]["user"] = json!({ "token": token.trim() });
        let file = tempfile::NamedTempFile::new()?;
        std::fs::write(&file, config.to_string())?;
        Ok(Self(file))
    }

    async fn kubectl(&self, env: &TestEnv, line: &str, input: &str) -> Result<String> {
        let kubeconfig = format!("--kubeconfig={}", self.0.path().display());
        let arguments: Vec<_> = line.split(' ').chain([&*kubeconfig]).collect();
        env.kubectl_with(&arguments, input).await
    }

    async fn apply(&self, guest: &Cluster<'_>, spec: &Value) -> Result<()> {
        let manifest = object("GuestCluster", guest.name, spec).to_string();
        self.kubectl(
            guest.env,
            &format!("-n {} apply -f -", guest.namespace),
            &manifest,
        )
        .await
        .map(drop)
    }
}

fn spec(workers: u32, machine: &Value) -> Value {
    json!({ "classRef": { "name": CLASS }, "deletion": { "protected": false }, "workers": [{ "name": "w", "replicas": workers, "machine": machine }] })
}

pub(super) async fn class_bounds_and_quota(env: &TestEnv) -> Result<()> {
    let guest = Cluster::new(env, "acme-a", "shop");
    let rivals = ["one", "two"].map(|name| Cluster::new(env, "acme-b", name));
    rivals[0].create_namespace().await?;
    kubectl(
        env,
        &format!("label ns acme-b {FAKE_VMS_LABEL}={FAKE_VMS_PROBED}"),
    )
    .await?;
    let _machines = guest.fake_machines().await?;
    let class = json!({
        "workerTemplate": {
            "machine": { "dedicatedCPU": false },
            // Reserved for administrators.
            "placement": { "tolerations": [{ "key": "CriticalAddonsOnly", "operator": "Exists" }] },
        },
        "allowedOverrides": [
            { "path": "workers[].machine.memory", "max": "4Gi" },
            { "path": "workers[].machine.isolateEmulatorThread" },
        ],
        "quota": { "guests": 2, "cpu": 8 },
    });
    apply_class(env, CLASS, &class).await?;
    let tenant = Tenant::new(env, ["acme-a", "acme-b"]).await?;
    for line in [
        format!("delete gcc {CLASS}"),
        format!("annotate ns acme-a {}-", labels::CLASSES),
    ] {
        let response = tenant.kubectl(env, &line, "").await;
        ensure!(
            response.is_err_and(|error| error.to_string().contains("Forbidden")),
            "the tenant may {line}"
        );
    }
    bounds(&tenant, &guest).await?;
    quota(&tenant, &guest, &rivals).await?;

    kubectl(env, &format!("delete gcc {CLASS}")).await?;
    tenant.apply(&guest, &spec(2, &json!({}))).await?;
    guest.settle().await?;
    let machines: Vec<_> = guest.vms().await?.into_keys().collect();
    ensure!(
        machines == ["shop-cp-1", "shop-w-2", "shop-w-3"],
        "without the class: {machines:?}"
    );
    let export = env
        .plugin(&["export", "-n", "acme-a", "shop", "--to-namespace=copy"])
        .await?;
    ensure!(
        export.contains(&env.image()?),
        "the export lacks the class's image"
    );
    guest.delete().await?;
    kubectl(env, "delete ns acme-a acme-b --wait=false")
        .await
        .map(drop)
}

async fn bounds(tenant: &Tenant, guest: &Cluster<'_>) -> Result<()> {
    let classless = json!({ "version": "v1.36.3", "image": { "registry": guest.env.image()? } });
    tenant.apply(guest, &classless).await?;
    guest
        .wait_until_blocked("ClassNotAllowed", &[CLASS])
        .await?;
    for (machine, message) in [
        (
            json!({ "memory": "6Gi" }),
            "spec.workers[w].machine.memory: \"6Gi\" is not allowed: use at most 4Gi",
        ),
        // Valid by itself, but not together with the class.
        (
            json!({ "isolateEmulatorThread": true }),
            "need dedicated CPUs",
        ),
    ] {
        tenant.apply(guest, &spec(1, &machine)).await?;
        guest
            .wait_until_blocked("ClassViolation", &[message])
            .await?;
    }
    tenant.apply(guest, &spec(1, &json!({}))).await?;
    guest.settle().await?;

    tenant.apply(guest, &spec(1, &json!({ "cpu": 3 }))).await?;
    guest
        .wait_for_message(
            "Accepted",
            "False",
            "ClassViolation",
            &["machine.cpu may not be set"],
        )
        .await?;
    kubectl(guest.env, "-n acme-a delete vm shop-w-1").await?;
    let vm = until("the worker is replaced", READY_TIMEOUT, || async {
        guest.infra_object("vm/shop-w-2").await.map(Some)
    })
    .await?;
    let cpu = &vm["spec"]["template"]["spec"]["domain"]["cpu"];
    ensure!(cpu["cores"] == 1, "the replacement has {cpu}");
    Ok(())
}

/// Two guests compete for the last place in the quota, which spans the tenant's namespaces.
async fn quota(tenant: &Tenant, guest: &Cluster<'_>, rivals: &[Cluster<'_>; 2]) -> Result<()> {
    let (small, [one, two]) = (spec(0, &json!({})), rivals);
    tokio::try_join!(tenant.apply(one, &small), tenant.apply(two, &small))?;
    let is_accepted = until("a guest is accepted or rejected", READY_TIMEOUT, || async {
        Ok(one
            .get()
            .await?
            .class()
            .map(|class| class.rejection.is_none()))
    })
    .await?;
    let (winner, loser) = if is_accepted { (one, two) } else { (two, one) };
    loser
        .wait_until_blocked("TenantQuotaExceeded", &["Tenant acme", "quota.guests"])
        .await?;
    tenant.apply(guest, &spec(5, &json!({}))).await?;
    guest
        .wait_for_message(
            "Accepted",
            "False",
            "TenantQuotaExceeded",
            &["requested 7, used by other guests 2, limit 8"],
        )
        .await?;
    tenant.apply(guest, &spec(1, &json!({}))).await?;
    winner.delete().await?;
    loser.settle().await?;
    loser.delete().await
}
