//! Exports a GuestCluster to Cluster API.

use anyhow::Context as _;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use k8s_openapi::api::core::v1::Node;
use kube::api::ListParams;
use kube::{Api, Client};
use serde_json::{Value, json};

use super::Provider;
use super::guest::Guest;
use super::manifests::{POD_CIDR, SERVICE_CIDR};
use crate::cluster::Cluster;
use crate::env::TestEnv;

/// The Secret that the export of an encrypted guest refers to, and leaves to the user.
const FILES: &str = "out-cp-files";

/// Exports a running guest with its CAs and applies the output unchanged, plus a CNI and an
/// encryption key. CAPK creates a guest that accepts the original kubeconfig.
pub async fn export_guest(env: &TestEnv) -> anyhow::Result<()> {
    Provider::Capk.activate(env).await?;
    let (namespace, name) = ("bridge-out", "out");
    let guest = Guest::new(env, Provider::Capk, namespace, name);
    let source = Cluster::new(env, "bridge-leaves", name);
    let machine = json!({ "cpu": 2, "memory": "4Gi" });
    let pool = json!({ "name": "workers", "replicas": 1, "machine": machine });
    let control_plane = json!({ "replicas": 1, "machine": machine });
    let network = json!({ "podCIDR": POD_CIDR, "serviceCIDR": SERVICE_CIDR });
    let small = json!({ "controlPlane": control_plane, "workers": [pool], "network": network });
    source.apply(1, &small).await?;
    source.wait_until_ready().await?;
    let export = ["export", name, "--namespace", source.namespace];
    let flags = ["--to-namespace", namespace, "--with-pki"];
    let manifests = env.plugin(&[&export[..], &flags].concat()).await?;
    anyhow::ensure!(
        manifests.contains(FILES),
        "the export does not refer to Secret {FILES}"
    );

    guest.apply_all(guest.prerequisites()?).await?;
    guest.apply_all(vec![encryption_secret(namespace)]).await?;
    let apply = ["apply", "--server-side", "-f", "-"];
    env.kubectl_with(&apply, &manifests).await?;
    let network = format!("pod-network={name}");
    let cluster = format!("clusters.cluster.x-k8s.io/{name}");
    guest.kubectl(&["label", &cluster, &network]).await?;
    guest.wait_for_machines(1, 1).await?;
    check_old_kubeconfig(&source, &guest).await?;
    guest.scale(3, 1).await?;
    guest.wait_for_machines(3, 1).await?;

    source.delete().await?;
    guest.delete().await?;
    guest.kubectl(&["delete", "secret", FILES]).await?;
    guest.ensure_no_leftovers().await
}

/// The new guest starts with an empty etcd, so any key will do.
fn encryption_secret(namespace: &str) -> Value {
    let bytes: [u8; 32] = rand::random();
    let key = json!({ "name": "key1", "secret": STANDARD.encode(bytes) });
    let config = json!({
        "apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration",
        "resources": [{ "resources": ["secrets"], "providers": [{ "secretbox": { "keys": [key] } }] }],
    });
    json!({
        "apiVersion": "v1", "kind": "Secret",
        "metadata": { "namespace": namespace, "name": FILES },
        "stringData": { "encryption": config.to_string() },
    })
}

async fn check_old_kubeconfig(old: &Cluster<'_>, new: &Guest<'_>) -> anyhow::Result<()> {
    let mut config = old.guest_config().await?;
    config.cluster_url = new.config().await?.cluster_url;
    let nodes = Api::<Node>::all(Client::try_from(config)?);
    let nodes = nodes.list(&ListParams::default()).await;
    let nodes = nodes.context("the new guest rejects the old kubeconfig")?;
    anyhow::ensure!(nodes.items.len() == 2, "{} Nodes", nodes.items.len());
    Ok(())
}
