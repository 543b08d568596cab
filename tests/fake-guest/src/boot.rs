//! Simulates the steps of `kubeadm init` and `kubeadm join`.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use serde_json::Value;

use crate::etcd::{Environment, Etcd, Member};
use crate::guest::Guest;
use crate::guest::access::Discovery;
use crate::objects::Objects;
use crate::user_data::{Command, FirstBoot};
use crate::world::{Disk, Key, RunningMachine, Stage, World};

const DISCOVERY_TIMEOUT: Duration = Duration::from_secs(600);
const ETCD_TIMEOUT: Duration = Duration::from_secs(300);

/// The result of one boot step.
#[derive(Clone, Copy)]
enum Outcome {
    Reached(Stage),
    /// Retry until this timeout.
    Waits(Duration),
    Failed,
}

impl World {
    /// Advances a running machine by one step.
    pub(crate) fn boot(&mut self, key: &Key, now: Instant) {
        let running = self
            .running
            .get(key)
            .filter(|run| !run.partitioned && run.up_at <= now);
        let disk = running.and_then(|run| self.disks.get(&run.disk));
        let (Some(run), Some(disk)) = (running, disk.filter(|disk| disk.stage != Stage::Done))
        else {
            return;
        };
        let (run, disk) = (run.clone(), disk.clone());
        if let Some(id) = disk.guest.filter(|_| disk.stage >= Stage::Learner) {
            self.start_member(id, &key.1, now);
        }
        let Some(boot) = &disk.boot else { return };
        let waited = now.duration_since(run.stage_since);
        let due = match disk.stage {
            Stage::Started => waited >= self.timing.boot,
            _ => waited >= self.timing.step,
        };
        if !due {
            return;
        }
        let machine = Machine {
            key,
            run: &run,
            disk: &disk,
            boot,
        };
        let outcome = match (run.kubeadm_running, disk.stage, &boot.command) {
            (true, Stage::Started, Command::Init { cluster }) => self.init(machine, cluster, now),
            (true, Stage::Started, Command::Join { .. }) => self.join(machine, now),
            (true, Stage::Learner, _) => self.promote(machine, now),
            // The kubelet registers even if kubeadm was interrupted.
            (_, Stage::Voter, _) => self.register(machine),
            (true, Stage::Node, _) => self.finish(machine),
            _ => return,
        };
        self.apply_outcome(machine, outcome, now);
    }

    fn apply_outcome(&mut self, machine: Machine<'_>, outcome: Outcome, now: Instant) {
        let waited = now.duration_since(machine.run.stage_since);
        let (key, disk) = (machine.key, &machine.run.disk);
        let Some(run) = self.running.get_mut(key) else {
            return;
        };
        match outcome {
            Outcome::Reached(stage) => {
                run.stage_since = now;
                if stage == Stage::Done {
                    run.log("bootstrap succeeded");
                    run.kubeadm_running = false;
                }
                if let Some(disk) = self.disks.get_mut(disk) {
                    disk.stage = stage;
                }
            }
            Outcome::Waits(limit) if waited < limit => {}
            Outcome::Waits(_) | Outcome::Failed => {
                run.kubeadm_running = false;
                run.log("| error execution phase");
                run.log("bootstrap failed: kubeadm join");
            }
        }
    }

    fn init(&mut self, machine: Machine<'_>, cluster: &Value, now: Instant) -> Outcome {
        let (namespace, name) = machine.key;
        let ca = machine.boot.ca_hash.clone();
        let snapshot = machine.disk.snapshot.and_then(|id| self.snapshots.get(&id));
        let restored = snapshot.cloned();
        if machine.boot.snapshot_server.is_some() {
            if restored.is_none() {
                let is_gated = machine.boot.waits_for_turn;
                return Outcome::Waits(if is_gated {
                    Duration::MAX
                } else {
                    ETCD_TIMEOUT
                });
            }
            self.restored.insert(machine.disk.cluster.clone());
        } else if self
            .guests
            .values()
            .any(|guest| guest.ca_hashes.contains(&ca))
        {
            self.violations.push(format!(
                "kubeadm init for {namespace}/{name}: the guest exists"
            ));
        }
        let id = rand::random();
        let member = Member {
            id: rand::random(),
            machine: name.clone(),
            peer_url: machine.peer_url(),
            learner: false,
            started: Some(now),
        };
        let mut guest = Guest {
            cluster: machine.disk.cluster.clone(),
            ca_hashes: [ca].into(),
            etcd: Etcd::new(id, member),
            objects: Objects::default(),
            heartbeats: BTreeMap::new(),
            last_sync: now,
        };
        match restored {
            Some(restored) => {
                guest.objects = restored;
                self.restored_nodes
                    .push((guest.cluster.clone(), guest.nodes()));
            }
            None => guest.init(cluster, machine.boot),
        }
        self.guests.insert(id, guest);
        self.assign_to_guest(machine.key, id);
        Outcome::Reached(Stage::Voter)
    }

    fn join(&mut self, machine: Machine<'_>, now: Instant) -> Outcome {
        let limit = |own| {
            if machine.boot.waits_for_turn {
                Duration::MAX
            } else {
                own
            }
        };
        let cluster = &machine.disk.cluster;
        let found = self.available(cluster).next();
        let Some((&id, guest)) = found.filter(|_| !self.closed.contains(cluster)) else {
            return Outcome::Waits(limit(DISCOVERY_TIMEOUT));
        };
        let obstacle = match guest.discover(machine.boot) {
            Discovery::Waits => return Outcome::Waits(limit(DISCOVERY_TIMEOUT)),
            Discovery::Failed => Some("cluster-info has another signature, CA or server"),
            Discovery::Done => self.incompatibility(machine, id, &guest.version()),
        };
        if let Some(cause) = obstacle {
            let (namespace, name) = machine.key;
            self.violations
                .push(format!("{namespace}/{name} cannot join: {cause}"));
            return Outcome::Failed;
        }
        if machine.boot.is_control_plane() {
            let connected = self.connected(id);
            let timing = self.timing.etcd;
            let member = Member {
                id: rand::random(),
                machine: machine.key.1.clone(),
                peer_url: machine.peer_url(),
                learner: true,
                started: None,
            };
            let env = Environment {
                connectivity: &connected,
                timing,
                now,
            };
            let Some(guest) = self.guests.get_mut(&id) else {
                return Outcome::Failed;
            };
            let via = guest.etcd.leader.unwrap_or_default();
            if guest.etcd.add(member, via, env).is_err() {
                return Outcome::Waits(limit(ETCD_TIMEOUT));
            }
            guest.ca_hashes.insert(machine.boot.ca_hash.clone());
        }
        self.assign_to_guest(machine.key, id);
        Outcome::Reached(if machine.boot.is_control_plane() {
            Stage::Learner
        } else {
            Stage::Voter
        })
    }

    /// Returns why a machine cannot work with the guest's control plane.
    fn incompatibility(
        &self,
        machine: Machine<'_>,
        id: u64,
        configured: &str,
    ) -> Option<&'static str> {
        let (boot, servers) = (machine.boot, self.servers(id));
        let minor = |version: &str| version.split('.').nth(1)?.parse::<u32>().ok();
        let of_image = |disk: &Disk| minor(disk.version.as_ref()?);
        let is_trusted = |server: &FirstBoot| {
            server.trusts(boot) && (!boot.is_control_plane() || boot.trusts(server))
        };
        if !servers.iter().all(|(_, server)| is_trusted(server)) {
            return Some("a control-plane machine has other CAs");
        }
        let own = of_image(machine.disk)?;
        if boot.is_control_plane() {
            return (own != minor(configured)?)
                .then_some("kubeadm-config has another minor version");
        }
        let oldest = servers
            .iter()
            .filter_map(|(disk, _)| of_image(disk))
            .min()?;
        (own > oldest).then_some("its kubelet is newer than an API server")
    }

    /// A running member publishes its name once there is a quorum.
    fn start_member(&mut self, id: u64, machine: &str, now: Instant) {
        let runs = self.connected(id).contains_key(machine);
        if let Some(guest) = self
            .guests
            .get_mut(&id)
            .filter(|guest| guest.etcd.leader.is_some())
        {
            let mut members = guest.etcd.members.iter_mut();
            let own = members.find(|member| member.machine == machine && member.started.is_none());
            if let Some(own) = own.filter(|_| runs) {
                own.started = Some(now);
            }
        }
    }

    fn promote(&mut self, machine: Machine<'_>, now: Instant) -> Outcome {
        let Some(id) = machine.disk.guest else {
            return Outcome::Failed;
        };
        let connected = self.connected(id);
        let timing = self.timing.etcd;
        let Some(guest) = self.guests.get_mut(&id) else {
            return Outcome::Failed;
        };
        let Some(own) = guest.etcd.member_on(&machine.key.1).map(|own| own.id) else {
            return Outcome::Failed;
        };
        let env = Environment {
            connectivity: &connected,
            timing,
            now,
        };
        match guest.etcd.promote(own, env) {
            Ok(()) => Outcome::Reached(Stage::Voter),
            Err(_) => Outcome::Waits(ETCD_TIMEOUT),
        }
    }

    fn register(&mut self, machine: Machine<'_>) -> Outcome {
        let is_init = matches!(machine.boot.command, Command::Init { .. });
        let Some(id) = machine.disk.guest.filter(|id| self.is_available(*id)) else {
            return Outcome::Waits(DISCOVERY_TIMEOUT);
        };
        let address = machine.run.address.to_string();
        let Some(guest) = self.guests.get_mut(&id) else {
            return Outcome::Failed;
        };
        if !is_init && !guest.accepts_token(&machine.boot.token) {
            return Outcome::Waits(DISCOVERY_TIMEOUT);
        }
        // A restored kubeadm-config is ahead of the machine if the backup was taken in an upgrade.
        let own = match &machine.boot.command {
            Command::Init { cluster } => cluster["kubernetesVersion"].as_str(),
            Command::Join { .. } => None,
        };
        let version = machine.disk.version.as_deref().or(own).map(str::to_owned);
        let version = version.unwrap_or_else(|| guest.version());
        guest.register(machine.boot, &address, &version);
        Outcome::Reached(Stage::Node)
    }

    fn finish(&mut self, machine: Machine<'_>) -> Outcome {
        let Some(id) = machine.disk.guest.filter(|id| self.is_available(*id)) else {
            return Outcome::Waits(ETCD_TIMEOUT);
        };
        let Some(guest) = self.guests.get_mut(&id) else {
            return Outcome::Failed;
        };
        if machine.boot.is_control_plane() && machine.boot.mark_control_plane {
            guest.mark_control_plane(machine.boot);
        }
        if matches!(machine.boot.command, Command::Init { .. }) && machine.boot.installs_addons {
            guest.add_addons(&guest.version());
        }
        Outcome::Reached(Stage::Done)
    }
}

/// A booting machine.
#[derive(Clone, Copy)]
struct Machine<'a> {
    key: &'a Key,
    run: &'a RunningMachine,
    disk: &'a Disk,
    boot: &'a FirstBoot,
}

impl Machine<'_> {
    fn peer_url(&self) -> String {
        let address = self.boot.advertise.unwrap_or(self.run.address);
        format!("https://{address}:2380")
    }
}
