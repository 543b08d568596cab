//! Groups `life` and `upgrade`: remediation and scaling, and the requests that an upgrade loses.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use k8s_openapi::jiff::Timestamp;
use serde_json::{Value, json};

use super::{Results, phases};
use crate::audit::Mark;
use crate::cluster::Cluster;
use crate::env::TestEnv;
use crate::kubectl::allow_data_loss;
use crate::prober::Prober;
use crate::wait::until;

const NAMESPACE: &str = "bench-life";

const REPLACEMENT_TIMEOUT: Duration = Duration::from_secs(300);
/// Seven machines can saturate two cores, and each join then takes over a minute.
const ROLLOUT_TIMEOUT: Duration = Duration::from_mins(20);

/// Runs the benchmark and records the median of `rounds` samples.
pub async fn run(env: &TestEnv, results: &mut Results, rounds: usize) -> anyhow::Result<()> {
    let mut samples = Samples::default();
    for round in 0..rounds {
        let name = format!("life-{round}");
        let cluster = Cluster::new(env, NAMESPACE, &name);
        cluster.apply(3, &json!({})).await?;
        cluster.wait_until_healthy(3, 3).await?;

        samples.remediate(&cluster).await?;
        samples.scale(&cluster).await?;
        cluster.delete().await?;
    }
    samples.report(results);
    Ok(())
}

/// Upgrades a real guest of 3 + 1 to the next minor while probing its API.
pub async fn upgrade(env: &TestEnv, results: &mut Results) -> anyhow::Result<()> {
    let (cluster, (version, image)) = (Cluster::new(env, NAMESPACE, "upgrade"), env.next_image()?);
    cluster.apply(1, &json!({})).await?;
    cluster.wait_until_healthy(3, 1).await?;
    let prober = Prober::start(cluster.guest_config().await?);
    let spec = json!({ "version": version, "image": { "registry": image } });
    let (elapsed, writes) = measure_change(&cluster, &spec, 3, 1).await?;
    let outcome = prober.stop().await?;
    outcome.report_failures();
    results.add("upgrade_seconds", elapsed);
    results.add("upgrade_writes", writes);
    results.add("upgrade_requests", to_f64(outcome.since(Duration::ZERO).0)?);
    for (kind, count) in ["refused_or_reset", "slow", "error"]
        .iter()
        .zip(outcome.failures_by_kind())
    {
        results.add(&format!("upgrade_{kind}_requests"), to_f64(count)?);
    }
    Ok(())
}

/// One sample per round.
#[derive(Default)]
struct Samples {
    remediations: Vec<f64>,
    remediation_writes: Vec<f64>,
    scale_up_writes: Vec<f64>,
    scale_downs: Vec<f64>,
    scale_down_writes: Vec<f64>,
}

impl Samples {
    /// Measures the time from deleting a member's VM until etcd is healthy again.
    async fn remediate(&mut self, cluster: &Cluster<'_>) -> anyhow::Result<()> {
        let before: BTreeSet<String> = cluster.vms().await?.into_keys().collect();
        let leader = cluster.etcd_leader().await?;
        allow_data_loss(cluster.env, &format!("-n {NAMESPACE} vm {leader}")).await?;
        let (started, mark) = (Instant::now(), Mark::now(cluster.env)?);
        let arguments = ["-n", NAMESPACE, "delete", "vm", &leader, "--wait=false"];
        cluster.env.kubectl(&arguments).await?;
        until("the member is replaced", REPLACEMENT_TIMEOUT, || async {
            let now: BTreeSet<String> = cluster.vms().await?.into_keys().collect();
            let is_new = now.difference(&before).count() == 1 && !now.contains(&leader);
            anyhow::ensure!(is_new, "the VMs are {now:?}");
            Ok(Some(()))
        })
        .await?;
        cluster.wait_until_healthy(3, 3).await?;
        self.remediations.push(started.elapsed().as_secs_f64());
        let writes = mark.writes(cluster.env)?.len();
        self.remediation_writes.push(to_f64(writes)?);
        Ok(())
    }

    /// Scales the control plane from three to five and back.
    async fn scale(&mut self, cluster: &Cluster<'_>) -> anyhow::Result<()> {
        let to = |replicas: u32| json!({ "controlPlane": { "replicas": replicas } });
        let (_, writes) = measure_change(cluster, &to(5), 5, 3).await?;
        self.scale_up_writes.push(writes);
        let (elapsed, writes) = measure_change(cluster, &to(3), 3, 3).await?;
        self.scale_downs.push(elapsed);
        self.scale_down_writes.push(writes);
        Ok(())
    }

    fn report(&self, results: &mut Results) {
        results.add_median("member_death_to_3_of_3_seconds", &self.remediations);
        results.add_median("member_death_to_3_of_3_writes", &self.remediation_writes);
        results.add_median("from_3_to_5_members_writes", &self.scale_up_writes);
        results.add_median("from_5_to_3_members_seconds", &self.scale_downs);
        results.add_median("from_5_to_3_members_writes", &self.scale_down_writes);
    }
}

/// Returns the seconds and writes from a spec change until the guest is healthy at the given size.
pub(super) async fn measure_change(
    cluster: &Cluster<'_>,
    spec: &Value,
    control_plane: usize,
    workers: usize,
) -> anyhow::Result<(f64, f64)> {
    let (started, mark) = (Instant::now(), Mark::now(cluster.env)?);
    let since = Timestamp::now();
    cluster.edit(spec).await?;
    until("the change is rolled out", ROLLOUT_TIMEOUT, || async {
        cluster.ensure_settled().await.map(Some)
    })
    .await?;
    cluster.wait_until_healthy(control_plane, workers).await?;
    let elapsed = started.elapsed().as_secs_f64();
    let nodes = cluster.nodes().await?.into_values();
    phases::print(cluster.env, cluster.namespace, nodes, since).await?;
    Ok((elapsed, to_f64(mark.writes(cluster.env)?.len())?))
}

fn to_f64(count: usize) -> anyhow::Result<f64> {
    Ok(f64::from(u32::try_from(count)?))
}
