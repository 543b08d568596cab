//! A control plane with two members on fake hosts and one in a real VM.

use anyhow::{Context as _, Result, ensure};
use guestcluster_infra::faults::Fault;
use guestcluster_infra::real_hosts::FAKE_HOST;
use serde_json::json;

use super::{guest, placement};
use crate::env::TestEnv;
use crate::kubectl::kubectl;
use crate::prober::Prober;

const LABEL: &str = "example.com/members";
const REAL_HOST: &str = "host-1";

/// The VM becomes a voter, and returns with a new address while the other two take writes.
pub async fn etcd_member(env: &TestEnv) -> Result<()> {
    let (guest, elected) = (
        guest(env),
        json!({ "extraArgs": { "leader-elect": "true" } }),
    );
    let cluster = &guest.cluster;
    kubectl(env, &format!("label nodes -l {FAKE_HOST} {LABEL}=true")).await?;
    guest.apply(&json!({
        "profile": null,
        "controlPlane": { "placement": placement(LABEL), "controllerManager": elected, "scheduler": elected },
    }))
    .await?;
    guest
        .wait("one member", || cluster.ensure_settled())
        .await?;
    kubectl(env, &format!("label node {REAL_HOST} {LABEL}=true")).await?;
    cluster
        .edit(&json!({ "controlPlane": { "replicas": 3 } }))
        .await?;
    let vm = guest
        .wait("a member is on the real host", || async {
            let mut vmis = cluster.vmis().await?.into_iter();
            let name =
                vmis.find_map(|(name, vmi)| (vmi.status?.node_name? == REAL_HOST).then_some(name));
            Ok(guest.sibling(name.context("none is")?))
        })
        .await?;
    vm.wait_for_console("bootstrap succeeded").await?;
    let voters = || async {
        cluster.ensure_etcd_healthy().await?;
        let members = cluster.control_plane().await?;
        ensure!(members.len() == 3, "the members are {members:?}");
        Ok(members)
    };
    let before = guest.wait("three healthy voters", voters).await?;

    let (_, old_ip) = vm.launcher().await?;
    let prober = Prober::start(cluster.guest_config().await?);
    env.fault(Fault::Restart(cluster.target(&vm.machine)))
        .await?;
    vm.wait_for_console("machine restarted").await?;
    let outcome = prober.stop().await?;
    outcome.report_failures();
    ensure!(outcome.acknowledged_writes() > 0, "no write succeeded");
    ensure!(
        vm.launcher().await?.1 != old_ip,
        "the VM still has {old_ip}"
    );
    ensure!(
        guest.wait("three healthy voters", voters).await? == before,
        "a member was replaced"
    );
    cluster.delete().await
}
