//! Records when each step of a change happened, in seconds since its start.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::Result;
use guestcluster_fake_guest::FakeGuests;
use guestcluster_fake_guest::world::Stage;
use k8s_openapi::jiff::Timestamp;

use crate::audit::Mark;
use crate::cluster::Cluster;
use crate::env::TestEnv;

/// The steps of a new machine.
#[derive(Default)]
pub(super) struct Machine {
    pub disk_requested: f64,
    pub vm_requested: f64,
    stages: BTreeMap<Stage, f64>,
}

impl Machine {
    /// Returns when it reached this stage, or skipped it.
    pub fn reached(&self, stage: Stage) -> f64 {
        self.stages
            .range(stage..)
            .next()
            .map_or(f64::NAN, |(_, at)| *at)
    }
}

pub(super) struct Timeline {
    namespace: String,
    started: Timestamp,
    mark: Mark,
    old: BTreeSet<String>,
    pub machines: BTreeMap<String, Machine>,
    /// When each old VM was deleted.
    pub deletions: BTreeMap<String, f64>,
    pub total: f64,
}

impl Timeline {
    pub fn start(cluster: &Cluster<'_>, fakes: &FakeGuests) -> Result<Self> {
        Ok(Self {
            old: fakes
                .world()
                .running
                .keys()
                .map(|(_, name)| name.clone())
                .collect(),
            namespace: cluster.namespace.to_owned(),
            mark: Mark::now(cluster.env)?,
            started: Timestamp::now(),
            machines: BTreeMap::new(),
            deletions: BTreeMap::new(),
            total: 0.0,
        })
    }

    fn seconds(&self, at: Timestamp) -> f64 {
        at.duration_since(self.started).as_secs_f64()
    }

    /// Follows the new machines until it is dropped.
    pub async fn sample(&mut self, fakes: &FakeGuests) {
        loop {
            tokio::time::sleep(Duration::from_millis(100)).await;
            let (world, now) = (fakes.world(), self.seconds(Timestamp::now()));
            for ((_, name), run) in world
                .running
                .iter()
                .filter(|(key, _)| key.0 == self.namespace && !self.old.contains(&key.1))
            {
                let stages = &mut self.machines.entry(name.clone()).or_default().stages;
                stages
                    .entry(world.disks[&run.disk].stage)
                    .or_insert(now - run.stage_since.elapsed().as_secs_f64());
            }
        }
    }

    /// Adds the operator's writes, from the audit log.
    pub fn end(&mut self, env: &TestEnv) -> Result<()> {
        self.total = self.seconds(Timestamp::now());
        let mut writes = self.mark.writes(env)?;
        writes.retain(|write| write.namespace() == self.namespace);
        for write in writes {
            let (name, at) = (
                write.name().trim_end_matches("-root"),
                self.seconds(write.timestamp()),
            );
            match (&*write.verb, write.resource(), self.machines.get_mut(name)) {
                ("create", "datavolumes", Some(machine)) => machine.disk_requested = at,
                ("create", "virtualmachines", Some(machine)) => machine.vm_requested = at,
                ("delete", "virtualmachines", None) => {
                    self.deletions.insert(name.to_owned(), at);
                }
                _ => {}
            }
        }
        Ok(())
    }
}
