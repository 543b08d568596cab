//! Live migration with the bridge binding.

use guestcluster_infra::faults::{Fault, MigrationFault};
use std::time::Duration;

use anyhow::{Result, ensure};
use guestcluster_infra::KEEPS_ADDRESSES_LABEL;
use serde_json::json;

use crate::cluster::{Cluster, READY_TIMEOUT};
use crate::env::TestEnv;
use crate::hosts::live_migration::boots;
use crate::hosts::maintenance::{end_maintenance, start_maintenance, wait_until_drained};
use crate::hosts::masquerade::migratable_spec;
use crate::install::install_chart;
use crate::kubectl::{apply, kubectl};
use crate::prober::Prober;
use crate::wait::until;

const NAME: &str = "bridged";
const MACHINE: &str = "bridged-cp-1";

/// An etcd member moves without a lost request. When the network stops keeping addresses, it is
/// restarted, and the next drain tries no migration.
pub async fn bridged_migration(env: &TestEnv) -> Result<()> {
    let chart = env.file("charts/guestcluster-operator");
    install_chart(
        env,
        &chart.to_string_lossy(),
        &["--set=infra.keepsVMAddresses=true"],
    )
    .await?;
    let (guest, mut spec) = (&Cluster::new(env, NAME, NAME), migratable_spec(3));
    spec["network"]["machine"]["binding"] = json!("Bridge");
    guest.apply(0, &spec).await?;
    kubectl(
        env,
        &format!("label namespace {NAME} {KEEPS_ADDRESSES_LABEL}=true"),
    )
    .await?;
    guest.wait_until_healthy(3, 1).await?;
    guest
        .wait_for_condition("LiveMigratable", "True", "Migratable")
        .await?;
    let (before, prober) = (
        boots(guest).await?,
        Prober::start(guest.guest_config().await?),
    );
    env.fault(Fault::BreakMigration(
        guest.target(MACHINE),
        MigrationFault::Stall,
    ))
    .await?;
    tokio::try_join!(drain(guest), hold_two_pods(guest))?;
    prober.stop().await?.ensure_none_lost()?;
    ensure!(boots(guest).await? == before, "a machine was restarted");
    stop_keeping_addresses(guest).await?;
    guest.delete().await
}

async fn stop_keeping_addresses(guest: &Cluster<'_>) -> Result<()> {
    let (env, before) = (guest.env, boots(guest).await?);

    kubectl(
        env,
        &format!("label namespace {NAME} {KEEPS_ADDRESSES_LABEL}-"),
    )
    .await?;
    let migration = json!({
        "apiVersion": "kubevirt.io/v1", "kind": "VirtualMachineInstanceMigration",
        "metadata": { "name": "by-hand", "namespace": NAME }, "spec": { "vmiName": MACHINE },
    });
    apply(env, &migration).await?;
    guest
        .wait_for_message(
            "LiveMigratable",
            "False",
            "AddressNotKept",
            &[MACHINE, "instead of"],
        )
        .await?;
    until("the machine is restarted", READY_TIMEOUT, || async {
        Ok(boots(guest)
            .await?
            .remove(MACHINE)
            .filter(|boot| *boot != before[MACHINE]))
    })
    .await?;
    guest.wait_until_healthy(3, 1).await?;

    let list = format!("-n {NAME} get vmim -o name");
    let earlier = kubectl(env, &list).await?;
    drain(guest).await?;
    let later = kubectl(env, &list).await?;
    ensure!(
        later.lines().all(|name| earlier.contains(name)),
        "another migration was tried: {later}"
    );
    Ok(())
}

async fn drain(guest: &Cluster<'_>) -> Result<()> {
    let host = guest.host_of(MACHINE).await?;
    start_maintenance(guest.env, NAME, &host).await?;
    wait_until_drained(guest.env, NAME).await?;
    guest.wait_until_healthy(3, 1).await?;
    ensure!(
        guest.host_of(MACHINE).await? != host,
        "{MACHINE} is still on {host}"
    );
    end_maintenance(guest.env, NAME).await
}

/// The member stays healthy while its address Service selects both Pods.
async fn hold_two_pods(guest: &Cluster<'_>) -> Result<()> {
    let list = format!(
        "-n {NAME} get endpointslices -l kubernetes.io/service-name={MACHINE} -o jsonpath={{..targetRef.name}}"
    );
    until("the Service selects two Pods", READY_TIMEOUT, || async {
        Ok(kubectl(guest.env, &list).await?.contains(' ').then_some(()))
    })
    .await?;
    for _ in 0..3 {
        tokio::time::sleep(Duration::from_secs(4)).await;
        guest.ensure_etcd_healthy().await?;
    }
    guest
        .env
        .fault(Fault::MendMigration(guest.target(MACHINE)))
        .await
}
