//! Less common template options: a ClusterIP endpoint, custom Node names and SSH keys.

use anyhow::Context as _;
use guestcluster_infra::faults::Target;
use serde_json::{Value, json};

use super::guest::Guest;
use super::lifecycle::{WORKERS, drain_worker_host};
use super::{Provider, STEP_TIMEOUT};
use crate::cluster::merge;
use crate::env::TestEnv;
use crate::wait::until;

const NAMESPACE: &str = "bridge-choices";
const NAME: &str = "choices";
/// Appended to a machine's name to form its Node's name.
const DOMAIN: &str = ".nodes.example.org";
const KEY: &str = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIKeyOfNobody somebody@example.org";

/// The guest serves at its cluster IP, Nodes with custom names are drained, and the key is
/// installed.
pub async fn template_options(env: &TestEnv) -> anyhow::Result<()> {
    Provider::Operator.activate(env).await?;
    let guest = Guest::new(env, Provider::Operator, NAMESPACE, NAME);
    guest.apply_all(objects(&guest)?).await?;
    guest.wait_for_machines(1, 0).await?;
    guest.scale(1, 1).await?;
    guest.wait_for_machines(1, 1).await?;
    check_cluster_ip_endpoint(&guest).await?;
    check_ssh_key(env, &guest).await?;
    drain_worker_host(env, &guest, 1, 1).await?;
    let names = guest.node_names().await?;
    anyhow::ensure!(names.iter().all(|name| name.ends_with(DOMAIN)), "{names:?}");
    guest.delete().await?;
    guest.kubectl(&["delete", "secret", "keys"]).await?;
    guest.ensure_no_leftovers().await
}

fn objects(guest: &Guest<'_>) -> anyhow::Result<Vec<Value>> {
    let mut objects = guest.objects()?;
    let registration = json!({ "nodeRegistration": {
        "name": format!("{{{{ v1.local_hostname }}}}{DOMAIN}"),
        "kubeletExtraArgs":
            [{ "name": "provider-id", "value": "kubevirt://{{ v1.local_hostname }}" }],
    }});
    for object in &mut objects {
        let patch = match object["kind"].as_str().unwrap_or_default() {
            "KubevirtCluster" => json!({
                "controlPlaneServiceTemplate": { "spec": { "type": "ClusterIP" } },
                "sshKeys": { "dataSecretName": "keys" },
            }),
            "KubeadmControlPlane" => json!({ "kubeadmConfigSpec": {
                "initConfiguration": registration, "joinConfiguration": registration,
            }}),
            "KubeadmConfigTemplate" => {
                json!({ "template": { "spec": { "joinConfiguration": registration } } })
            }
            _ => continue,
        };
        merge(&mut object["spec"], &patch);
    }
    let keys = json!({
        "apiVersion": "v1", "kind": "Secret",
        "metadata": { "namespace": NAMESPACE, "name": "keys" }, "stringData": { "pub": KEY },
    });
    // After the namespace, and before the objects that reference it.
    objects.insert(1, keys);
    Ok(objects)
}

async fn check_cluster_ip_endpoint(guest: &Guest<'_>) -> anyhow::Result<()> {
    let service = guest.get(&format!("service/{NAME}-lb")).await?;
    let cluster = guest.get(&format!("cluster/{NAME}")).await?;
    let endpoint = &cluster["spec"]["controlPlaneEndpoint"];
    anyhow::ensure!(
        service["spec"]["type"] == "ClusterIP" && endpoint["host"] == service["spec"]["clusterIP"],
        "{endpoint}, {}",
        service["spec"]
    );
    Ok(())
}

async fn check_ssh_key(env: &TestEnv, guest: &Guest<'_>) -> anyhow::Result<()> {
    let workers = guest.machines(WORKERS).await?;
    let worker = Target::new(NAMESPACE, workers.first().context("no worker")?);
    until("the SSH key is installed", STEP_TIMEOUT, || async {
        let read = ["cat", "/home/capk/.ssh/authorized_keys"];
        let keys = env.exec(worker.clone(), &read).await?;
        anyhow::ensure!(keys.lines().any(|line| line == KEY), "{keys}");
        Ok(Some(()))
    })
    .await
}
