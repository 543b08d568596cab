//! Group `lived-in`: a guest whose owner has webhooks, policies and finalizers.
//!
//! Either an operation ends, or status names the cause, and removing the cause is enough.

use std::net::TcpListener;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use guestcluster_api::labels;
use guestcluster_infra::addresses::ROUTER;
use serde_json::{Value, json};

use crate::cluster::{Cluster, READY_TIMEOUT};
use crate::env::TestEnv;
use crate::kubectl::kubectl;
use crate::scenario;
use crate::security::guest_kubectl;
use crate::suite::Scenario;
use crate::wait::until;

const NAME: &str = "lived";
const ADMISSION: &str = "admissionregistration.k8s.io/v1";
const WEBHOOK: &str = "hangs.example.com";
const POLICY: &str = "tenant-policy";
const FINALIZER: &str = "example.com/hold";

/// The scenarios, in order.
pub fn scenarios() -> Vec<Scenario> {
    vec![
        scenario!(create, faults, prerequisite),
        scenario!(worker_joins_past_a_slow_webhook, faults),
        scenario!(finalizer_of_a_node_is_named, faults),
        scenario!(failing_webhook_and_refused_node_are_named, faults),
        scenario!(missing_leases_are_reported, faults),
        scenario!(refused_mirror_pods_are_named, faults),
    ]
}

const fn cluster(env: &TestEnv) -> Cluster<'_> {
    Cluster::new(env, NAME, NAME)
}

async fn in_guest(env: &TestEnv, line: &str) -> Result<String> {
    guest_kubectl(&cluster(env), line, "").await
}

async fn apply(env: &TestEnv, object: &Value) -> Result<()> {
    guest_kubectl(&cluster(env), "apply -f -", &object.to_string())
        .await
        .map(drop)
}

async fn scale(env: &TestEnv, replicas: u32) -> Result<()> {
    let workers = [json!({ "name": "general", "replicas": replicas })];
    cluster(env).edit(&json!({ "workers": workers })).await
}

fn rule(resource: &str) -> Value {
    json!({ "apiGroups": ["*"], "apiVersions": ["*"], "resources": [resource], "operations": ["CREATE", "UPDATE"] })
}

/// Installs a webhook that never answers, as long as the returned socket lives.
async fn hang(env: &TestEnv, resource: &str, seconds: u32, policy: &str) -> Result<TcpListener> {
    let listener = TcpListener::bind((ROUTER, 0))?;
    let webhook = json!({
        "name": WEBHOOK, "rules": [rule(resource)], "sideEffects": "None", "admissionReviewVersions": ["v1"],
        "clientConfig": { "url": format!("https://{}", listener.local_addr()?) },
        "timeoutSeconds": seconds, "failurePolicy": policy,
    });
    let kind = "ValidatingWebhookConfiguration";
    let metadata = json!({ "name": WEBHOOK });
    apply(env, &json!({ "apiVersion": ADMISSION, "kind": kind, "metadata": metadata, "webhooks": [webhook] })).await?;
    settle_admission().await;
    Ok(listener)
}

async fn remove_webhook(env: &TestEnv) -> Result<()> {
    in_guest(
        env,
        &format!("delete validatingwebhookconfiguration {WEBHOOK}"),
    )
    .await
    .map(drop)
}

/// Installs a policy that admits only the objects for which `allowed` holds.
async fn refuse(env: &TestEnv, resource: &str, allowed: &str) -> Result<()> {
    let policy = json!({ "matchConstraints": { "resourceRules": [rule(resource)] }, "validations": [{ "expression": allowed }] });
    let binding = json!({ "policyName": POLICY, "validationActions": ["Deny"] });
    for (suffix, spec) in [("", policy), ("Binding", binding)] {
        let kind = format!("ValidatingAdmissionPolicy{suffix}");
        apply(env, &json!({ "apiVersion": ADMISSION, "kind": kind, "metadata": { "name": POLICY }, "spec": spec })).await?;
    }
    settle_admission().await;
    Ok(())
}

async fn remove_policy(env: &TestEnv) -> Result<()> {
    in_guest(
        env,
        &format!("delete validatingadmissionpolicybinding {POLICY}"),
    )
    .await
    .map(drop)
}

/// An API server reloads its policies once a second, and reports that nowhere.
async fn settle_admission() {
    tokio::time::sleep(Duration::from_secs(3)).await;
}

/// Waits until a condition's status and message contain all `parts`, and prints how long that took.
async fn wait_for(env: &TestEnv, type_: &str, parts: &[&str]) -> Result<()> {
    let started = Instant::now();
    let found = until(&format!("{type_} has {parts:?}"), READY_TIMEOUT, || async {
        let conditions = cluster(env)
            .get()
            .await?
            .status
            .unwrap_or_default()
            .conditions;
        let own = conditions
            .iter()
            .find(|c| c.type_ == type_)
            .context("no such condition")?;
        let text = format!("{type_}={} {}: {}", own.status, own.reason, own.message);
        ensure!(parts.iter().all(|part| text.contains(part)), "{text}");
        Ok(Some(text))
    })
    .await?;
    println!("  {:>4} s  {found}", started.elapsed().as_secs());
    Ok(())
}

async fn create(env: &TestEnv) -> Result<()> {
    cluster(env)
        .apply(1, &json!({ "controlPlane": { "replicas": 1 } }))
        .await?;
    cluster(env).wait_until_healthy(1, 1).await
}

async fn worker_joins_past_a_slow_webhook(env: &TestEnv) -> Result<()> {
    let _webhook = hang(env, "secrets", 3, "Ignore").await?;
    scale(env, 2).await?;
    let joined = cluster(env).wait_until_healthy(1, 2).await;
    remove_webhook(env).await.and(joined)
}

/// A Pod's finalizer does not hold up the drain.
async fn finalizer_of_a_node_is_named(env: &TestEnv) -> Result<()> {
    let worker = cluster(env)
        .vms()
        .await?
        .into_keys()
        .next_back()
        .context("no worker")?;
    let image =
        "-n kube-flannel get ds kube-flannel -o=jsonpath={.spec.template.spec.containers[0].image}";
    let container = json!({ "name": "c", "image": in_guest(env, image).await?.trim(), "command": ["sleep", "3600"] });
    let pod = json!({
        "apiVersion": "v1", "kind": "Pod", "metadata": { "name": "held", "finalizers": [FINALIZER] },
        "spec": { "nodeName": worker, "terminationGracePeriodSeconds": 1, "containers": [container] },
    });
    apply(env, &pod).await?;
    in_guest(env, "wait --for=condition=Ready --timeout=90s pod/held").await?;
    let set = |finalizers: Value| {
        let patch = json!({ "metadata": { "finalizers": finalizers } });
        format!("patch node {worker} --type=merge -p {patch}")
    };
    in_guest(env, &set(json!([FINALIZER]))).await?;
    kubectl(
        env,
        &format!(
            "-n {NAME} annotate vm {worker} {}=now",
            labels::DELETE_MACHINE
        ),
    )
    .await?;
    scale(env, 1).await?;
    let named = wait_for(env, "Reconciling", &[&worker, FINALIZER]).await;
    in_guest(env, &set(Value::Null)).await.and(named)?;
    cluster(env).wait_until_healthy(1, 1).await?;
    let disks = kubectl(env, &format!("-n {NAME} get dv -o name")).await?;
    ensure!(!disks.contains(&worker), "{disks}");
    Ok(())
}

async fn failing_webhook_and_refused_node_are_named(env: &TestEnv) -> Result<()> {
    let _webhook = hang(env, "secrets", 10, "Fail").await?;
    refuse(env, "nodes", "request.operation != 'CREATE'").await?;
    scale(env, 2).await?;
    let named = wait_for(env, "Reconciling", &[WEBHOOK]).await;
    remove_webhook(env).await?;
    let refused = wait_for(env, "Ready", &["register its Node", POLICY]).await;
    remove_policy(env).await.and(named).and(refused)?;
    cluster(env).wait_until_healthy(1, 2).await
}

async fn missing_leases_are_reported(env: &TestEnv) -> Result<()> {
    let type_ = "ControllersAvailable";
    let _webhook = hang(env, "leases", 8, "Ignore").await?;
    let reported = async {
        wait_for(env, type_, &["False LeaseNotHeld"]).await?;
        wait_for(
            env,
            type_,
            &["kube-controller-manager and kube-scheduler", WEBHOOK],
        )
        .await
    };
    let reported = reported.await;
    remove_webhook(env).await.and(reported)?;
    wait_for(env, type_, &["=True"]).await?;
    cluster(env).wait_until_healthy(1, 2).await
}

async fn refused_mirror_pods_are_named(env: &TestEnv) -> Result<()> {
    refuse(
        env,
        "pods",
        "!('kubernetes.io/config.mirror' in object.metadata.?annotations.orValue({}))",
    )
    .await?;
    in_guest(
        env,
        "-n kube-system delete pod -l tier=control-plane --force",
    )
    .await?;
    let flags = json!({ "scheduler": { "extraArgs": { "v": "1" } } });
    cluster(env).edit(&json!({ "controlPlane": flags })).await?;
    let named = wait_for(env, "Reconciling", &["mirror Pod", POLICY]).await;
    remove_policy(env).await.and(named)?;
    cluster(env).wait_until_healthy(1, 2).await
}
