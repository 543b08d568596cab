//! A class refreshes the image of two guests with one machine each.

use anyhow::{Result, ensure};
use guestcluster_api::labels;
use guestcluster_api::rollout::RolloutPhase;
use guestcluster_infra::addon_images::push_metrics_server;
use guestcluster_infra::servers::mirror::Mirror;
use guestcluster_infra::tools::KUBERNETES_VERSION;
use k8s_openapi::jiff::Timestamp;
use serde_json::json;

use super::{delete, images, install};
use crate::cluster::Cluster;
use crate::env::TestEnv;
use crate::kubectl::{apply, kubectl};
use crate::platform::classes::{apply_class, object};
use crate::platform::rollout::{NAME, edit, wait_for};

/// The canary's bake fails until the mirror is repaired. The new machines also get a changed Secret.
pub(super) async fn refresh_halts_at_canary(env: &TestEnv) -> Result<()> {
    let mirror = Mirror::start()?;
    mirror.publish(KUBERNETES_VERSION).await?;
    push_metrics_server(mirror.registry()).await?;
    install(env, &mirror, &json!({})).await?;
    let guests @ [canary, other] = &["a", "b"].map(|name| Cluster::new(env, NAME, name));
    create(env, guests).await?;
    let old = images(other).await?;
    write_secret(env, "new").await?;

    let path = mirror
        .release_dir(KUBERNETES_VERSION)
        .join("kubelet.sha256");
    let checksum = std::fs::read(&path)?;
    std::fs::write(&path, "0".repeat(64))?;
    let patch =
        json!({ "spec": { "imageRefresh": { "after": format!("{:.0}", Timestamp::now()) } } });
    kubectl(env, &format!("patch gcc {NAME} --type=merge -p {patch}")).await?;
    wait_for(env, RolloutPhase::Halted, "its SHA-256").await?;
    let status = json!(other.get().await?.status);
    ensure!(
        status["class"]["imagesAfter"].is_null(),
        "the refresh went beyond its canary"
    );
    std::fs::write(&path, checksum)?;
    edit(env, &json!({ "progressDeadlineSeconds": 3600 })).await?;
    other
        .wait_for_message("InSync", "False", "Drifted", &["b-cp-1 holds an old copy"])
        .await?;

    canary.wait_until_healthy(1, 0).await?;
    wait_for(env, RolloutPhase::Completed, "All 2").await?;
    let fresh = images(canary).await?;
    ensure!(fresh != old && images(other).await? == fresh, "{fresh:?}");
    for guest in guests {
        guest.wait_until_healthy(1, 0).await?;
        let machines = guest.control_plane().await?;
        ensure!(machines == [format!("{}-cp-2", guest.name)], "{machines:?}");
        guest
            .wait_for_message("InSync", "True", "Settled", &[])
            .await?;
    }
    kubectl(env, &format!("delete gcr,gcc {NAME}")).await?;
    canary.delete().await?;
    delete(other).await
}

/// Creates the class, its guests and a rollout that has nothing to do.
async fn create(env: &TestEnv, guests: &[Cluster<'_>; 2]) -> Result<()> {
    guests[0].create_namespace().await?;
    kubectl(
        env,
        &format!("annotate ns {NAME} {}={NAME}", labels::CLASSES),
    )
    .await?;
    write_secret(env, "old").await?;
    let file = json!({ "path": "/etc/site", "secretKeyRef": { "name": "site", "key": "key" } });
    let class = json!({
        "defaultVersion": KUBERNETES_VERSION,
        "versions": [{ "version": KUBERNETES_VERSION }],
        "template": { "node": { "files": [file] }, "controlPlane": { "endpoint": { "type": "LoadBalancer" } } },
    });
    apply_class(env, NAME, &class).await?;
    for guest in guests {
        let mut guest = object(
            "GuestCluster",
            guest.name,
            &json!({ "classRef": { "name": NAME } }),
        );
        guest["metadata"]["namespace"] = json!(NAME);
        apply(env, &guest).await?;
    }
    for guest in guests {
        guest.wait_until_healthy(1, 0).await?;
    }
    let stage = json!({ "soakSeconds": 1 });
    let spec = json!({ "className": NAME, "revision": "1", "progressDeadlineSeconds": 10, "canary": stage, "waves": stage });
    apply(env, &object("GuestClusterRollout", NAME, &spec)).await?;
    wait_for(env, RolloutPhase::Completed, "All 2")
        .await
        .map(drop)
}

async fn write_secret(env: &TestEnv, content: &str) -> Result<()> {
    let metadata =
        json!({ "name": "site", "namespace": NAME, "labels": { labels::NODE_FILES: "true" } });
    apply(env, &json!({ "apiVersion": "v1", "kind": "Secret", "metadata": metadata, "stringData": { "key": content } })).await
}
