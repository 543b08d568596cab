//! Simulates backups and the snapshot server, and checks the invariants of a restore.

use std::collections::BTreeMap;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use guestcluster_api::backup::BackupLocation;
use guestcluster_api::labels::Role;
use guestcluster_api::restore::{
    GATE_PORT, RestorePhase, RestoreRequest, RestoreStatus, SnapshotTask,
};
use guestcluster_api::status::GuestClusterStatus;
use guestcluster_api::{PodFailure, names};
use guestcluster_planner::lifecycle::record;
use guestcluster_planner::model::action::{Action, CaKind, Object, RestoreAction};
use guestcluster_planner::model::observed::Probe;
use guestcluster_planner::model::restore::SnapshotServer;

use super::guest::Guest;
use super::kubevirt::role_of;
use super::objects::SecretFields;
use super::{Fault, World};

#[derive(Clone, Debug, Default)]
pub(super) struct Restores {
    backup: Option<Arc<Guest>>,
    /// The CA Secret in the backup.
    pub(super) ca: Option<Arc<guestcluster_planner::model::observed::Secret>>,
    /// The data on the disks of the stopped control plane.
    stopped: Option<Arc<Guest>>,
    /// The Pod and the name of the Secret that owns it.
    server: Option<(String, SnapshotServer)>,
    completed: u32,
    is_survivor_silent: bool,
    is_verification_held: bool,
    /// Machines whose user-data makes them wait for the gate, with the Service's name.
    gated: BTreeMap<String, String>,
    open_gate: Option<String>,
}

/// Unlike the real message, so that the planner cannot depend on that.
const SILENT: &str = "etcd is silent";

impl World {
    /// Saves the guest's data.
    pub fn take_backup(&mut self) {
        self.restores.backup = Some(Arc::new(self.guest.clone()));
        let ca = self
            .objects
            .secrets
            .get(&names::secrets::ca(self.cluster_name()));
        self.restores.ca = ca.cloned().map(Arc::new);
    }

    /// Requests a restore from a surviving machine, or else from the backup.
    pub fn request_restore(&mut self, machine: Option<&str>) {
        let id = self.restore().map_or(0, |restore| restore.request.id) + 1;
        self.record(format!("a user requests restore {id}"));
        self.edit(|cluster| {
            cluster.spec.restore = Some(RestoreRequest {
                id,
                cluster_uid: cluster.metadata.uid.clone(),
                location: machine.is_none().then(BackupLocation::default),
                machine: machine.map(str::to_owned),
                ..RestoreRequest::default()
            });
        });
    }

    /// Cancels the requested restore.
    pub fn cancel_restore(&mut self) {
        self.edit(|cluster| {
            cluster
                .spec
                .restore
                .iter_mut()
                .for_each(|request| request.cancel = true);
        });
    }

    /// Returns a new infrastructure cluster with only the backup, its CAs and the spec.
    pub fn rebuilt_from_backup(&self) -> Option<Self> {
        let mut cluster = self.cluster.clone()?;
        cluster.status = None;
        let cas =
            CaKind::ALL.map(|ca| ca.secret(cluster.metadata.name.as_deref().unwrap_or_default()));
        let mut world = Self::new(self.ids, cluster);
        world.ids = self.ids;
        world.restores.backup.clone_from(&self.restores.backup);
        world.objects.secrets = self.objects.secrets.clone();
        let key = CaKind::EncryptionKey.secret(self.cluster_name());
        world
            .objects
            .secrets
            .retain(|name, _| cas.contains(name) || *name == key);
        for secret in world.objects.secrets.values_mut() {
            secret.meta.uid.insert_str(0, "new-");
            (secret.revocations, secret.restore, secret.record) = (None, None, None);
        }
        world.objects.secrets.get_mut(&cas[0])?.record =
            Some(record::for_recreation(&self.in_force()?, false));
        Some(world)
    }

    /// Makes a surviving member ignore the snapshot server, as after a restart without quorum.
    pub fn silence_survivor(&mut self) {
        self.restores.is_survivor_silent = true;
    }

    /// Keeps the snapshot server from finishing, as with a large backup.
    pub fn hold_verification(&mut self, is_held: bool) {
        self.restores.is_verification_held = is_held;
    }

    /// Whether the survivor has booted again, with user-data that sends its database.
    fn has_sent_database(&self) -> Option<bool> {
        let restore = self.restore()?;
        let machine = restore.request.machine.as_ref()?;
        let (vmi, user_data) = (
            self.objects.vmis.get(machine)?,
            self.objects
                .secrets
                .get(&names::user_data_secret(machine))?,
        );
        let has_restarted =
            vmi.phase == "Running" && vmi.meta.uid != *restore.restarted_instance.as_ref()?;
        Some(has_restarted && user_data.restore_id.is_some())
    }

    /// Returns how often a restore was recorded as completed.
    pub const fn completed_restores(&self) -> u32 {
        self.restores.completed
    }

    /// Deletes the snapshot server's Pod.
    pub fn evict_snapshot_server(&mut self) {
        self.restores.server = None;
    }

    /// Returns the phase of the current or last restore.
    pub fn restore_phase(&self) -> Option<RestorePhase> {
        self.restore().map(|restore| restore.phase)
    }

    pub(super) fn restore(&self) -> Option<&RestoreStatus> {
        self.former
            .as_deref()
            .or(self.cluster.as_ref())?
            .status
            .as_ref()?
            .restore
            .as_ref()
    }

    pub(super) fn cluster_name(&self) -> &str {
        self.cluster
            .as_ref()
            .and_then(|cluster| cluster.metadata.name.as_deref())
            .unwrap_or_default()
    }

    pub(super) fn snapshot_server(&self) -> Probe<SnapshotServer> {
        Probe::Known(match &self.restores.server {
            Some((owner, _)) if !self.objects.secrets.contains_key(owner) => SnapshotServer::Absent,
            Some(_) if self.restores.is_verification_held => SnapshotServer::Starting(None),
            Some((_, SnapshotServer::Starting(_)))
                if self.has_sent_database() == Some(true)
                    || self.restore_phase() != Some(RestorePhase::Verifying) =>
            {
                SnapshotServer::Ready
            }
            Some((_, state)) => state.clone(),
            None => SnapshotServer::Absent,
        })
    }

    pub(super) fn snapshot_failure(&self) -> Option<PodFailure> {
        match self.snapshot_server().known()? {
            SnapshotServer::Failed { message, .. } if message == SILENT => {
                Some(PodFailure::NoAnswer)
            }
            SnapshotServer::Failed { .. } => Some(PodFailure::Other),
            _ => None,
        }
    }

    fn serves_snapshot(&self) -> bool {
        self.snapshot_server() == Probe::Known(SnapshotServer::Ready)
    }

    pub(super) fn note_gate(&mut self, machine: &str) {
        let is_first = |r: &&RestoreStatus| r.first_machine.as_deref() == Some(machine);
        if let Some(restore) = self.restore().filter(is_first) {
            let service = names::snapshot_server(self.cluster_name(), restore.snapshot_id());
            self.restores.gated.insert(machine.to_owned(), service);
        }
    }

    /// Opens the gate if this manifest has its port.
    pub(super) fn note_ports(&mut self, service: &Object) {
        let ports = service.body["spec"]["ports"].as_array();
        if ports.into_iter().flatten().any(|p| p["port"] == GATE_PORT) {
            self.restores.open_gate = Some(service.name.clone());
        }
    }

    /// A new Service of this name has another address, which existing machines do not know.
    pub(super) fn lose_gate(&mut self, service: &str) {
        let known = self.restores.gated.values_mut();
        known
            .filter(|name| *name == service)
            .for_each(String::clear);
    }

    /// Logs a step of a machine that has a gate.
    pub(super) fn start_gated_step(&mut self, name: &str, step: &str) {
        let machine = self.machines.get_mut(name);
        if let Some(machine) = machine.filter(|_| self.restores.gated.contains_key(name)) {
            machine
                .console
                .push(format!("guestcluster: {step} started"));
        }
    }

    pub(super) fn waits_at_gate(&self, machine: &str) -> bool {
        let service = self.restores.gated.get(machine);
        service.is_some() && service != self.restores.open_gate.as_ref()
    }

    /// Returns the data that `kubeadm init` starts with, or `None` while it cannot be downloaded.
    pub(super) fn restored_or(&mut self, empty: Guest) -> Option<Guest> {
        let phase = self.restore_phase();
        if !matches!(
            phase,
            Some(RestorePhase::Restoring | RestorePhase::Cancelling)
        ) {
            return Some(empty);
        }
        let data = self
            .restores
            .backup
            .clone()
            .filter(|_| self.serves_snapshot())?;
        self.restores
            .stopped
            .get_or_insert_with(|| Arc::new(self.guest.clone()));
        Some(Guest {
            epoch: empty.epoch,
            members: empty.members,
            sans: empty.sans,
            ..Guest::clone(&data)
        })
    }

    pub(super) fn act_on_restore(&mut self, action: &RestoreAction, status: &GuestClusterStatus) {
        match action {
            RestoreAction::Record(restore) => {
                self.record(format!("the restore is {:?}", restore.phase));
                self.restores.completed += u32::from(restore.phase == RestorePhase::Completed);
                if restore.phase == RestorePhase::Stopping && !self.serves_snapshot() {
                    self.invariants
                        .violate("the restore began without a verified snapshot");
                }
                if restore.phase.is_finished()
                    && self.restore_phase() == Some(RestorePhase::Cancelling)
                {
                    self.return_to_old_data();
                }
                self.write_status(status.clone());
            }
            RestoreAction::CreateSecret(metadata) => {
                self.restores.stopped = None;
                self.create_secret(metadata, SecretFields::default());
            }
            RestoreAction::StartServer(task) => self.start_server(task),
            RestoreAction::RequestDatabase(_, secret) => {
                let id = self.restore().map(|restore| restore.request.id);
                self.touch(secret.kind, &secret.name);
                if let Some(secret) = self.objects.secrets.get_mut(&secret.name) {
                    secret.restore_id = id;
                }
            }
            RestoreAction::RestartFlannel(_) => {}
            RestoreAction::DeleteServer(_) => self.evict_snapshot_server(),
            RestoreAction::CloneVolume(volume) => self.create(volume),
            RestoreAction::SetRunStrategy(vm, strategy) => {
                let restore = self.restore();
                let is_restarted = restore.is_some_and(|r| r.restarted_machines.contains(&vm.name));
                if !self.is_replaced(&vm.name) && !is_restarted {
                    self.invariants.violate(format!(
                        "{} was set to {strategy} before status recorded it",
                        vm.name
                    ));
                }
                if *strategy == "Always" && !is_restarted {
                    self.return_to_old_data();
                }
                self.set_strategy(&vm.name, strategy);
                if let Some(vm) = self.objects.vms.get_mut(&vm.name) {
                    vm.halted_by_restore = *strategy == "Halted";
                }
            }
        }
    }

    fn start_server(&mut self, task: &SnapshotTask) {
        if task.request.machine.is_some() && self.restore_phase() == Some(RestorePhase::Verifying) {
            self.take_backup();
        }
        let state = if self.has(Fault::BackupUnreadable) || self.restores.backup.is_none() {
            SnapshotServer::Failed {
                uid: String::new(),
                created: self.now,
                message: "the backup is unreadable".to_owned(),
            }
        } else if task.from_disk && self.restore_phase() == Some(RestorePhase::Verifying) {
            SnapshotServer::Starting(None)
        } else if task.request.machine.is_some()
            && self.restores.is_survivor_silent
            && !task.from_disk
        {
            SnapshotServer::Failed {
                uid: String::new(),
                created: self.now,
                message: SILENT.to_owned(),
            }
        } else {
            SnapshotServer::Ready
        };
        self.restores.server = Some((
            names::snapshot_server(self.cluster_name(), task.request.id),
            state,
        ));
    }

    fn return_to_old_data(&mut self) {
        if self.objects.vmis.keys().any(|name| {
            role_of(name) == Role::ControlPlane
                && !self.is_replaced(name)
                && !self.is_discarded(name)
        }) {
            self.invariants
                .violate("the old control plane was started beside the new one");
        }
        if let Some(data) = self.restores.stopped.take() {
            self.guest = Arc::unwrap_or_clone(data);
        }
    }

    pub(super) fn is_in_backup(&self, machine: &str) -> bool {
        let mut backup = self.restores.backup.iter();
        backup.any(|guest| guest.nodes.contains_key(machine))
    }

    pub(super) fn is_replaced(&self, object: &str) -> bool {
        self.is_of(object, |restore| &restore.replaced_machines)
    }

    fn is_discarded(&self, object: &str) -> bool {
        self.is_of(object, |restore| &restore.discarded_machines)
    }

    fn is_of(&self, object: &str, list: fn(&RestoreStatus) -> &Vec<String>) -> bool {
        let mut machines = self.restore().into_iter().flat_map(list);
        machines.any(|name| object == name || object.starts_with(&format!("{name}-")))
    }

    /// Whether the current phase of a restore justifies this deletion.
    pub(super) fn is_restore_cleanup(&self, action: &Action) -> bool {
        let (Action::Delete { object, .. }, Some(phase)) = (action, self.restore_phase()) else {
            return false;
        };
        let is_switched = |restore: &RestoreStatus| restore.volumes.contains(&object.name);
        names::is_snapshot_server(self.cluster_name(), &object.name)
            || self.is_discarded(&object.name)
            || self.objects.csi.copies.contains_key(&object.name)
            || (self.restore().is_some_and(is_switched) && self.running().is_empty())
            || match phase {
                RestorePhase::CleaningUp => self.is_replaced(&object.name),
                RestorePhase::Cancelling => !self.is_replaced(&object.name),
                RestorePhase::Verifying => self.restore().is_some_and(|restore| {
                    restore.restarted_instance.as_ref() == Some(&object.uid)
                        || restore.first_machine.as_ref() == Some(&object.name)
                }),
                _ => false,
            }
    }

    pub(super) fn write_restore(&self, hasher: &mut impl Hasher) {
        if let Some(restore) = self.restore() {
            (
                restore.phase,
                &restore.replaced_machines,
                &restore.first_machine,
                &restore.discarded_machines,
                &self.restores.open_gate,
                self.serves_snapshot(),
            )
                .hash(hasher);
        }
    }
}
