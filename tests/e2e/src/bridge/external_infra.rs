//! VMs on an external infrastructure cluster, reached through a kubeconfig with minimal RBAC.

use std::time::Duration;

use anyhow::Context as _;
use serde_json::json;

use super::guest::{Guest, condition};
use super::{Provider, STEP_TIMEOUT};
use crate::audit::Mark;
use crate::env::TestEnv;
use crate::wait::until;

/// Namespace of the Cluster API objects.
const OBJECTS: &str = "bridge-objects";
/// Namespace of the VMs.
const MACHINES: &str = "bridge-machines";
/// Name of the ServiceAccount, Role and RoleBinding.
const TENANT: &str = "tenant";
/// Covers two reconciles and a deferred status update.
const STATUS_TIMEOUT: Duration = Duration::from_secs(60);

/// VMs are written with the kubeconfig's identity, and Cluster API objects with the operator's. A
/// missing Secret or permission is only reported.
pub async fn external_infra_cluster(env: &TestEnv) -> anyhow::Result<()> {
    Provider::Operator.activate(env).await?;
    let guest = Guest::new(env, Provider::Operator, OBJECTS, "far").with_external_infra(MACHINES);
    let external = Guest::new(env, Provider::Operator, MACHINES, "far");
    let mark = Mark::now(env)?;
    create_rbac(env).await?;
    guest.apply().await?;
    wait_for_message(&guest, "kubevirtcluster/far", "does not exist").await?;
    let kubeconfig = kubeconfig(env).await?;
    let secret = json!({
        "apiVersion": "v1", "kind": "Secret",
        "metadata": {"namespace": OBJECTS, "name": "infra-kubeconfig"},
        "stringData": {"kubeconfig": kubeconfig, "namespace": MACHINES},
    });
    let apply = ["apply", "-f", "-"];
    env.kubectl_with(&apply, &secret.to_string()).await?;
    guest.wait_for_machines(1, 0).await?;
    guest.scale(1, 1).await?;
    guest.wait_for_machines(1, 1).await?;
    guest
        .ensure_refused("create a GuestCluster in the infrastructure cluster")
        .await?;
    check_revoked_access(env, &guest, &external).await?;
    drain_worker_host(env, &external).await?;
    guest.wait_for_machines(1, 1).await?;
    guest.delete().await?;
    let writes = mark.writes(env)?;
    let unexpected: Vec<_> = writes
        .iter()
        .filter(|w| w.namespace() == MACHINES)
        .collect();
    anyhow::ensure!(
        unexpected.is_empty(),
        "the operator itself wrote {unexpected:?}"
    );
    env.kubectl(&["-n", OBJECTS, "delete", "secret", "infra-kubeconfig"])
        .await?;
    guest.ensure_no_leftovers().await?;
    external.ensure_no_leftovers().await
}

/// Grants the permissions that CAPK's own tool gives a tenant.
async fn create_rbac(env: &TestEnv) -> anyhow::Result<()> {
    let metadata = json!({"namespace": MACHINES, "name": TENANT});
    let role = "rbac.authorization.k8s.io";
    let rule = |group: &str, resources: &[&str], verbs: &[&str]| json!({"apiGroups": [group], "resources": resources, "verbs": verbs});
    let rules = [
        rule(
            "kubevirt.io",
            &["virtualmachines", "virtualmachineinstances"],
            &["*"],
        ),
        rule(
            "cdi.kubevirt.io",
            &["datavolumes"],
            &["get", "list", "watch"],
        ),
        rule("", &["secrets", "services"], &["*"]),
    ];
    let objects = json!([
        {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": MACHINES}},
        {"apiVersion": "v1", "kind": "ServiceAccount", "metadata": metadata},
        {"apiVersion": format!("{role}/v1"), "kind": "Role", "metadata": metadata, "rules": rules},
    ]);
    let list = json!({"apiVersion": "v1", "kind": "List", "items": objects});
    let apply = ["apply", "-f", "-"];
    env.kubectl_with(&apply, &list.to_string()).await?;
    bind_role(env).await
}

async fn bind_role(env: &TestEnv) -> anyhow::Result<()> {
    let (role, account) = (
        format!("--role={TENANT}"),
        format!("--serviceaccount={MACHINES}:{TENANT}"),
    );
    let bind = [
        "-n",
        MACHINES,
        "create",
        "rolebinding",
        TENANT,
        &role,
        &account,
    ];
    env.kubectl(&bind).await.map(drop)
}

async fn kubeconfig(env: &TestEnv) -> anyhow::Result<String> {
    let token = ["-n", MACHINES, "create", "token", TENANT, "--duration=2h"];
    let token = env.kubectl(&token).await?;
    let address = [
        "get",
        "service",
        "kubernetes",
        "-o",
        "jsonpath={.spec.clusterIP}",
    ];
    let address = env.kubectl(&address).await?;
    let ca = [
        "get",
        "configmap",
        "kube-root-ca.crt",
        "-o",
        r"jsonpath={.data.ca\.crt}",
    ];
    let ca = env.kubectl(&ca).await?;
    let ca = k8s_openapi::ByteString(ca.into_bytes());
    let kubeconfig = json!({
        "apiVersion": "v1", "kind": "Config", "current-context": "far",
        "contexts": [{"name": "far", "context": {"cluster": "far", "user": TENANT}}],
        "clusters": [{"name": "far", "cluster": {
            "server": format!("https://{address}"), "certificate-authority-data": ca,
        }}],
        "users": [{"name": TENANT, "user": {"token": token.trim()}}],
    });
    Ok(kubeconfig.to_string())
}

/// Waits until the InfraClusterAvailable message contains `text`.
async fn wait_for_message(guest: &Guest<'_>, object: &str, text: &str) -> anyhow::Result<()> {
    until(
        &format!("{object} reports {text:?}"),
        STATUS_TIMEOUT,
        || async {
            let reported = condition(&guest.get(object).await?, "InfraClusterAvailable");
            let message = reported["message"].as_str().unwrap_or_default();
            anyhow::ensure!(message.contains(text), "{reported}");
            Ok(Some(()))
        },
    )
    .await
}

/// Without permissions the operator cannot see the VMs, and must not treat them as lost.
async fn check_revoked_access(
    env: &TestEnv,
    guest: &Guest<'_>,
    external: &Guest<'_>,
) -> anyhow::Result<()> {
    let machines = external.machines("").await?;
    let machine = machines.first().context("no machine")?;
    let unbind = ["-n", MACHINES, "delete", "rolebinding", TENANT];
    env.kubectl(&unbind).await?;
    let object = format!("kubevirtmachine/{machine}");
    let reported = wait_for_message(guest, &object, "forbidden").await;
    bind_role(env).await?;
    reported?;
    let status = guest.get(&object).await?["status"].clone();
    anyhow::ensure!(
        status["ready"] == true && status["failureReason"].is_null(),
        "{status}"
    );
    until("the condition is cleared", STATUS_TIMEOUT, || async {
        let reported = condition(&guest.get(&object).await?, "InfraClusterAvailable");
        anyhow::ensure!(reported.is_null(), "{reported}");
        Ok(Some(()))
    })
    .await?;
    anyhow::ensure!(
        external.machines("").await? == machines,
        "machines have changed"
    );
    Ok(())
}

/// The operator handles a drain in the external cluster.
async fn drain_worker_host(env: &TestEnv, external: &Guest<'_>) -> anyhow::Result<()> {
    let workers = external.machines("cluster.x-k8s.io/role=worker").await?;
    let worker = workers.first().context("no worker")?;
    let host = external.host_of(worker).await?;
    let selector = format!("capk.cluster.x-k8s.io/kubevirt-machine-name={worker}");
    let flags = [
        "--ignore-daemonsets",
        "--delete-emptydir-data",
        "--timeout=240s",
    ];
    let drain = [&["drain", &host, "--pod-selector", &selector][..], &flags].concat();
    let drained = env.kubectl(&drain).await;
    let moved = until("the worker runs on another host", STEP_TIMEOUT, || async {
        let now = external.host_of(worker).await?;
        Ok((now != host).then_some(()))
    })
    .await;
    env.kubectl(&["uncordon", &host]).await?;
    drained?;
    moved
}
