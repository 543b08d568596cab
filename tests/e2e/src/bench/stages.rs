//! Splits the duration of a rollout into joins and removals, by sampling the guest's status.

use std::time::{Duration, Instant};

use guestcluster_api::status::MachineStatus;
use guestcluster_planner::machines::Phase;

use crate::cluster::Cluster;

const SAMPLE_INTERVAL: Duration = Duration::from_millis(250);

/// Seconds spent in each stage. A removal that overlaps a join counts as the join.
#[derive(Debug, Default)]
pub(super) struct Stages {
    /// A new machine is not ready yet.
    pub(super) joining: f64,
    /// An old machine is being drained or deleted.
    pub(super) removing: f64,
    /// Neither.
    pub(super) other: f64,
}

impl Stages {
    /// Samples the guest until the future is dropped or a read fails.
    pub(super) async fn sample(&mut self, cluster: &Cluster<'_>) -> anyhow::Error {
        loop {
            let started = Instant::now();
            let status = match cluster.get().await {
                Ok(guest) => guest.status.unwrap_or_default(),
                Err(error) => return error,
            };
            tokio::time::sleep(SAMPLE_INTERVAL).await;
            let workers = status.workers.iter().flat_map(|pool| &pool.machines);
            let machines: Vec<_> = workers.chain(&status.control_plane.machines).collect();
            let stage = if machines.iter().copied().any(is_joining) {
                &mut self.joining
            } else if machines.iter().any(|machine| machine.leaving.is_some()) {
                &mut self.removing
            } else {
                &mut self.other
            };
            *stage += started.elapsed().as_secs_f64();
        }
    }
}

fn is_joining(machine: &MachineStatus) -> bool {
    let phases = [
        Phase::Wanted,
        Phase::Creating,
        Phase::Booting,
        Phase::Joined,
    ];
    phases.iter().any(|phase| phase.as_str() == machine.phase)
}
