//! Time from a restore request to a serving API, against a new guest plus `etcdutl snapshot restore`.

use std::time::Instant;

use anyhow::Result;
use guestcluster_api::restore::RestorePhase;
use serde_json::json;

use super::Results;
use super::backup::SIZES_MIB;
use super::results::median;
use crate::backup::restore::{back_up, restore, wait_for_phase};
use crate::backup::storage;
use crate::cluster::{Cluster, READY_TIMEOUT};
use crate::env::TestEnv;
use crate::kubectl::discard;
use crate::wait::until;

const ETCDCTL: &str =
    "cd /etc/kubernetes/pki/etcd && etcdctl --cacert=ca.crt --cert=peer.crt --key=peer.key";

/// Restores a one-machine guest in place from a PVC.
pub async fn run(env: &TestEnv, results: &mut Results, rounds: usize) -> Result<()> {
    let cluster = &Cluster::new(env, "bench", "restore");
    for size in SIZES_MIB {
        let (mut create, mut etcdutl, mut ours) = (Vec::new(), Vec::new(), Vec::new());
        let (mut verify, mut stop) = (Vec::new(), Vec::new());
        for _ in 0..rounds {
            cluster
                .apply(0, &json!({ "controlPlane": { "replicas": 1 } }))
                .await?;
            create.push(seconds_until_serving(cluster, "restore-cp-1").await?);
            cluster.wait_until_ready().await?;
            etcdutl.push(fill_and_restore_by_hand(cluster, size).await?);
            back_up(cluster, storage::pvc(cluster).await?, "bench").await?;
            // A rehearsal would compete for the CPU.
            cluster.edit(&json!({ "backup": null })).await?;
            env.kubectl(&[
                "-n",
                cluster.namespace,
                "delete",
                "pod",
                "-l",
                guestcluster_api::labels::BACKUP_OF,
            ])
            .await?;
            let ((), (verifying, stopping), seconds) = tokio::try_join!(
                restore(cluster, &["--backup=bench", "--skip-backup"]),
                seconds_to_verify_and_stop(cluster),
                seconds_until_serving(cluster, "restore-cp-2")
            )?;
            ours.push(seconds);
            verify.push(verifying);
            stop.push(stopping);
            cluster.delete().await?;
            discard(env, &format!("namespace {}", cluster.namespace)).await?;
        }
        results.add_median(&format!("restore_{size}mib_seconds"), &ours);
        results.add_median(&format!("restore_{size}mib_verify_seconds"), &verify);
        results.add_median(&format!("restore_{size}mib_stop_seconds"), &stop);
        results.add_median(&format!("restore_{size}mib_create_seconds"), &create);
        results.add_median(&format!("restore_{size}mib_etcdutl_seconds"), &etcdutl);
        results.add(
            &format!("restore_{size}mib_ratio"),
            median(&ours) / (median(&create) + median(&etcdutl)),
        );
    }
    Ok(())
}

async fn seconds_to_verify_and_stop(cluster: &Cluster<'_>) -> Result<(f64, f64)> {
    let started = Instant::now();
    wait_for_phase(cluster, &[RestorePhase::Stopping, RestorePhase::Restoring]).await?;
    let verified = started.elapsed().as_secs_f64();
    wait_for_phase(cluster, &[RestorePhase::Restoring]).await?;
    Ok((verified, started.elapsed().as_secs_f64() - verified))
}

/// Waits until a request through the endpoint returns the machine's Node.
async fn seconds_until_serving(cluster: &Cluster<'_>, machine: &str) -> Result<f64> {
    let started = Instant::now();
    until("the API serves", READY_TIMEOUT * 2, || async {
        // A request to an endpoint without backends could hang past the moment to measure.
        let vm = cluster.vms().await?.remove(machine);
        let is_ready = vm
            .and_then(|vm| vm.status)
            .is_some_and(|status| status.ready);
        Ok((is_ready && cluster.nodes().await?.contains_key(machine))
            .then(|| started.elapsed().as_secs_f64()))
    })
    .await
}

/// Adds data to etcd, and returns how long etcdutl takes to restore it in the same machine.
async fn fill_and_restore_by_hand(cluster: &Cluster<'_>, mebibytes: usize) -> Result<f64> {
    let run = |script: String| async move {
        cluster
            .env
            .exec(cluster.target("restore-cp-1"), &["sh", "-ec", &script])
            .await
    };
    // Repeated field names and random IDs, as in Kubernetes objects.
    let text = "od -An -tx8 /dev/urandom | sed 's/^/apiVersion: v1, kind: Pod, metadata: {namespace: default, labels: {app: web}, uid:/'";
    run(format!("{text} | head -c 1M >/var/tmp/value")).await?;
    for key in 0..mebibytes {
        run(format!("{ETCDCTL} put /bench/{key} </var/tmp/value")).await?;
    }
    run(format!("{ETCDCTL} snapshot save /var/tmp/bench.db")).await?;
    let started = Instant::now();
    run("/proc/$(pidof etcd)/root/usr/local/bin/etcdutl snapshot restore /var/tmp/bench.db --data-dir /var/tmp/bench".to_owned()).await?;
    let seconds = started.elapsed().as_secs_f64();
    run("rm -r /var/tmp/bench /var/tmp/bench.db".to_owned()).await?;
    Ok(seconds)
}
