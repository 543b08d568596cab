//! Live migration during host maintenance.

use std::collections::BTreeMap;

use anyhow::Context as _;
use guestcluster_api::names;
use guestcluster_infra::faults::{Fault, MigrationFault};
use kube::ResourceExt;
use serde_json::json;

use super::host_labels::wait_for_host_labels;
use super::maintenance::{end_maintenance, machines_on, start_maintenance, wait_until_drained};
use super::masquerade::migratable_spec;
use crate::cluster::Cluster;
use crate::env::TestEnv;
use crate::kubectl::kubectl;
use crate::prober::Prober;

const NAMESPACE: &str = "mobile";

/// Draining the etcd leader's host live-migrates its machines without a reboot or a lost request.
/// If a migration fails, the machine restarts on another host. Node labels and `map` show the new
/// host in both cases.
pub async fn maintenance_live_migrates(env: &TestEnv) -> anyhow::Result<()> {
    let guest = Cluster::new(env, NAMESPACE, NAMESPACE);
    guest.apply(0, &migratable_spec(3)).await?;
    guest.wait_until_healthy(3, 1).await?;
    guest
        .wait_for_condition("LiveMigratable", "True", "Migratable")
        .await?;
    check_migration_policy(&guest, Some("false")).await?;
    let leader = guest.etcd_leader().await?;
    let host = guest.host_of(&leader).await?;
    let member = guest.member_id(&leader).await?;
    let evicted = machines_on(env, &host).await?;
    let before = boots(&guest).await?;

    let prober = Prober::start(guest.guest_config().await?);
    start_maintenance(env, "memory", &host).await?;
    wait_until_drained(env, "memory").await?;
    guest.wait_until_healthy(3, 1).await?;
    prober.stop().await?.ensure_none_lost()?;
    let after = boots(&guest).await?;
    anyhow::ensure!(
        after == before,
        "machines restarted: expected {before:?}, found {after:?}"
    );
    for machine in &evicted {
        let new_host = guest.host_of(machine).await?;
        anyhow::ensure!(new_host != host, "{machine} is still on {host}");
        wait_for_host_labels(&guest, machine).await?;
    }
    anyhow::ensure!(
        guest.member_id(&leader).await? == member,
        "the member ID of {leader} changed"
    );
    end_maintenance(env, "memory").await?;
    failed_migration_restarts_vm(&guest, &before).await?;
    guest.delete().await?;
    check_migration_policy(&guest, None).await
}

/// A machine waits behind another VM's migration, and says so, until the drain is forced.
pub async fn queued_migration(env: &TestEnv) -> anyhow::Result<()> {
    let limit = async |limit: Option<u8>| {
        let patch = json!({ "spec": { "configuration": { "migrations": { "parallelMigrationsPerCluster": limit } } } });
        kubectl(
            env,
            &format!("-n kubevirt patch kubevirt kubevirt --type=merge -p {patch}"),
        )
        .await
    };
    limit(Some(1)).await?;
    let guest = Cluster::new(env, "queued", "queued");
    let outcome = async {
        guest.apply(0, &migratable_spec(1)).await?;
        guest.wait_until_healthy(1, 1).await?;
        super::vm_migration::stall_a_migration(env, "ahead").await?;
        start_maintenance(env, "queue", &guest.host_of("queued-general-1").await?).await?;
        kubectl(
            env,
            "-n queued wait vmim --for=create -l guestcluster.dev/cluster --timeout=90s",
        )
        .await?;
        kubectl(
            env,
            "-n queued wait vmim --all --for=jsonpath={.status.phase}=Pending",
        )
        .await?;
        guest
            .wait_for_message("Reconciling", "True", "Evicted", &["KubeVirt's queue"])
            .await?;
        kubectl(
            env,
            r#"patch hm queue --type=merge -p {"spec":{"forceAfterSeconds":1}}"#,
        )
        .await?;
        wait_until_drained(env, "queue").await?;
        end_maintenance(env, "queue").await?;
        guest.wait_until_healthy(1, 1).await
    }
    .await;
    limit(None).await?;
    kubectl(env, "delete namespace ahead --ignore-not-found").await?;
    outcome?;
    guest.delete().await
}

/// Checks the MigrationPolicy's `allowPostCopy`. `None` expects no policy.
async fn check_migration_policy(
    guest: &Cluster<'_>,
    post_copy: Option<&str>,
) -> anyhow::Result<()> {
    let name = names::migration_policy(guest.namespace, guest.name);
    let path = "jsonpath={.spec.allowPostCopy}";
    let get = [
        "get",
        "migrationpolicy",
        &name,
        "--ignore-not-found",
        "-o",
        path,
    ];
    let actual = guest.env.kubectl(&get).await?;
    anyhow::ensure!(
        actual == post_copy.unwrap_or_default(),
        "MigrationPolicy {name} has allowPostCopy {actual:?}"
    );
    Ok(())
}

async fn failed_migration_restarts_vm(
    guest: &Cluster<'_>,
    before: &BTreeMap<String, Boot>,
) -> anyhow::Result<()> {
    let (env, worker) = (guest.env, format!("{NAMESPACE}-general-1"));
    let broken = MigrationFault::Fail("no route to host".to_owned());
    let target = || guest.target(&worker);
    env.fault(Fault::BreakMigration(target(), broken)).await?;
    let host = guest.host_of(&worker).await?;
    start_maintenance(env, "disk", &host).await?;
    let outcome = wait_until_drained(env, "disk").await;
    env.fault(Fault::MendMigration(target())).await?;
    outcome?;
    end_maintenance(env, "disk").await?;
    guest.wait_until_healthy(3, 1).await?;
    let after = boots(guest).await?;
    let boot = |all: &BTreeMap<String, Boot>| all.get(&worker).cloned();
    anyhow::ensure!(boot(&after) != boot(before), "{worker} was not shut down");
    wait_for_host_labels(guest, &worker).await
}

/// A machine's VMI UID and boot ID.
type Boot = (String, String);

pub(crate) async fn boots(guest: &Cluster<'_>) -> anyhow::Result<BTreeMap<String, Boot>> {
    let mut boots = BTreeMap::new();
    for (machine, vmi) in guest.vmis().await? {
        let argv = ["cat", "/proc/sys/kernel/random/boot_id"];
        let boot = guest.env.exec(guest.target(&machine), &argv).await?;
        let uid = vmi.uid().context("the VMI has no UID")?;
        boots.insert(machine, (uid, boot.trim().to_owned()));
    }
    Ok(boots)
}
