//! The longest chain of steps in a change, and the gaps that a run adds to it.
//!
//! Members join one at a time, and before any worker of a rollout. A pool has at most `maxSurge`
//! extra Nodes, and one more machine that boots meanwhile.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use guestcluster_fake_guest::Timing;
use guestcluster_fake_guest::world::Stage;
use guestcluster_infra::options::Delays;

use super::timeline::{Machine, Timeline};
use crate::bench::Results;
use crate::bench::results::median;

const DELAYS: Delays = Delays::new(true);
pub(super) const TIMING: Timing = Timing {
    boot: DELAYS.boot,
    ..Timing::REALISTIC
};
const DISK: f64 = DELAYS.disk.as_secs_f64();
const BOOT: f64 = DELAYS.boot.as_secs_f64();
const SHUTDOWN: f64 = DELAYS.shutdown.as_secs_f64();
/// From a learner to a voter.
const SYNC: f64 = TIMING.etcd.sync.as_secs_f64();
/// From there, or from a worker's discovery, to a Ready Node. `kubeadm init` takes as long again.
const JOIN: f64 = TIMING.step.as_secs_f64();

#[derive(Clone, Copy)]
pub(super) enum Change {
    /// A restore too, whose verification and shutdown fit into the boot.
    Create,
    /// With the workers' `maxSurge`.
    Rollout(usize),
}

/// Returns the time of the entry `distance` before `index`, or the start.
fn before(times: &[f64], index: usize, distance: usize) -> f64 {
    index
        .checked_sub(distance)
        .map_or(0.0, |index| times[index])
}

/// Returns when a pool's last old machine can be deleted, if no join starts before `earliest`.
fn roll(size: usize, surge: usize, join: f64, earliest: f64) -> f64 {
    let mut deleted = Vec::new();
    for index in 0..size {
        let booted = before(&deleted, index, surge + 1) + DISK + BOOT;
        deleted.push(booted.max(before(&deleted, index, surge)).max(earliest) + join);
    }
    before(&deleted, size, 1)
}

fn limit(change: Change, workers: usize) -> f64 {
    match change {
        Change::Create => DISK + BOOT + 2.0 * JOIN + 2.0 * SYNC + JOIN,
        Change::Rollout(surge) => {
            roll(workers, surge, JOIN, roll(3, 1, SYNC + JOIN, 0.0)) + SHUTDOWN
        }
    }
}

fn sorted(times: impl Iterator<Item = f64>) -> Vec<f64> {
    let mut times: Vec<_> = times.collect();
    times.sort_by(f64::total_cmp);
    times
}

/// Records the ratio to the limit, and prints how long each step waited after it had become possible.
pub(super) fn report(
    results: &mut Results,
    name: &str,
    change: Change,
    timeline: &Timeline,
) -> Result<()> {
    let (gaps, end) = gaps(change, timeline)?;
    for (step, seconds) in gaps {
        match sorted(seconds.iter().copied())[..] {
            [_, _, _, .., most] => println!(
                "  {step:<34} median {:.1} s, at most {most:.1}",
                median(&seconds)
            ),
            _ => println!("  {step:<34} {seconds:.1?} s"),
        }
    }
    println!("  {:<34} {:.1} s", "report the end", timeline.total - end);
    let limit = limit(change, timeline.machines.len().saturating_sub(3));
    results.add(&format!("{name}_seconds"), timeline.total);
    results.add(&format!("{name}_limit_seconds"), limit);
    results.add(&format!("{name}_ratio"), timeline.total / limit);
    Ok(())
}

/// Returns the waits by step, and when the last step ended.
fn gaps(change: Change, timeline: &Timeline) -> Result<(BTreeMap<String, Vec<f64>>, f64)> {
    let (mut gaps, mut opened, mut end) = (BTreeMap::<String, Vec<f64>>::new(), 0.0, 0.0_f64);
    for (role, pool) in [("member", "-cp-"), ("worker", "-general-")] {
        let machines = timeline
            .machines
            .iter()
            .filter(|(name, _)| name.contains(pool));
        let mut machines: Vec<&Machine> = machines.map(|(_, machine)| machine).collect();
        machines.sort_by(|a, b| {
            a.reached(Stage::Learner)
                .total_cmp(&b.reached(Stage::Learner))
        });
        let deleted = sorted(
            timeline
                .deletions
                .iter()
                .filter(|(name, _)| name.contains(pool))
                .map(|(_, at)| *at),
        );
        let requested = sorted(machines.iter().map(|machine| machine.disk_requested));
        let mut gap = |step: &str, seconds: f64| {
            gaps.entry(format!("{role} {step}"))
                .or_default()
                .push(seconds);
        };
        for (index, machine) in machines.iter().enumerate() {
            let [on, joining, done] =
                [Stage::Started, Stage::Learner, Stage::Node].map(|stage| machine.reached(stage));
            let (mut wanted, mut turn) = (0.0, opened);
            if let Change::Rollout(surge) = change {
                ensure!(
                    deleted.len() == machines.len(),
                    "{} VMs were deleted",
                    deleted.len()
                );
                let surge = if role == "member" { 1 } else { surge };
                // A machine that is booted before its pool's turn is early enough.
                wanted = before(&deleted, index, surge + 1).max(opened - DISK - BOOT);
                turn = before(&deleted, index, surge).max(opened);
                gap("5 delete the old VM", deleted[index] - done);
                end = end.max(deleted[index] + SHUTDOWN);
            } else if role == "member" && index == 0 {
                opened = machine.reached(Stage::Done);
            } else if role == "member" {
                turn = turn.max(machines[index - 1].reached(Stage::Voter));
            }
            let filled = machine.disk_requested + DISK;
            gap("1 request the disk", (requested[index] - wanted).max(0.0));
            gap("2 request the VM", (machine.vm_requested - filled).max(0.0));
            gap(
                "3 start (infrastructure)",
                on - filled.max(machine.vm_requested),
            );
            gap("4 join", joining - turn.max(on + BOOT));
            end = end.max(done);
        }
        if let Change::Rollout(_) = change {
            opened = before(&deleted, deleted.len(), 1);
        }
    }
    Ok((gaps, end))
}
