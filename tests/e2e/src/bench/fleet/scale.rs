//! `fleet/scale`: what an idle fleet costs as it grows to 1,000 guests.

use std::time::Duration;

use anyhow::Result;
use tokio::time::{sleep, timeout};

use super::{Fleet, count_ready};
use crate::audit::Mark;
use crate::bench::Results;
use crate::bench::process::Process;
use crate::bridge::bench::Stack;
use crate::env::{SYSTEM, TestEnv};

const TENANTS: usize = 20;
const BATCH: usize = 50;
/// The fleet sizes to measure.
const SIZES: [usize; 4] = [100, 300, 600, 1000];
/// A slower batch means that this machine holds no more guests.
const BATCH_TIMEOUT: Duration = Duration::from_secs(150);
/// Every guest is probed about once a minute.
const IDLE_PERIOD: Duration = Duration::from_secs(60);

/// Runs the benchmark.
pub async fn run(env: &TestEnv, results: &mut Results) -> Result<()> {
    let (fleet, mut size) = (Fleet::start(env, TENANTS).await?, 0);
    'sizes: for target in SIZES {
        while size < target {
            let added = timeout(BATCH_TIMEOUT, fleet.add(size..size + BATCH)).await;
            size += BATCH;
            let Ok(elapsed) = added else {
                println!("  not all of {size} guests became Ready; the fleet stops growing");
                measure(&fleet, results, size).await?;
                break 'sizes;
            };
            println!("  {size} guests are Ready after {:.0?} more", elapsed?);
        }
        measure(&fleet, results, size).await?;
    }
    let mark = Mark::now(env)?;
    Stack::Native.restart(env).await?;
    sleep(IDLE_PERIOD).await;
    results.add("fleet_restart_peak_mib", largest(env, "VmHWM").await?);
    results.add("fleet_restart_writes", writes(env, mark)?);
    Ok(())
}

async fn measure(fleet: &Fleet<'_>, results: &mut Results, size: usize) -> Result<()> {
    let env = fleet.env;
    let mut record = |name: &str, value| results.add(&format!("fleet_{size}_{name}"), value);
    // The longest delay of a status write, and time to refill the key pool.
    sleep(Duration::from_secs(15)).await;
    Stack::Native.wait_until_idle(env).await?;
    let replicas = Process::all(env, SYSTEM).await?;
    let cpu = || {
        replicas
            .iter()
            .map(Process::cpu_seconds)
            .sum::<Result<f64>>()
    };
    let (mark, before) = (Mark::now(env)?, cpu()?);
    sleep(IDLE_PERIOD).await;
    let millicores = 1000.0 * (cpu()? - before) / IDLE_PERIOD.as_secs_f64();
    record("idle_millicores", millicores);
    record("idle_writes", writes(env, mark)?);
    record("resident_mib", largest(env, "VmRSS").await?);
    record("peak_mib", largest(env, "VmHWM").await?);
    record("ready_guests", count_ready(env.client()).await?.into());
    Ok(())
}

/// The memory limit applies to each replica.
async fn largest(env: &TestEnv, field: &str) -> Result<f64> {
    let replicas = Process::all(env, SYSTEM).await?;
    let mut sizes = replicas.iter().map(|replica| replica.mib(field));
    sizes.try_fold(0.0, |largest, size| Ok(size?.max(largest)))
}

fn writes(env: &TestEnv, mark: Mark) -> Result<f64> {
    Ok(u32::try_from(mark.writes(env)?.len())?.into())
}
