//! The longest chain of steps in a change, and the gaps that a run adds to it.
//!
//! Members join one at a time, and before any worker of a rollout. A pool has at most `maxSurge`
//! extra Nodes, and one more machine that boots meanwhile. It drains `maxUnavailable` Nodes at once, but
//! at least one, and keeps the rest of its replicas usable.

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
const MEMBERS: Pool = Pool::surging(1);

#[derive(Clone, Copy)]
pub(super) enum Change {
    /// A restore too, whose verification and shutdown fit into the boot.
    Create,
    /// With the workers' limits.
    Rollout(Pool),
}

#[derive(Clone, Copy)]
pub(super) struct Pool {
    pub surge: usize,
    pub unavailable: usize,
    /// How many seconds a drain takes.
    pub drain: f64,
}

impl Pool {
    pub const fn surging(surge: usize) -> Self {
        Self {
            surge,
            unavailable: 0,
            drain: 0.0,
        }
    }

    /// Returns when the old machine at `index` can be deleted.
    fn drained(self, index: usize, ready: &[f64], deleted: &[f64], earliest: f64) -> f64 {
        let turn = before(deleted, index, self.unavailable.max(1));
        before(ready, index, self.unavailable)
            .max(turn)
            .max(earliest)
            + self.drain
    }
}

/// Returns the time of the entry `distance` before `index`, or the start.
fn before(times: &[f64], index: usize, distance: usize) -> f64 {
    index
        .checked_sub(distance)
        .map_or(0.0, |index| times[index])
}

/// Returns when a pool's last new machine can be ready and its last old one deleted, if no join or
/// drain starts before `earliest`.
fn roll(size: usize, pool: Pool, join: f64, earliest: f64) -> (f64, f64) {
    let (mut ready, mut deleted) = (Vec::new(), Vec::new());
    for index in 0..size {
        let booted = before(&deleted, index, pool.surge + 1) + DISK + BOOT;
        ready.push(
            booted
                .max(before(&deleted, index, pool.surge))
                .max(earliest)
                + join,
        );
        deleted.push(pool.drained(index, &ready, &deleted, earliest));
    }
    (before(&ready, size, 1), before(&deleted, size, 1))
}

fn limit(change: Change, workers: usize) -> f64 {
    match change {
        Change::Create => DISK + BOOT + 2.0 * JOIN + 2.0 * SYNC + JOIN,
        Change::Rollout(pool) => {
            let (_, opened) = roll(3, MEMBERS, SYNC + JOIN, 0.0);
            let (ready, deleted) = roll(workers, pool, JOIN, opened);
            ready.max(deleted + SHUTDOWN)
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
        let joined = |machine: &Machine| machine.reached(Stage::Learner);
        machines.sort_by(|a, b| joined(a).total_cmp(&joined(b)));
        let deleted = timeline
            .deletions
            .iter()
            .filter(|(vm, _)| vm.contains(pool));
        let deleted = sorted(deleted.map(|(_, at)| *at));
        let ready = sorted(machines.iter().map(|machine| machine.reached(Stage::Node)));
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
            if let Change::Rollout(workers) = change {
                ensure!(
                    deleted.len() == ready.len(),
                    "VMs were deleted at {deleted:?}"
                );
                let limits = if role == "member" { MEMBERS } else { workers };
                // A machine that is booted before its pool's turn is early enough.
                wanted = before(&deleted, index, limits.surge + 1).max(opened - DISK - BOOT);
                turn = before(&deleted, index, limits.surge).max(opened);
                let drained = limits.drained(index, &ready, &deleted, opened);
                gap("5 delete the old VM", deleted[index] - drained);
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limit_is_the_longest_chain() {
        let draining = |unavailable| Pool {
            surge: 5,
            unavailable,
            drain: 30.0,
        };
        // The control plane takes 126 s, and a worker 57 s.
        for (workers, pool, expected) in [
            (3, Pool::surging(1), 195),
            (100, Pool::surging(25), 309),
            (20, draining(1), 126 + 20 * 30 + 10),
            (20, draining(5), 126 + 2 * (30 + 57)),
        ] {
            let found = limit(Change::Rollout(pool), workers);
            assert!((found - f64::from(expected)).abs() < 0.01, "{found}");
        }
    }
}
