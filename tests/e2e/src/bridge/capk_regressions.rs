//! Regression tests for CAPK bugs that need a real API server. Every VM is stopped or rejected.
//! `docs/dev/capk-faults.md` lists the tests for the other bugs.

use std::time::Duration;

use anyhow::Context as _;
use serde_json::{Value, json};

use super::Provider;
use super::manifests::Template;
use super::single_worker::{SingleWorker, halted_machine};
use crate::audit::{Mark, Write};
use crate::env::{SYSTEM, TestEnv};
use crate::wait::until;

/// Namespace of the Clusters.
const NAMESPACE: &str = "faults";
/// Namespace for a second Cluster of the same name.
const OTHER_NAMESPACE: &str = "faults-too";
/// Timeout for the provider to react to a change.
const TIMEOUT: Duration = Duration::from_secs(30);
/// How long to watch before concluding that nothing happens.
const QUIET_PERIOD: Duration = Duration::from_secs(5);

const CLUSTER: &str = "clusters.cluster.x-k8s.io";
const MACHINE: &str = "machines.cluster.x-k8s.io";

/// Bugs observed in CAPK do not occur with the operator.
pub async fn known_capk_bugs(env: &TestEnv) -> anyhow::Result<()> {
    Provider::Operator.activate(env).await?;
    for namespace in [NAMESPACE, OTHER_NAMESPACE] {
        env.kubectl(&["create", "namespace", namespace]).await?;
    }
    rejects_invalid_objects(env).await?;
    rejects_immutable_changes(env).await?;
    let healthy = worker(NAMESPACE, "healthy", &json!({}));
    apply(env, &healthy.objects()).await?;
    wait_for_vm(env, &healthy).await?;
    recreates_service_unless_paused(env).await?;
    reports_service_conflict(env).await?;
    resumes_after_partial_apply(env).await?;
    backs_off_on_rejected_vm(env).await?;
    deletion_waits_for_vm(env, &healthy).await?;
    for namespace in [NAMESPACE, OTHER_NAMESPACE] {
        let delete = ["-n", namespace, "delete", CLUSTER, "--all", "--timeout=60s"];
        env.kubectl(&delete).await?;
        let delete = ["delete", "namespace", namespace, "--timeout=60s"];
        env.kubectl(&delete).await?;
    }
    Ok(())
}

fn worker<'a>(namespace: &'a str, name: &'a str, vmi: &Value) -> SingleWorker<'a> {
    SingleWorker {
        namespace,
        name,
        cluster: Value::Null,
        machine: halted_machine(vmi),
        user_data: "#cloud-config\n{}\n",
    }
}

async fn apply(env: &TestEnv, objects: &[Value]) -> anyhow::Result<()> {
    let list = json!({ "apiVersion": "v1", "kind": "List", "items": objects }).to_string();
    let arguments = ["apply", "--server-side", "--force-conflicts", "-f", "-"];
    env.kubectl_with(&arguments, &list).await.map(drop)
}

async fn get(env: &TestEnv, namespace: &str, object: &str) -> anyhow::Result<Value> {
    let text = env
        .kubectl(&["-n", namespace, "get", object, "-o", "json"])
        .await?;
    Ok(serde_json::from_str(&text)?)
}

async fn wait_for_vm(env: &TestEnv, single: &SingleWorker<'_>) -> anyhow::Result<()> {
    let vm = format!("vm/{}", single.worker());
    until("the VM is created", TIMEOUT + TIMEOUT, || async {
        get(env, single.namespace, &vm).await.map(Some)
    })
    .await
    .map(drop)
}

/// Waits until a condition is False and its message contains `expected`.
async fn wait_for_failure(
    env: &TestEnv,
    namespace: &str,
    object: &str,
    condition: &str,
    expected: &str,
) -> anyhow::Result<()> {
    until(
        &format!("{object} reports {expected:?}"),
        TIMEOUT,
        || async {
            let found = get(env, namespace, object).await?;
            let mut all = found["status"]["conditions"]
                .as_array()
                .into_iter()
                .flatten();
            let message = all.find(|item| item["type"] == condition && item["status"] == "False");
            let message = message.context("the condition is not False")?["message"].to_string();
            anyhow::ensure!(message.contains(expected), "{message}");
            Ok(Some(()))
        },
    )
    .await
}

/// Admission rejects impossible values, overlong names and nonexistent versions.
async fn rejects_invalid_objects(env: &TestEnv) -> anyhow::Result<()> {
    let machine = |vmi: &Value| worker(NAMESPACE, "bad", vmi).objects()[3].clone();
    let image = |name: &str, image: &str| json!({ "volumes": [{ "name": name, "containerDisk": { "image": image } }] });
    let template = Template {
        namespace: NAMESPACE,
        name: "bad",
        version: "v1.99.0",
        image: "docker://registry.example.org/node",
        explicit_defaults: false,
        external_namespace: None,
    };
    let with_future_version = |kind: &str| -> anyhow::Result<Value> {
        let mut objects = template.objects()?.into_iter();
        objects
            .find(|item| item["kind"] == kind)
            .context("no such kind")
    };
    let name = "n".repeat(61);
    let cases = [
        (
            machine(&json!({ "domain": { "memory": { "guest": "-4Gi" } } })),
            "a positive quantity",
        ),
        (
            machine(&json!({ "domain": { "cpu": { "cores": 0 } } })),
            "has no vCPUs",
        ),
        (machine(&image("root", "")), "without an image"),
        (
            machine(&image("cloudinitvolume", "x")),
            "choose another name",
        ),
        (
            worker(NAMESPACE, &name, &json!({})).objects()[1].clone(),
            "at most 60 characters",
        ),
        (
            with_future_version("KubeadmControlPlane")?,
            "has unknown Kubernetes version",
        ),
        (
            with_future_version("MachineDeployment")?,
            "has unknown Kubernetes version",
        ),
    ];
    for (object, expected) in cases {
        expect_rejection(env, &object, expected).await?;
    }
    Ok(())
}

async fn expect_rejection(env: &TestEnv, object: &Value, expected: &str) -> anyhow::Result<()> {
    // Admission policies take a few seconds to become active.
    until(
        &format!("admission fails with {expected:?}"),
        TIMEOUT,
        || async {
            let create = ["create", "--dry-run=server", "-f", "-"];
            let message = env.kubectl_with(&create, &object.to_string()).await;
            let message = message
                .err()
                .context("the object was accepted")?
                .to_string();
            anyhow::ensure!(message.contains(expected), "{message}");
            Ok(Some(()))
        },
    )
    .await
}

/// Admission rejects changes to a template or a joined machine, which would have no effect.
async fn rejects_immutable_changes(env: &TestEnv) -> anyhow::Result<()> {
    let mut machine = worker(NAMESPACE, "joined", &json!({})).objects()[3].clone();
    let mut template = machine.clone();
    template["kind"] = json!("KubevirtMachineTemplate");
    template["spec"] = json!({ "template": { "spec": machine["spec"] } });
    machine["spec"]["providerID"] = json!("kubevirt://joined-worker");
    apply(env, &[machine.clone(), template.clone()]).await?;
    let cores = "/virtualMachineTemplate/spec/template/spec/domain/cpu/cores";
    let cases = [
        (machine, format!("/spec{cores}"), "is already provisioned"),
        (
            template,
            format!("/spec/template/spec{cores}"),
            "is immutable",
        ),
    ];
    for (object, path, expected) in cases {
        let kind = object["kind"].as_str().unwrap_or_default();
        let patch = json!([{ "op": "replace", "path": path, "value": 2 }]).to_string();
        let name = format!("{kind}/joined-worker");
        let arguments = ["-n", NAMESPACE, "patch", &name, "--type=json", "-p", &patch];
        let message = env.kubectl(&arguments).await.err();
        let message = message.with_context(|| format!("the change to the {kind} was accepted"))?;
        anyhow::ensure!(message.to_string().contains(expected), "{message}");
        env.kubectl(&["-n", NAMESPACE, "delete", &name]).await?;
    }
    Ok(())
}

/// A deleted Service is recreated with its old IP, but not while the Cluster is paused.
async fn recreates_service_unless_paused(env: &TestEnv) -> anyhow::Result<()> {
    let pause = |paused: bool| {
        let patch = json!({ "spec": { "paused": paused } }).to_string();
        async move {
            let cluster = format!("{CLUSTER}/healthy");
            let patch = [
                "-n",
                NAMESPACE,
                "patch",
                &cluster,
                "--type=merge",
                "-p",
                &patch,
            ];
            env.kubectl(&patch).await
        }
    };
    let address = get(env, NAMESPACE, "service/healthy-lb").await?["spec"]["clusterIP"].clone();
    pause(true).await?;
    tokio::time::sleep(Duration::from_secs(1)).await;
    let mark = Mark::now(env)?;
    env.kubectl(&["-n", NAMESPACE, "delete", "service/healthy-lb"])
        .await?;
    tokio::time::sleep(QUIET_PERIOD).await;
    let writes: Vec<_> = mark.requests(env)?.iter().map(Write::line).collect();
    anyhow::ensure!(writes.is_empty(), "writes while paused: {writes:?}");
    pause(false).await?;
    until("the Service is recreated", TIMEOUT, || async {
        let found = get(env, NAMESPACE, "service/healthy-lb").await?["spec"]["clusterIP"].clone();
        anyhow::ensure!(found == address, "expected IP {address}, found {found}");
        Ok(Some(()))
    })
    .await
}

/// A second Cluster that needs the same Service reports the conflict, and deleting it keeps the
/// Service.
async fn reports_service_conflict(env: &TestEnv) -> anyhow::Result<()> {
    let mut duplicate = worker(OTHER_NAMESPACE, "healthy", &json!({}));
    duplicate.cluster = json!({ "controlPlaneServiceTemplate": {
        "metadata": { "namespace": NAMESPACE }, "spec": { "type": "ClusterIP" },
    }});
    let before = get(env, NAMESPACE, "service/healthy-lb").await?["metadata"]["uid"].clone();
    apply(env, &duplicate.objects()).await?;
    wait_for_failure(
        env,
        OTHER_NAMESPACE,
        "kubevirtcluster/healthy",
        "LoadBalancerAvailable",
        "use another Cluster name",
    )
    .await?;
    let first = get(env, NAMESPACE, "kubevirtcluster/healthy").await?;
    anyhow::ensure!(
        super::guest::has_condition(&first, "LoadBalancerAvailable"),
        "{}",
        first["status"]
    );
    let cluster = format!("{CLUSTER}/healthy");
    let delete = ["-n", OTHER_NAMESPACE, "delete", &cluster, "--timeout=60s"];
    env.kubectl(&delete).await?;
    let after = get(env, NAMESPACE, "service/healthy-lb").await?["metadata"]["uid"].clone();
    anyhow::ensure!(before == after, "the first Cluster's Service was deleted");
    Ok(())
}

/// If one of the applied objects is invalid, the error names it, and creation resumes once it is
/// fixed.
async fn resumes_after_partial_apply(env: &TestEnv) -> anyhow::Result<()> {
    let bad = worker(
        NAMESPACE,
        "half",
        &json!({ "domain": { "memory": { "guest": "-4Gi" } } }),
    );
    let message = apply(env, &bad.objects()).await.err();
    let message = message
        .context("the invalid object was accepted")?
        .to_string();
    anyhow::ensure!(
        message.contains("half-worker has invalid domain.memory.guest -4Gi"),
        "{message}"
    );
    let good = worker(NAMESPACE, "half", &json!({}));
    apply(env, &good.objects()).await?;
    wait_for_vm(env, &good).await
}

/// KubeVirt's rejection of a VM is reported and retried with backoff. The VM is created once it is
/// fixed.
async fn backs_off_on_rejected_vm(env: &TestEnv) -> anyhow::Result<()> {
    let disks = json!([{ "name": "nope", "disk": { "bus": "virtio" } }]);
    let bad = worker(
        NAMESPACE,
        "refused",
        &json!({ "domain": { "devices": { "disks": disks } } }),
    );
    apply(env, &bad.objects()).await?;
    let machine = "kubevirtmachine/refused-worker";
    wait_for_failure(env, NAMESPACE, machine, "VMProvisioned", "nope").await?;
    let selector = "app.kubernetes.io/name=guestcluster-operator";
    let logs = ["-n", SYSTEM, "logs", "-l", selector, "--tail=-1"];
    let (mark, before) = (Mark::now(env)?, env.kubectl(&logs).await?);
    let span = 4 * QUIET_PERIOD;
    tokio::time::sleep(span).await;
    let requests: Vec<_> = mark.requests(env)?.iter().map(Write::line).collect();
    let lines = env.kubectl(&logs).await?.lines().count();
    let lines = lines.saturating_sub(before.lines().count());
    println!(
        "  rejected VM: {} requests and {lines} log lines in {span:?}",
        requests.len()
    );
    // Allow one retry, which writes the user-data, the VM and the status.
    anyhow::ensure!(
        requests.len() <= 4 && lines <= 10,
        "{lines} lines, {requests:?}"
    );
    let good = worker(NAMESPACE, "refused", &json!({}));
    apply(env, &good.objects()).await?;
    wait_for_vm(env, &good).await
}

/// Cluster API deletes the Node next, so the VM must be gone first.
async fn deletion_waits_for_vm(env: &TestEnv, single: &SingleWorker<'_>) -> anyhow::Result<()> {
    let vm = format!("vm/{}", single.worker());
    let finalizers = |change: Value| {
        let (vm, patch) = (vm.clone(), json!([change]).to_string());
        async move {
            let patch = ["-n", NAMESPACE, "patch", &vm, "--type=json", "-p", &patch];
            env.kubectl(&patch).await
        }
    };
    let path = "/metadata/finalizers/0";
    finalizers(json!({ "op": "add", "path": path, "value": "example.org/shuts-down" })).await?;
    let machine = format!("{MACHINE}/{}", single.worker());
    let delete = ["-n", NAMESPACE, "delete", &machine, "--wait=false"];
    env.kubectl(&delete).await?;
    until("the VM is terminating", TIMEOUT, || async {
        let found = get(env, NAMESPACE, &vm).await?;
        Ok(found["metadata"]["deletionTimestamp"]
            .is_string()
            .then_some(()))
    })
    .await?;
    tokio::time::sleep(QUIET_PERIOD).await;
    let infra_machine = format!("kubevirtmachine/{}", single.worker());
    get(env, NAMESPACE, &infra_machine)
        .await
        .context("the KubevirtMachine was deleted before its VM")?;
    get(env, NAMESPACE, &machine)
        .await
        .context("the Machine was deleted before its VM")?;
    finalizers(json!({ "op": "remove", "path": path })).await?;
    let gone = [
        "-n",
        NAMESPACE,
        "wait",
        "--for=delete",
        &machine,
        "--timeout=30s",
    ];
    env.kubectl(&gone).await.map(drop)
}
