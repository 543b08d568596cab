//! `fleet/hanging`: how quickly one guest is reconciled while others hang.

use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use futures::{StreamExt as _, TryStreamExt as _};
use guestcluster_api::spec::GuestCluster;
use kube::Api;
use kube::api::{Patch, PatchParams};
use kube::runtime::watcher::watch_object;
use serde_json::json;
use tokio::time::{sleep, timeout};

use super::Fleet;
use crate::bench::Results;
use crate::bridge::bench::Stack;
use crate::env::TestEnv;

const HANGING: usize = 20;
/// Several tenants, so that the share of one does not protect the measured guest.
const TENANTS: usize = 4;
/// Together these last longer than the probe interval of a settled guest.
const SAMPLES: u32 = 100;
const PAUSE: Duration = Duration::from_millis(700);
const TIMEOUT: Duration = Duration::from_secs(300);

/// Runs the benchmark. The samples begin with the fault, before any backoff has grown.
pub async fn run(env: &TestEnv, results: &mut Results) -> Result<()> {
    let fleet = Fleet::start(env, TENANTS).await?;
    timeout(TIMEOUT, fleet.add(0..HANGING + 1)).await??;
    Stack::Native.wait_until_idle(env).await?;
    timeout(TIMEOUT, measure(&fleet, results, "quiet")).await??;
    for (namespace, name) in (1..=HANGING).map(|guest| fleet.key(guest)) {
        let machine = (namespace, format!("{name}-cp-1"));
        let is_running = fleet.fakes.world().set_partitioned(&machine, true);
        anyhow::ensure!(is_running, "{name} has no running machine");
    }
    timeout(TIMEOUT, measure(&fleet, results, "hanging")).await??;
    results.add(
        "ready_guests_while_hanging",
        super::count_ready(env.client()).await?.into(),
    );
    results.compare("hanging", "quiet");
    Ok(())
}

/// Edits the first guest, and measures the time until its status reflects the edit.
async fn measure(fleet: &Fleet<'_>, results: &mut Results, label: &str) -> Result<()> {
    let (namespace, name) = fleet.key(0);
    let api = Api::<GuestCluster>::namespaced(fleet.env.client(), &namespace);
    let mut changes = watch_object(api.clone(), &name).boxed();
    let mut millis = Vec::new();
    for sample in 0..SAMPLES {
        let edit = json!({ "spec": { "controlPlane": { "drainTimeoutSeconds": sample + 1 } } });
        let edited = api
            .patch(&name, &PatchParams::default(), &Patch::Merge(edit))
            .await?;
        let started = Instant::now();
        loop {
            let guest = changes
                .try_next()
                .await?
                .flatten()
                .context("the guest is gone")?;
            let observed = guest.status.and_then(|status| status.observed_generation);
            if observed == edited.metadata.generation {
                break;
            }
        }
        millis.push(started.elapsed().as_secs_f64() * 1000.0);
        sleep(PAUSE).await;
    }
    millis.sort_by(f64::total_cmp);
    let mean = millis.iter().sum::<f64>() / f64::from(SAMPLES);
    results.add(&format!("{label}_reaction_mean_ms"), mean);
    results.add(
        &format!("{label}_reaction_p95_ms"),
        millis[millis.len() * 95 / 100 - 1],
    );
    Ok(())
}
