//! The backup controller. Its queue holds guests, and each reconcile takes one step.

mod built_in;
pub(crate) mod gauges;
mod input;
pub mod subcommands;
mod volumes;

use std::sync::Arc;
use std::time::Duration;

use guestcluster_api::backup::{
    BackupLocation, BackupPhase, FILE_ANNOTATION, GuestClusterBackup, GuestClusterBackupStatus,
};
use guestcluster_api::labels;
use guestcluster_planner::features::backup::built_in::wanted;
use guestcluster_planner::features::backup::pod::Pods;
use guestcluster_planner::features::backup::{
    Claim, Input, Step, Storage, Task, TaskPod, next_step, record, warning,
};
use guestcluster_planner::model::desired::Settings;
use guestcluster_runtime::apply::{Deleted, Target, Writer};
use guestcluster_runtime::clock::{monotonic, now};
use guestcluster_runtime::error::{Class, Classify};
use guestcluster_runtime::events::{EventRecord, Events, Severity};
use guestcluster_runtime::expectations::Expectations;
use guestcluster_runtime::health::Health;
use guestcluster_runtime::queue::{Limits, Loop, Queue, Requeue};
use guestcluster_runtime::shutdown::Shutdown;
use guestcluster_runtime::store::NamespacedName;
use k8s_openapi::api::core::v1::{Pod, Secret};
use kube::api::{Patch, PatchParams, PropagationPolicy};
use kube::{Api, ResourceExt};
use tracing::info;

use crate::backup_pods::adapt_pod;
use crate::backup_pods::storage::{check_storage, read_storage};
use crate::cache::backups::next_location;
use crate::cache::guest_backups::guest_of_pod;
use crate::cache::stores::{STALE_CACHE_RETRY, Stores, is_behind};
use crate::error::Error;
use crate::infra_api::{InfraApi, Namespaced, has_label};
use crate::secrets::SecretReader;
use crate::timing::STALL_TIMEOUT;
use crate::writes::leader::Leader;
use crate::writes::status::StatusWriter;

/// Shorter than the minute between reconciles.
const STORAGE_MAX_AGE: Duration = Duration::from_secs(20);
/// Nearly every guest has built-in storage, and nobody edits it.
const BUILT_IN_MAX_AGE: Duration = Duration::from_mins(15);

/// What the controller borrows from the operator.
pub(crate) struct Context<'a> {
    pub infra: InfraApi<'a>,
    pub stores: &'a Stores,
    pub settings: &'a Settings,
    pub secrets: &'a SecretReader,
    pub leader: &'a Leader,
    pub status_writer: &'a Writer,
    pub events: &'a Events,
}

/// Runs the controller until shutdown.
pub(crate) async fn run(
    context: &Context<'_>,
    queue: Queue<NamespacedName>,
    clusters: &Queue<NamespacedName>,
    health: &Health,
    shutdown: &Shutdown,
) {
    let expectations = Expectations::new()
        .with(&context.stores.backups)
        .with(&context.stores.backup_pods)
        .with(&context.stores.snapshots);
    let reconcile = |guest| {
        Reconcile {
            context,
            expectations: &expectations,
            clusters,
            guest,
        }
        .run()
    };
    Loop::new(queue, Limits::default())
        .heartbeat(health.heartbeat("backup", STALL_TIMEOUT))
        .run(shutdown, reconcile)
        .await;
}

/// One reconcile of a guest's backups.
struct Reconcile<'a> {
    context: &'a Context<'a>,
    /// This controller's writes that the stores may not reflect yet.
    expectations: &'a Expectations,
    /// The queue of the controller that reports `BackupHealthy`.
    clusters: &'a Queue<NamespacedName>,
    guest: NamespacedName,
}

impl Reconcile<'_> {
    async fn run(self) -> Result<Requeue, Error> {
        let stores = self.context.stores;
        if is_behind(self.expectations, &self.guest) {
            return Ok(Requeue::After(STALE_CACHE_RETRY));
        }
        // Read first: a store that becomes ready later may have been empty here.
        let is_listed = stores.backups.is_ready() && stores.backup_pods.is_ready();
        let (cluster, backups) = (stores.guest(&self.guest), stores.backups_of(&self.guest));
        let mut pods = stores.backup_pods.labelled(&self.guest.name);
        pods.retain(|pod| guest_of_pod(pod).as_ref() == Some(&self.guest));
        let has_policy = cluster
            .as_ref()
            .is_some_and(|cluster| cluster.running.backups().is_some());
        if !has_policy {
            stores.backup_storage.forget(&self.guest);
        }
        if !has_policy && backups.is_empty() && pods.is_empty() {
            self.expectations.forget(&self.guest);
            return Ok(Requeue::Gone);
        }
        if !is_listed {
            return Ok(Requeue::After(STALE_CACHE_RETRY));
        }
        let backups: Vec<_> = backups.iter().map(AsRef::as_ref).collect();
        let tasks: Vec<_> = pods.iter().filter_map(|pod| TaskPod::of(pod)).collect();
        let input = Input {
            cluster: cluster.as_deref(),
            backups: &backups,
            pods: &tasks,
            volumes: Box::pin(self.volumes(cluster.as_deref(), &backups)).await?,
            image: self.context.settings.image.as_deref(),
            now: now(),
        };
        let storage = Box::pin(self.storage(&input)).await?;
        if Box::pin(self.snapshot_volumes(&input)).await? {
            return Ok(Requeue::After(STALE_CACHE_RETRY));
        }
        let Some(step) = next_step(&input, &storage) else {
            let to_next_minute = 60 - input.now.as_second().unsigned_abs() % 60;
            return Ok(Requeue::After(Duration::from_secs(to_next_minute)));
        };
        Box::pin(self.execute(step, &pods)).await?;
        Ok(Requeue::After(STALE_CACHE_RETRY))
    }

    /// Reads the Secrets and the PVCs of the guest's backups, unless that was just done.
    async fn storage(&self, input: &Input<'_>) -> Result<Storage, Error> {
        let (checks, wanted) = (&self.context.stores.backup_storage, wanted(input));
        let Some((cluster, location)) = input.cluster.zip(input.cluster.and_then(next_location))
        else {
            return self.provide(input.cluster, wanted.as_ref()).await;
        };
        let last = checks.get(cluster, Duration::MAX);
        let is_idle = location == BackupLocation::built_in(&self.guest.name)
            && input.pods.is_empty()
            && last
                .as_ref()
                .is_some_and(|last| last.error.is_none() && last.changed.is_some());
        let max_age = if is_idle {
            BUILT_IN_MAX_AGE
        } else {
            STORAGE_MAX_AGE
        };
        let recent = checks.get(cluster, max_age);
        if let Some(recent) = recent.filter(|_| checks.wanted(&self.guest) == wanted) {
            return Ok(recent);
        }
        let mut result = self.provide(input.cluster, wanted.as_ref()).await?;
        let is_awaited = location == BackupLocation::built_in(&self.guest.name)
            && result.built_in == Claim::Gone;
        if !is_awaited && result.error.is_none() {
            result = Storage {
                built_in: result.built_in,
                ..read_storage(self.context.infra, &self.guest.namespace, &location).await?
            };
        }
        checks.put(&self.guest, location, wanted, result.clone());
        if last.as_ref() != Some(&result) {
            self.clusters.add(self.guest.clone());
        }
        Ok(result)
    }

    async fn execute(&self, step: Step<'_>, pods: &[Arc<Pod>]) -> Result<(), Error> {
        // With a stale cache, a finished backup could be taken again and its file overwritten.
        if let Step::SetStatus(backup, _) | Step::Start(backup, _) = &step {
            let live: Option<GuestClusterBackup> = self.read(&backup.name_any()).await?;
            if live.and_then(|live| live.resource_version()) != backup.resource_version() {
                return Ok(());
            }
        }
        match step {
            Step::Create(mut backup) => {
                // The planner sees only this guest's backups, and another's may have the name.
                let key = NamespacedName::of(backup.as_ref());
                if self.context.stores.backups.get(&key).is_some() {
                    backup.metadata.generate_name = backup.metadata.name.take();
                }
                self.create::<GuestClusterBackup>(&serde_json::json!(backup))
                    .await
            }
            Step::SetStatus(backup, status) => self.set_status(backup, &status).await,
            Step::Annotate(backup, file) => self.annotate(backup, file).await,
            Step::Start(backup, task) => self.start_or_fail(backup, task).await,
            Step::Delete(backup) => {
                self.delete_snapshots(backup).await?;
                self.delete_cached(backup).await
            }
            Step::DeletePod(task) => {
                if task.task == Task::Save {
                    self.delete_input(&task.name, &task.owner).await?;
                }
                match pods.iter().find(|pod| pod.name_any() == task.name) {
                    Some(pod) => self.delete_cached(pod.as_ref()).await,
                    None => Ok(()),
                }
            }
        }
    }

    /// Retries outages, and records any other error in the backup's status.
    async fn start_or_fail(&self, backup: &GuestClusterBackup, task: Task) -> Result<(), Error> {
        let Err(error) = self.start(backup, task).await else {
            return Ok(());
        };
        let is_missing = matches!(error, Error::Gone(_) | Error::NoSecret(_));
        if !is_missing && matches!(error.class(), Class::Transient | Class::Conflict) {
            return Err(error);
        }
        let mut status = backup.status.clone().unwrap_or_default();
        record(&mut status, task, Err(error.to_string()), now());
        self.set_status(backup, &status).await
    }

    async fn start(&self, backup: &GuestClusterBackup, task: Task) -> Result<(), Error> {
        let missing = |message: &str| Error::Gone(message.to_owned());
        let status = backup.status.clone().unwrap_or_default();
        let pods = Pods {
            backup,
            location: status
                .location
                .as_ref()
                .ok_or_else(|| missing("status.location is not set"))?,
            image: self.context.settings.image.as_deref().ok_or_else(|| {
                missing("the operator does not run in a Pod: start it with --image")
            })?,
        };
        let (infra, stores) = (self.context.infra, self.context.stores);
        let namespace = stores
            .namespaces
            .get(&NamespacedName::new("", &self.guest.namespace));
        if !namespace
            .is_some_and(|namespace| has_label(namespace.as_ref(), labels::GUESTS_NAMESPACE))
        {
            return Err(Error::Gone(format!(
                "the namespace lacks the label {}=true",
                labels::GUESTS_NAMESPACE
            )));
        }
        check_storage(infra, &self.guest.namespace, pods.location)
            .await?
            .map_err(Error::Gone)?;
        let mut pod = match task {
            Task::Save => self.prepare_save(pods, &status).await?,
            Task::Prune => pods.prune(),
            Task::Rehearse => {
                let result = status
                    .result
                    .as_ref()
                    .ok_or_else(|| missing("status.result is not set"))?;
                pods.rehearse(result, &self.context.settings.etcd_repository)
            }
        };
        adapt_pod(
            stores,
            self.context.settings,
            &self.guest.namespace,
            &mut pod,
        );
        self.create::<Pod>(&pod).await
    }

    async fn set_status(
        &self,
        backup: &GuestClusterBackup,
        status: &GuestClusterBackupStatus,
    ) -> Result<(), Error> {
        // A failed backup may have no Pod whose deletion would remove the input.
        if status.phase == BackupPhase::Failed {
            self.delete_input(
                &Task::Save.pod_name(backup),
                &backup.uid().unwrap_or_default(),
            )
            .await?;
        }
        let writer = StatusWriter {
            expectations: self.expectations,
            writer: self.context.status_writer,
            leader: self.context.leader,
        };
        if writer
            .apply(&self.guest, &self.api(), backup, status)
            .await?
        {
            info!(cluster = %self.guest, backup = backup.name_any(), phase = ?status.phase, detail = status.message, "updated backup");
            if let Some(text) = warning(backup, status) {
                let event = EventRecord {
                    severity: Severity::Warning,
                    reason: "BackupNotTaken",
                    action: "TakeBackup",
                    text: text.to_owned(),
                    about: None,
                };
                self.context.events.publish(backup, event).await;
            }
        }
        Ok(())
    }

    async fn annotate(&self, backup: &GuestClusterBackup, file: &str) -> Result<(), Error> {
        self.context.leader.check()?;
        // The UID keeps the annotation off an object that has just been applied again.
        let patch = Patch::Merge(serde_json::json!({
            "metadata": { "uid": backup.uid(), "annotations": { FILE_ANNOTATION: file } },
        }));
        let (api, name) = (self.api::<GuestClusterBackup>(), backup.name_any());
        let (writer, params) = (self.context.infra.writer, PatchParams::default());
        let call = format!("annotate GuestClusterBackup {name}");
        let written = writer
            .with_timeout(call, api.patch(&name, &params, &patch))
            .await?;
        self.expectations.wrote(&self.guest, &written, monotonic());
        Ok(())
    }

    async fn create<K: Namespaced>(&self, manifest: &serde_json::Value) -> Result<(), Error> {
        self.context.leader.check()?;
        let created: K = self
            .context
            .infra
            .writer
            .create(&self.api(), manifest)
            .await?
            .into_object();
        self.expectations.wrote(&self.guest, &created, monotonic());
        info!(cluster = %self.guest, kind = %K::kind(&()), name = created.name_any(), "created object");
        Ok(())
    }

    async fn delete_input(&self, name: &str, backup_uid: &str) -> Result<(), Error> {
        let is_ours = |secret: &Secret| {
            secret
                .owner_references()
                .iter()
                .any(|owner| owner.uid == backup_uid)
        };
        match self.read(name).await?.filter(is_ours) {
            Some(secret) => self.delete(&secret).await.map(drop),
            None => Ok(()),
        }
    }

    async fn delete_cached<K: Namespaced>(&self, object: &K) -> Result<(), Error> {
        match self.delete(object).await? {
            // A finished Pod is returned as terminating although it is already gone.
            Deleted::Terminating(rest) if rest.meta().deletion_grace_period_seconds != Some(0) => {
                self.expectations
                    .wrote(&self.guest, rest.as_ref(), monotonic());
            }
            Deleted::Terminating(_) | Deleted::Gone => {
                self.expectations.removed(&self.guest, object, monotonic());
            }
        }
        info!(cluster = %self.guest, kind = %K::kind(&()), name = object.name_any(), "deleted object");
        Ok(())
    }

    async fn delete<K: Namespaced>(&self, object: &K) -> Result<Deleted<K>, Error> {
        self.context.leader.check()?;
        let target = Target {
            name: &object.name_any(),
            uid: &object.uid().unwrap_or_default(),
            resource_version: None,
            propagation: PropagationPolicy::Background,
        };
        Ok(self
            .context
            .infra
            .writer
            .delete(&self.api(), target)
            .await?)
    }

    async fn read<K: Namespaced>(&self, name: &str) -> Result<Option<K>, Error> {
        Ok(self.context.infra.writer.read(&self.api(), name).await?)
    }

    fn api<K: Namespaced>(&self) -> Api<K> {
        self.context.infra.api(&self.guest.namespace)
    }
}
