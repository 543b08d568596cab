//! Group `day-two`: one guest in three racks loses its operator, hibernates and changes its keys.

mod placement;
pub(crate) mod rotation;

use anyhow::{Result, bail, ensure};
use k8s_openapi::api::core::v1::Node;
use kube::api::ListParams;
use kube::config::Kubeconfig;
use kube::{Api, Client, Config};
use serde_json::json;

use crate::backup::restore::{ensure_marker, write_marker};
use crate::cluster::{Cluster, READY_TIMEOUT};
use crate::env::TestEnv;
use crate::guest::{addresses, kill_operators, member_ids, scale_operator};
use crate::kubectl::kubectl;
use crate::scenario;
use crate::suite::Scenario;
use crate::wait::until;

const NAME: &str = "day-two";

/// The scenarios, in order.
pub fn scenarios() -> Vec<Scenario> {
    vec![
        scenario!(create, faults, prerequisite),
        scenario!(rejoin_without_operator, faults),
        scenario!(hibernate_and_resume, faults),
        scenario!(revoke, faults),
        scenario!(placement::required_spread, faults),
        scenario!(rotation::rotate, faults),
        scenario!(rotation::restore_across_rotations, faults),
        scenario!(placement::enforce_max_per_host, faults),
    ]
}

const fn cluster(env: &TestEnv) -> Cluster<'_> {
    Cluster::new(env, NAME, NAME)
}

async fn create(env: &TestEnv) -> Result<()> {
    let (cluster, placement) = (cluster(env), placement::label_racks(env).await?);
    let control_plane = json!({ "encryptionAtRest": true, "placement": placement });
    cluster
        .apply(1, &json!({ "controlPlane": control_plane }))
        .await?;
    cluster.wait_until_healthy(3, 1).await?;
    cluster.deploy_workload("web", 1, None).await
}

/// With the operator stopped, the whole control plane restarts with new IPs and serves again.
async fn rejoin_without_operator(env: &TestEnv) -> Result<()> {
    let cluster = &cluster(env);
    let (machines, before) = (cluster.control_plane().await?, addresses(cluster).await?);
    scale_operator(env, 0).await?;
    let restarted = async {
        kubectl(env, &format!("-n {NAME} delete vmi {}", machines.join(" "))).await?;
        until("the guest accepts a write", READY_TIMEOUT, || async {
            let now = addresses(cluster).await?;
            ensure!(
                machines
                    .iter()
                    .all(|m| now.get(m).is_some_and(|ip| *ip != before[m])),
                "{now:?}"
            );
            cluster.ensure_etcd_healthy().await?;
            write_marker(cluster, "rejoined").await.map(Some)
        })
        .await
    }
    .await;
    scale_operator(env, 2).await?;
    restarted?;
    cluster.wait_until_healthy(3, 1).await
}

/// The guest keeps its data, members and addresses, although the operator dies during each change.
async fn hibernate_and_resume(env: &TestEnv) -> Result<()> {
    let cluster = &cluster(env);
    let first = &cluster.control_plane().await?[0];
    let services = format!("-n {NAME} get service -o jsonpath={{.items[*].spec.clusterIP}}");
    let before = (
        member_ids(cluster, first).await?,
        kubectl(env, &services).await?,
    );
    write_marker(cluster, "asleep").await?;
    for (command, midway) in [("hibernate", 3), ("resume", 3)] {
        env.plugin(&[command, NAME, "-n", NAME, "--no-wait"])
            .await?;
        until(
            "the control plane runs without the worker",
            READY_TIMEOUT,
            || async {
                let strategies =
                    format!("-n {NAME} get vm -o jsonpath={{.items[*].spec.runStrategy}}");
                let running = kubectl(env, &strategies).await?.matches("Always").count();
                Ok((if command == "resume" {
                    running >= midway
                } else {
                    running <= midway
                })
                .then_some(()))
            },
        )
        .await?;
        kill_operators(env).await?;
        print!("{}", env.plugin(&[command, NAME, "-n", NAME]).await?);
        let (vmis, status) = (cluster.vmis().await?.len(), cluster.get().await?.status);
        let state = (
            vmis,
            status.is_some_and(|status| status.resume_by.is_some()),
        );
        ensure!(
            state
                == if command == "resume" {
                    (4, false)
                } else {
                    (0, true)
                },
            "{state:?}"
        );
    }
    cluster.wait_until_healthy(3, 1).await?;
    let after = (
        member_ids(cluster, first).await?,
        kubectl(env, &services).await?,
    );
    ensure!(after == before, "{before:?} became {after:?}");
    ensure_marker(cluster.guest().await?, "asleep")
        .await
        .map(drop)
}

/// The stored and a short-lived kubeconfig are both refused. Later scenarios join machines.
async fn revoke(env: &TestEnv) -> Result<()> {
    let cluster = &cluster(env);
    let short_lived = async || {
        let text = env
            .plugin(&["kubeconfig", NAME, "-n", NAME, "--ttl=1h"])
            .await?;
        anyhow::Ok(
            Config::from_custom_kubeconfig(
                Kubeconfig::from_yaml(&text)?,
                &kube::config::KubeConfigOptions::default(),
            )
            .await?,
        )
    };
    let (old, vms) = (
        [cluster.guest_config().await?, short_lived().await?],
        cluster.vms().await?,
    );
    ensure_accepted(old[1].clone()).await?;
    cluster
        .edit(&json!({ "credentials": { "kubeconfigGeneration": 1 } }))
        .await?;
    kubectl(
        env,
        &format!(
            "-n {NAME} wait --for=condition=CredentialsUpToDate --timeout=120s guestcluster/{NAME}"
        ),
    )
    .await?;
    for config in old {
        ensure_refused(config, 403).await?;
    }
    ensure_accepted(cluster.guest_config().await?).await?;
    ensure_accepted(short_lived().await?).await?;
    ensure!(
        cluster.vms().await?.keys().eq(vms.keys()),
        "a machine was replaced"
    );
    Ok(())
}

pub(crate) async fn ensure_accepted(config: Config) -> Result<()> {
    Api::<Node>::all(Client::try_from(config)?)
        .list(&ListParams::default())
        .await?;
    Ok(())
}

/// Fails unless the guest answers with this HTTP status.
pub(crate) async fn ensure_refused(config: Config, code: u16) -> Result<()> {
    match Api::<Node>::all(Client::try_from(config)?)
        .list(&ListParams::default())
        .await
    {
        Err(kube::Error::Api(status)) if status.code == code => Ok(()),
        result => bail!("expected status {code}, got {:?}", result.map(drop)),
    }
}
