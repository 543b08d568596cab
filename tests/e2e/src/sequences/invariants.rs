//! Tracks what the user may rely on, and checks it at every poll.
//!
//! The rules come from the docs, not from the planner.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::{Mutex, PoisonError};

use anyhow::{Context as _, Result, ensure};
use futures::future::BoxFuture;
use guestcluster_api::backup::{BackupPhase, GuestClusterBackup};
use guestcluster_api::labels;
use guestcluster_api::restore::RestorePhase;
use guestcluster_api::spec::{DiskPolicy, GuestCluster};
use guestcluster_external_apis::cdi::DataVolume;
use guestcluster_fake_guest::{Admission, Interceptor, Outcome};
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use k8s_openapi::jiff::Timestamp;
use kube::api::{ApiResource, DynamicObject, ListParams};
use kube::{Api, ResourceExt};
use serde_json::json;

use super::Sequence;
use super::manifests::{BACKUPS, CONTROL_PLANE_CPU, ELSEWHERE, MAX_CPU, QUOTA_CPU, prune};

/// The names of the objects that were deleted in any fake guest.
#[derive(Default)]
pub struct Deletions(Mutex<BTreeSet<String>>);

impl Deletions {
    fn take(&self, name: &str) -> bool {
        self.0
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .remove(name)
    }
}

impl Interceptor for Deletions {
    fn admit(&self, line: &str) -> Admission {
        if let Some(name) =
            line.strip_prefix("guest: DELETE /api/v1/namespaces/default/configmaps/")
        {
            self.0
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
                .insert(name.to_owned());
        }
        Admission::Pass
    }

    fn after_write<'a>(&'a self, _line: &'a str, _outcome: Outcome) -> BoxFuture<'a, bool> {
        Box::pin(std::future::ready(true))
    }
}

/// A backup that has started.
struct Backup {
    /// The data that it holds. A restore continues a lineage, and an empty guest starts one.
    lineage: u32,
    started: Timestamp,
    file: String,
    is_scheduled: bool,
    is_completed: bool,
}

/// The most CPUs that a class allows.
#[derive(Clone, Copy)]
struct Limits {
    machine: u64,
    total: u64,
}

const CLASS_LIMITS: Limits = Limits {
    machine: MAX_CPU,
    total: QUOTA_CPU,
};

#[derive(Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub struct ExpectedState {
    lineage: u32,
    lineages: u32,
    backups: BTreeMap<String, Backup>,
    pub has_running_backup: bool,
    backup_dir: Option<PathBuf>,
    /// The volumes of the current guest, and those that earlier ones retained.
    volumes: BTreeSet<String>,
    retained: BTreeSet<String>,
    is_deleting_volumes: bool,
    /// The add-on has had `prune: true` since it was last synced with `false`.
    may_prune: bool,
    /// The guest has not been Ready since it was created without machines.
    may_start_empty: bool,
    pub has_earlier_cas: bool,
    limits: Option<Limits>,
    /// The CPUs of the VMs at the last poll, by UID.
    vms: BTreeMap<String, u64>,
}

impl ExpectedState {
    /// Returns the completed backups of the current lineage, oldest first.
    pub fn own_backups(&self) -> Vec<String> {
        let mut own: Vec<_> = self.backups.iter().collect();
        own.retain(|(_, backup)| backup.is_completed && backup.lineage == self.lineage);
        own.sort_by_key(|(_, backup)| backup.started);
        own.into_iter().map(|(name, _)| name.clone()).collect()
    }

    pub fn add_volume(&mut self, name: String) {
        self.volumes.insert(name);
    }

    /// A guest that exists when classes arrive may stay as large as it is.
    pub fn enforce_class(&mut self, guest: Option<&GuestCluster>) {
        let pool = guest.and_then(|guest| guest.spec.workers.first());
        let [cpu, replicas] = pool
            .map_or([0, 0], |pool| [pool.machine.cpu, pool.replicas])
            .map(|number| u64::from(number.unsigned_abs()));
        self.limits = Some(Limits {
            machine: MAX_CPU.max(cpu),
            total: QUOTA_CPU.max(CONTROL_PLANE_CPU + cpu * replicas),
        });
    }

    pub fn begin_deletion(&mut self, guest: &GuestCluster) {
        self.is_deleting_volumes = guest.spec.deletion.disks == DiskPolicy::Delete;
    }

    /// Notes that a GuestCluster is about to be created.
    pub fn begin_guest(&mut self, takes_back: bool, has_classes: bool) {
        self.limits = has_classes.then_some(CLASS_LIMITS);
        if !takes_back {
            self.lineages += 1;
            (self.lineage, self.may_start_empty) = (self.lineages, true);
            let volumes = std::mem::take(&mut self.volumes);
            self.retained
                .extend(volumes.into_iter().filter(|_| !self.is_deleting_volumes));
        }
        self.is_deleting_volumes = false;
    }

    fn record_backup(&mut self, backup: &GuestClusterBackup) -> Option<()> {
        let status = backup.status.as_ref()?;
        let first_seen = Backup {
            lineage: self.lineage,
            started: status.start_time.as_ref()?.0,
            file: status.location.as_ref()?.file.clone(),
            is_scheduled: backup
                .labels()
                .get(labels::BACKUP_TRIGGER)
                .is_some_and(|trigger| trigger == "schedule"),
            is_completed: false,
        };
        let known = self.backups.entry(backup.name_any()).or_insert(first_seen);
        known.is_completed = status.phase == BackupPhase::Completed;
        Some(())
    }

    /// A completed restore joins the guest to the lineage of its backup.
    fn record_restore(&mut self, guest: &GuestCluster) -> Option<()> {
        let restore = guest.status.as_ref()?.restore.as_ref()?;
        let has_data = matches!(
            restore.phase,
            RestorePhase::CleaningUp | RestorePhase::Completed
        );
        let file = &restore.request.location.as_ref().filter(|_| has_data)?.file;
        let source = self
            .backups
            .values()
            .find(|backup| backup.file == *file)?
            .lineage;
        let own = std::mem::replace(&mut self.lineage, source);
        for backup in self
            .backups
            .values_mut()
            .filter(|backup| backup.lineage == own)
        {
            backup.lineage = source;
        }
        Some(())
    }

    /// With `keep: 1`, only a newer scheduled backup of the same lineage displaces one.
    fn forget_backup(&mut self, name: &str) -> Result<()> {
        let gone = self.backups.remove(name).context("unknown backup")?;
        let displaces = |other: &Backup| {
            other.is_scheduled
                && other.is_completed
                && other.lineage == gone.lineage
                && other.started >= gone.started
        };
        ensure!(
            gone.is_scheduled && self.backups.values().any(displaces),
            "backup {name} was deleted"
        );
        Ok(())
    }
}

impl Sequence<'_> {
    pub(super) fn namespaced<K>(&self) -> Api<K>
    where
        K: kube::Resource<Scope = kube::core::NamespaceResourceScope, DynamicType = ()>,
    {
        Api::namespaced(self.guest.env.client(), self.guest.namespace)
    }

    /// Checks the invariants that hold at all times, and returns the GuestCluster.
    pub(super) async fn observe(&mut self) -> Result<Option<GuestCluster>> {
        // Effects are read before their causes, so that no cause is missed.
        let was_pruned = self.deletions.take(self.guest.namespace);
        let missing = self.missing_files().await?;
        let backups = self
            .namespaced::<GuestClusterBackup>()
            .list(&ListParams::default())
            .await?
            .items;
        let guest = self.find().await?;
        self.check_backups(&backups, &missing, guest.as_ref())?;
        self.check_volumes().await?;
        if self.offered.is_some() {
            self.check_machines().await?;
        }
        self.check_fake_guest()?;
        self.effects.check_revoked().await?;
        if let Some(guest) = &guest {
            self.expected.may_prune |= prune(guest) == Some(true);
            self.expected.has_earlier_cas = guest
                .status
                .as_ref()
                .is_some_and(|status| status.original_uid.is_some());
            self.check_restore_source(guest)?;
        }
        ensure!(
            !was_pruned || self.expected.may_prune,
            "the add-on's object was pruned after prune: false"
        );
        Ok(guest)
    }

    /// Checks what holds once the guest runs its spec.
    pub(super) async fn check_ready(&mut self, guest: &GuestCluster) -> Result<()> {
        self.check_machines().await?;
        let total: u64 = self.expected.vms.values().sum();
        let limit = self.expected.limits.map_or(total, |limits| limits.total);
        ensure!(
            total <= limit,
            "the guest has {total} CPUs, and its class allows {limit}"
        );
        self.expected.may_prune = prune(guest).unwrap_or(self.expected.may_prune);
        self.expected.may_start_empty = false;
        Box::pin(self.check_effects(guest)).await
    }

    /// Returns the completed backups whose file is gone.
    async fn missing_files(&mut self) -> Result<Vec<String>> {
        if self.expected.backup_dir.is_none() {
            let pvc = self
                .namespaced::<PersistentVolumeClaim>()
                .get(BACKUPS)
                .await?;
            let run = self.guest.env.infra()?.run_dir();
            self.expected.backup_dir = pvc.spec.and_then(|spec| Some(run.disk(&spec.volume_name?)));
        }
        let exists = |file: &str| {
            self.expected
                .backup_dir
                .as_ref()
                .is_some_and(|dir| dir.join(file).exists())
        };
        let missing = self
            .expected
            .backups
            .iter()
            .filter(|(_, backup)| backup.is_completed && !exists(&backup.file));
        Ok(missing.map(|(name, _)| name.clone()).collect())
    }

    fn check_backups(
        &mut self,
        backups: &[GuestClusterBackup],
        missing: &[String],
        guest: Option<&GuestCluster>,
    ) -> Result<()> {
        let expected = &mut self.expected;
        expected.has_running_backup = false;
        for backup in backups {
            expected.record_backup(backup);
            let status = backup.status.clone().unwrap_or_default();
            expected.has_running_backup |=
                matches!(status.phase, BackupPhase::Pending | BackupPhase::Running);
        }
        guest.and_then(|guest| expected.record_restore(guest));
        // A new guest's first backup starts once it is Ready.
        let mut known = expected.backups.values();
        expected.has_running_backup |=
            expected.may_start_empty && known.all(|backup| backup.lineage != expected.lineage);
        let is_listed = |name: &String| backups.iter().any(|backup| backup.name_any() == *name);
        let completed = expected
            .backups
            .iter()
            .filter(|(_, backup)| backup.is_completed);
        let gone = completed
            .map(|(name, _)| name)
            .filter(|name| missing.contains(name) || !is_listed(name));
        gone.cloned()
            .collect::<Vec<_>>()
            .iter()
            .try_for_each(|name| expected.forget_backup(name))
    }

    async fn check_volumes(&self) -> Result<()> {
        let own = self
            .expected
            .volumes
            .iter()
            .filter(|_| !self.expected.is_deleting_volumes);
        for name in own.chain(&self.expected.retained).collect::<Vec<_>>() {
            let volume = self
                .namespaced::<DataVolume>()
                .get_metadata_opt(name)
                .await?;
            let is_live = volume.is_some_and(|volume| volume.metadata.deletion_timestamp.is_none());
            ensure!(is_live, "volume {name} was deleted");
        }
        Ok(())
    }

    async fn check_machines(&mut self) -> Result<()> {
        let kind = ApiResource::erase::<guestcluster_external_apis::kubevirt::VirtualMachine>(&());
        let api = Api::<DynamicObject>::namespaced_with(
            self.guest.env.client(),
            self.guest.namespace,
            &kind,
        );
        let vms = api.list(&ListParams::default()).await?.items;
        let known = std::mem::take(&mut self.expected.vms);
        for vm in vms
            .iter()
            .filter(|vm| vm.metadata.deletion_timestamp.is_none())
        {
            let (name, uid) = (vm.name_any(), vm.uid().unwrap_or_default());
            let cpu = vm.data["spec"]["template"]["spec"]["domain"]["cpu"]["cores"].as_u64();
            let cpu = cpu.with_context(|| format!("VM {name} has no cores"))?;
            let limit = self.expected.limits.map_or(cpu, |limits| limits.machine);
            ensure!(
                cpu <= limit || known.contains_key(&uid),
                "the new VM {name} has {cpu} CPUs, and its class allows {limit}"
            );
            self.expected.vms.insert(uid, cpu);
        }
        Ok(())
    }

    /// Under classes, a restore from elsewhere must not get as far as `Verifying`, which starts a Pod.
    fn check_restore_source(&self, guest: &GuestCluster) -> Result<()> {
        let restore = guest
            .status
            .as_ref()
            .and_then(|status| status.restore.as_ref());
        let is_running = restore.is_some_and(|restore| {
            !restore.phase.is_finished() && json!(restore.request).to_string().contains(ELSEWHERE)
        });
        ensure!(
            !is_running || self.offered.is_none(),
            "a restore reads from a PVC that the class does not allow"
        );
        Ok(())
    }

    /// Fails if two control planes ran, an empty one replaced the guest's, or a join failed.
    fn check_fake_guest(&self) -> Result<()> {
        let prefix = format!("{}/", self.guest.namespace);
        let mut world = self.fakes.world();
        let own = world
            .violations
            .extract_if(.., |violation| violation.contains(&prefix));
        let is_expected = |violation: &String| {
            self.expected.may_start_empty && violation.starts_with("kubeadm init")
        };
        let violations: Vec<_> = own.filter(|violation| !is_expected(violation)).collect();
        ensure!(violations.is_empty(), "{violations:?}");
        Ok(())
    }
}
