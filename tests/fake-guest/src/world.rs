//! The simulation state of all fake machines and guests. It has no I/O or clock.

mod requests;

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use crate::guest::{Connected, Guest};
use crate::objects::Objects;
use crate::timing::Timing;
use crate::user_data::{FirstBoot, UserData};

/// The API server port.
pub const API_PORT: u16 = 6443;
/// The etcd client port.
pub const ETCD_PORT: u16 = 2379;

const CONTROLLER_INTERVAL: Duration = Duration::from_millis(100);

/// Namespace and name of a machine or a GuestCluster.
pub type Key = (String, String);

/// Bootstrap progress, persisted on the disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Stage {
    /// Never booted.
    #[default]
    Fresh,
    /// kubeadm has started.
    Started,
    /// The machine is an etcd learner.
    Learner,
    /// The etcd member votes and the API server is up. For a worker, discovery is done.
    Voter,
    /// The Node is registered.
    Node,
    /// kubeadm has finished.
    Done,
}

/// The state of a root disk.
#[derive(Clone, Debug, Default)]
pub struct Disk {
    /// The GuestCluster.
    pub cluster: Key,
    /// Bootstrap progress.
    pub stage: Stage,
    /// ID of the guest.
    pub guest: Option<u64>,
    /// The kubeadm configuration.
    pub boot: Option<FirstBoot>,
    /// Kubernetes version of the image.
    pub version: Option<String>,
    /// ID of the snapshot that the machine has downloaded.
    pub snapshot: Option<u64>,
}

/// A machine that is powered on.
#[derive(Clone, Debug)]
pub struct RunningMachine {
    /// UID of the VMI.
    pub vmi_uid: String,
    /// Pod IP.
    pub address: Ipv4Addr,
    /// UID of the root PVC.
    pub disk: String,
    /// When the machine's services start.
    pub up_at: Instant,
    /// When the current stage was reached.
    pub stage_since: Instant,
    /// Whether kubeadm is running.
    pub kubeadm_running: bool,
    /// Whether the machine is cut off from the network.
    pub partitioned: bool,
    /// Console output that is not flushed yet.
    pub console: Vec<String>,
}

/// A machine to be powered on.
#[derive(Clone, Debug)]
pub struct PowerOn {
    /// Name of the GuestCluster.
    pub cluster: String,
    /// UID of the VMI.
    pub vmi_uid: String,
    /// Pod IP.
    pub address: Ipv4Addr,
    /// UID of the root PVC.
    pub disk: String,
    /// Kubernetes version of the image, if known.
    pub version: Option<String>,
    /// The user-data.
    pub user_data: UserData,
}

/// The simulation state.
#[derive(Debug)]
pub struct World {
    /// Simulated delays.
    pub timing: Timing,
    now: Instant,
    /// Guests by etcd cluster ID.
    pub guests: BTreeMap<u64, Guest>,
    /// Disks by PVC UID.
    pub disks: BTreeMap<String, Disk>,
    /// Running machines.
    pub running: BTreeMap<Key, RunningMachine>,
    /// The endpoint of each address Service, and when it was set.
    pub services: BTreeMap<Key, (Ipv4Addr, Instant)>,
    /// Running machines by guest.
    pub(crate) machines: BTreeMap<u64, BTreeSet<Key>>,
    /// The objects of each snapshot, by its ID.
    pub(crate) snapshots: BTreeMap<u64, Objects>,
    /// The GuestClusters that have several etcd clusters, because of a restore.
    pub(crate) restored: BTreeSet<Key>,
    /// The GuestClusters whose endpoint Service selects no machine.
    pub(crate) closed: BTreeSet<Key>,
    /// For each restore, the GuestCluster and the Nodes in the snapshot.
    pub restored_nodes: Vec<(Key, Vec<String>)>,
    /// The UIDs of the VMIs whose Node was drained when they stopped.
    pub drained: BTreeSet<String>,
    /// Invariant violations.
    pub violations: Vec<String>,
    /// Unsupported requests.
    pub unknown: Vec<String>,
    /// Boot failures.
    pub boot_errors: Vec<String>,
}

impl World {
    /// Creates an empty simulation.
    pub fn new(timing: Timing, now: Instant) -> Self {
        Self {
            timing,
            now,
            guests: BTreeMap::new(),
            disks: BTreeMap::new(),
            running: BTreeMap::new(),
            services: BTreeMap::new(),
            machines: BTreeMap::new(),
            snapshots: BTreeMap::new(),
            restored: BTreeSet::new(),
            closed: BTreeSet::new(),
            restored_nodes: Vec::new(),
            drained: BTreeSet::new(),
            violations: Vec::new(),
            unknown: Vec::new(),
            boot_errors: Vec::new(),
        }
    }

    /// Powers a machine on, unless the same VMI is already running.
    pub fn power_on(&mut self, key: &Key, on: PowerOn, now: Instant) {
        self.now = now;
        if self
            .running
            .get(key)
            .is_some_and(|run| run.vmi_uid == on.vmi_uid)
        {
            return;
        }
        let disk = self.disks.entry(on.disk.clone()).or_default();
        let mut run = RunningMachine {
            vmi_uid: on.vmi_uid,
            address: on.address,
            disk: on.disk,
            up_at: now + self.timing.restart,
            stage_since: now,
            kubeadm_running: false,
            partitioned: false,
            console: Vec::new(),
        };
        disk.cluster = (key.0.clone(), on.cluster);
        disk.version = disk.version.take().or(on.version);
        match (disk.stage, on.user_data) {
            (Stage::Fresh, UserData::FirstBoot(boot)) => {
                let command = if matches!(boot.command, crate::user_data::Command::Init { .. }) {
                    "init"
                } else {
                    "join"
                };
                run.log(&format!("kubeadm {command} started"));
                disk.boot = Some(*boot);
                disk.stage = Stage::Started;
                (run.kubeadm_running, run.up_at) = (true, now);
            }
            (Stage::Fresh, UserData::Restart) => {
                run.log("bootstrap failed: this machine has joined before, but its disk is new");
            }
            (Stage::Done, _) => run.log("machine restarted"),
            _ => run.log("bootstrap failed: the first boot was interrupted"),
        }
        let guest = disk.guest;
        self.running.insert(key.clone(), run);
        if let Some(id) = guest {
            self.assign_to_guest(key, id);
        }
    }

    /// Powers a machine off.
    pub fn power_off(&mut self, key: &Key) {
        if let Some(run) = self.running.remove(key) {
            let guest = self
                .disks
                .get(&run.disk)
                .and_then(|disk| self.guests.get(&disk.guest?));
            if guest.is_some_and(|guest| guest.is_drained(&key.1)) {
                self.drained.insert(run.vmi_uid);
            }
        }
        for machines in self.machines.values_mut() {
            machines.remove(key);
        }
    }

    /// Assigns a machine and its disk to a guest.
    pub(crate) fn assign_to_guest(&mut self, key: &Key, id: u64) {
        let disk = self
            .running
            .get(key)
            .and_then(|run| self.disks.get_mut(&run.disk));
        if let Some(disk) = disk {
            disk.guest = Some(id);
            self.machines.entry(id).or_default().insert(key.clone());
        }
    }

    /// Sets or clears the endpoint of a machine's Service.
    pub fn set_service_endpoint(&mut self, key: &Key, address: Option<Ipv4Addr>, now: Instant) {
        match address {
            None => drop(self.services.remove(key)),
            Some(address)
                if self
                    .services
                    .get(key)
                    .is_some_and(|(current, _)| *current == address) => {}
            Some(address) => drop(self.services.insert(key.clone(), (address, now))),
        }
    }

    /// Partitions or reconnects a machine. Returns `false` if it is not running.
    pub fn set_partitioned(&mut self, key: &Key, partitioned: bool) -> bool {
        let run = self.running.get_mut(key);
        run.map(|run| run.partitioned = partitioned).is_some()
    }

    /// Advances the simulation to `now`.
    pub fn step(&mut self, now: Instant) {
        self.now = now;
        let keys: Vec<Key> = self.running.keys().cloned().collect();
        for key in &keys {
            self.boot(key, now);
        }
        self.follow_endpoints();
        let ids: Vec<u64> = self.guests.keys().copied().collect();
        for id in ids {
            let connected = self.connected(id);
            let timing = self.timing.etcd;
            if let Some(guest) = self.guests.get_mut(&id) {
                guest.etcd.elect(&connected, timing, now);
            }
            self.run_controllers(id, now);
        }
    }

    /// Returns whether the machine's API server is ready.
    pub fn serves(&self, id: u64, machine: &str) -> bool {
        let Some(guest) = self.guests.get(&id) else {
            return false;
        };
        let votes = guest
            .etcd
            .member_on(machine)
            .is_some_and(|own| !own.learner);
        votes && guest.etcd.leader.is_some() && self.connected(id).contains_key(machine)
    }

    /// Returns whether any of the guest's API servers is ready.
    pub fn is_available(&self, id: u64) -> bool {
        let connected = self.connected(id);
        connected.keys().any(|machine| self.serves(id, machine))
    }

    /// Returns the available guests of a GuestCluster.
    pub(crate) fn available<'a>(
        &'a self,
        cluster: &'a Key,
    ) -> impl Iterator<Item = (&'a u64, &'a Guest)> {
        let guests = self.guests.iter();
        guests.filter(move |(id, guest)| guest.cluster == *cluster && self.is_available(**id))
    }

    /// Returns the disk of a running machine, and its kubeadm configuration.
    pub(crate) fn booted(&self, key: &Key) -> Option<(&Disk, &FirstBoot)> {
        let disk = self.disks.get(&self.running.get(key)?.disk)?;
        Some((disk, disk.boot.as_ref()?))
    }

    /// Returns the machines whose API server is ready.
    pub(crate) fn servers(&self, id: u64) -> Vec<(&Disk, &FirstBoot)> {
        let machines = self.machines.get(&id).into_iter().flatten();
        let serving = machines.filter(|key| self.serves(id, &key.1));
        serving.filter_map(|key| self.booted(key)).collect()
    }

    /// Returns the running etcd members that peers can reach through their Service.
    pub(crate) fn connected(&self, id: u64) -> Connected {
        let guest = self.guests.get(&id);
        let sole = guest.and_then(|guest| guest.etcd.sole_voter());
        let connected = |key: &Key| {
            let run = self.running.get(key)?;
            let has_etcd = self.disks.get(&run.disk)?.stage >= Stage::Learner;
            let on = has_etcd && !run.partitioned && run.up_at <= self.now;
            let (address, routed_at) = self.services.get(key).copied().unzip();
            let reached = sole == Some(&*key.1) || address == Some(run.address);
            let since = routed_at.map_or(run.up_at, |routed_at| routed_at.max(run.up_at));
            (on && reached).then(|| (key.1.clone(), since))
        };
        let machines = self.machines.get(&id).into_iter().flatten();
        machines.filter_map(connected).collect()
    }

    fn run_controllers(&mut self, id: u64, now: Instant) {
        let due = |guest: &Guest| now.duration_since(guest.last_sync) >= CONTROLLER_INTERVAL;
        if !self.guests.get(&id).is_some_and(due) || !self.is_available(id) {
            return;
        }
        let machines = self.machines.get(&id).into_iter().flatten();
        let servers = self.servers(id);
        let is_accepted = |(disk, boot): (&Disk, &FirstBoot)| {
            (boot.is_control_plane() || !self.closed.contains(&disk.cluster))
                && servers.iter().any(|(_, server)| server.trusts(boot))
        };
        let cas = servers.iter().flat_map(|(_, server)| &server.trusted);
        let cas: Vec<String> = cas.map(|ca| ca.pem().to_owned()).collect();
        let alive = machines.filter(|key| {
            let run = self.running.get(*key);
            run.is_some_and(|run| !run.partitioned && run.up_at <= now)
                && self.booted(key).is_some_and(is_accepted)
        });
        let alive: Vec<&Key> = alive.collect();
        if let Some(guest) = self.guests.get_mut(&id) {
            guest.last_sync = now;
            for ca in &cas {
                guest.publish_client_ca(ca);
            }
            for key in alive {
                guest.report_boot(&key.1, &self.running[key].vmi_uid);
                guest.heartbeats.insert(key.1.clone(), now);
            }
            guest.run_controllers(self.timing.grace);
        }
    }
}

impl RunningMachine {
    pub(crate) fn log(&mut self, message: &str) {
        self.console.push(format!("guestcluster: {message}"));
    }
}
