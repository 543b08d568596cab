//! Group `sequences`: seeded sequences of ordinary actions, which find faults where features meet.
//!
//! The API server, KubeVirt's controllers, the chart, the plugin and the backup Pods are real.
//! Machines and guests are fakes. Each sequence has its own namespace and classes.
//!
//! # Invariants
//! - No backup, volume, add-on object or guest's data is lost unless the docs say so ([`invariants`]).
//! - A guest never exceeds its class ([`invariants`]).
//! - Actions have their effect, and no worker is replaced without a request ([`effects`]).
//! - Every failure names a way out, and following it works ([`way_out`]).
//!
//! A seed fixes the actions, but not their timing.

mod actions;
mod day_two;
mod effects;
mod invariants;
mod manifests;
mod plan;
mod way_out;

use std::sync::Arc;
use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use futures::StreamExt as _;
use guestcluster_fake_guest::{FakeGuests, Timing};
use serde_json::Value;

use crate::cluster::Cluster;
use crate::env::TestEnv;
use crate::scenario;
use crate::suite::Scenario;
use effects::Effects;
use invariants::{Deletions, ExpectedState};
use plan::Plan;

/// The seeds of CI, chosen so that a few short sequences contain every action.
const SEEDS: [u64; 6] = [27_221, 39_672, 56_232, 108_407, 113_618, 122_280];
/// The default of `GUESTCLUSTER_STEPS`.
const STEPS: u64 = 5;
/// Sequences mostly wait, so two cores carry several.
const CONCURRENCY: usize = 6;

/// The scenarios.
pub fn scenarios() -> Vec<Scenario> {
    vec![scenario!(generated_sequences, faults)]
}

/// Runs the seeds of CI and, with `--full`, as many fresh ones. Or runs
/// `GUESTCLUSTER_SEQUENCES` seeds from `GUESTCLUSTER_SEED` on.
pub(crate) async fn generated_sequences(env: &TestEnv) -> Result<()> {
    let seeds = match (
        setting("GUESTCLUSTER_SEED")?,
        setting("GUESTCLUSTER_SEQUENCES")?,
    ) {
        (None, None) if env.full => [SEEDS, SEEDS.map(|_| rand::random::<u32>().into())].concat(),
        (None, None) => SEEDS.to_vec(),
        (first, count) => {
            let first = first.unwrap_or_else(|| rand::random::<u32>().into());
            (first..first.saturating_add(count.unwrap_or(1))).collect()
        }
    };
    println!("  seeds {seeds:?}");
    let steps = setting("GUESTCLUSTER_STEPS")?.unwrap_or(STEPS);
    let (run, deletions) = (env.infra()?.run_dir().clone(), Arc::<Deletions>::default());
    let fakes = FakeGuests::start(env.client(), run, Timing::FAST, deletions.clone()).await?;
    let runs = futures::stream::iter(seeds)
        .map(|seed| run_seed(env, &fakes, &deletions, seed, steps))
        .buffer_unordered(CONCURRENCY);
    let failures: Vec<_> = runs
        .collect::<Vec<_>>()
        .await
        .into_iter()
        .flatten()
        .collect();
    ensure!(failures.is_empty(), "seeds {failures:?} failed");
    let mut unknown = fakes.world().unknown.clone();
    // A machine that is deleted as it starts may have lost its Secrets already.
    unknown.retain(|request| !request.contains("cannot boot"));
    ensure!(unknown.is_empty(), "unsupported requests: {unknown:?}");
    Ok(())
}

fn setting(name: &str) -> Result<Option<u64>> {
    let parse = |text: std::ffi::OsString| {
        let number = text.to_str().and_then(|text| text.parse().ok());
        number.with_context(|| format!("{name} must be a number"))
    };
    std::env::var_os(name).map(parse).transpose()
}

/// One guest, and what its user knows about it.
struct Sequence<'a> {
    guest: Cluster<'a>,
    fakes: &'a FakeGuests,
    deletions: &'a Deletions,
    plan: Plan,
    /// The spec that the user applies when there is no GuestCluster.
    manifest: Value,
    /// The class that the namespace offers.
    offered: Option<String>,
    /// Makes names and revisions unique.
    counter: u32,
    expected: ExpectedState,
    effects: Effects,
    /// What has been done, for the report.
    log: Vec<String>,
}

/// Returns the seed if its sequence failed.
async fn run_seed(
    env: &TestEnv,
    fakes: &FakeGuests,
    deletions: &Deletions,
    seed: u64,
    steps: u64,
) -> Option<u64> {
    // An earlier run's namespace may still be terminating.
    let namespace = format!("seq-{seed}-{:04x}", rand::random::<u16>());
    let plan = Plan::generate(seed, steps);
    let mut sequence = Sequence {
        guest: Cluster::new(env, &namespace, "g"),
        fakes,
        deletions,
        manifest: manifests::guest(env, plan.schedule),
        plan,
        offered: None,
        counter: 0,
        expected: ExpectedState::default(),
        effects: Effects::default(),
        log: Vec::new(),
    };
    let started = Instant::now();
    let result = Box::pin(sequence.run()).await;
    let seconds = started.elapsed().as_secs_f32();
    match &result {
        Ok(()) => println!("  seed {seed} … ok ({seconds:.0} s)"),
        Err(error) => println!(
            "  seed {seed} … FAILED in namespace {namespace}: {error:#}\n    {}\n  To repeat it: \
             GUESTCLUSTER_SEED={seed} GUESTCLUSTER_STEPS={steps} \
             cargo xtask e2e sequences",
            sequence.log.join("\n    ")
        ),
    }
    if let Err(error) = sequence.clean_up().await {
        println!("  cannot remove namespace {namespace}: {error:#}");
    }
    result.err().map(|_| seed)
}

impl Sequence<'_> {
    async fn run(&mut self) -> Result<()> {
        self.set_up().await?;
        let started = Instant::now();
        for (action, wait) in self.plan.steps.clone() {
            let seconds = started.elapsed().as_secs();
            self.log
                .push(format!("{seconds:3} s {action:?}, then {wait:?}"));
            Box::pin(self.act(action)).await?;
            self.wait(wait).await?;
        }
        self.wait_for_retention().await
    }

    const fn next_number(&mut self) -> u32 {
        self.counter += 1;
        self.counter
    }
}
