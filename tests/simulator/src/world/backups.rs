//! Runs the real planner of backups, rehearsals and retention. Its Pods end within a tick.

use std::sync::Arc;

use guestcluster_api::backup::{BackupResult, FILE_ANNOTATION, GuestClusterBackup};
use guestcluster_planner::features::backup::volumes::Summary;
use guestcluster_planner::features::backup::{
    History, Input, Step, Storage, Task, TaskPod, next_step, state,
};
use guestcluster_planner::model::backup::BackupState;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::ResourceExt;
use serde_json::json;

use super::World;

#[derive(Clone, Debug, Default)]
pub(super) struct Backups {
    objects: Vec<Arc<GuestClusterBackup>>,
    pods: Vec<TaskPod>,
    /// Counts the controller's writes.
    pub(super) writes: u32,
    requeue: Timestamp,
}

impl Backups {
    pub(super) const fn wake(&mut self) {
        self.requeue = Timestamp::UNIX_EPOCH;
    }

    fn list(&self) -> Vec<&GuestClusterBackup> {
        self.objects.iter().map(AsRef::as_ref).collect()
    }
}

impl World {
    pub(super) fn observe_backups(&self) -> Option<BackupState> {
        let (cluster, is_started) = (self.in_force()?, self.controllers.are_started);
        let backups = self.controllers.backups.list();
        let mut state = state(&cluster, &backups, Some(&Storage::default()), self.now)?;
        // Without the controller, a test supplies the state, unless it sets no destination.
        state.serves_upgrade |= !is_started;
        (is_started || cluster.running.backups()?.is_built_in()).then_some(state)
    }

    pub(super) fn run_backups(&mut self) {
        if self.now < self.controllers.backups.requeue {
            return;
        }
        let seen = self.controllers.backups.clone();
        let cluster = self.in_force();
        let Some(step) = next_step(
            &Input {
                cluster: cluster.as_ref(),
                backups: &seen.list(),
                pods: &seen.pods,
                volumes: Summary::default(),
                image: None,
                now: self.now,
            },
            &Storage::default(),
        )
        .map(|step| self.execute_backup_step(step)) else {
            self.controllers.backups.requeue = self.now + SignedDuration::from_mins(1);
            return;
        };
        self.record(step);
    }

    /// Returns the line for the log.
    fn execute_backup_step(&mut self, step: Step<'_>) -> String {
        let own = &mut self.controllers.backups;
        own.writes += 1;
        match step {
            Step::Create(mut backup) => {
                backup.metadata.uid = Some(own.writes.to_string());
                backup.metadata.creation_timestamp = Some(Time(self.now));
                own.objects.push(backup.into());
                "a backup is due".to_owned()
            }
            Step::SetStatus(backup, status) => {
                for live in own
                    .objects
                    .iter_mut()
                    .filter(|live| live.uid() == backup.uid())
                {
                    Arc::make_mut(live).status = Some((*status).clone());
                }
                format!("backup {} is {:?}", backup.name_any(), status.phase)
            }
            Step::Annotate(backup, file) => {
                for live in own
                    .objects
                    .iter_mut()
                    .filter(|live| live.uid() == backup.uid())
                {
                    let annotations = Arc::make_mut(live).annotations_mut();
                    annotations.insert(FILE_ANNOTATION.to_owned(), file.to_owned());
                }
                format!("backup {} names its file", backup.name_any())
            }
            Step::Start(backup, task) => {
                self.start_backup_pod(backup, task);
                format!("Pod {} starts", task.pod_name(backup))
            }
            Step::DeletePod(pod) => {
                own.pods.retain(|other| other != pod);
                format!("Pod {} is deleted", pod.name)
            }
            Step::Delete(backup) => {
                own.objects.retain(|other| other.uid() != backup.uid());
                format!("backup {} is deleted", backup.name_any())
            }
        }
    }

    fn start_backup_pod(&mut self, backup: &GuestClusterBackup, task: Task) {
        if task == Task::Prune
            && self
                .restore_phase()
                .is_some_and(|phase| !phase.is_finished())
        {
            self.invariants
                .violate("a backup was deleted during a restore");
        }
        if task == Task::Prune && self.stored_backups() < 2 {
            self.invariants.violate("the last backup was deleted");
        }
        let outcome = match task {
            Task::Save if !self.has_quorum() => Err("no member answers".to_owned()),
            _ => Ok(json!(BackupResult::default()).to_string()),
        };
        self.controllers.backups.pods.push(TaskPod {
            name: task.pod_name(backup),
            owner: backup.uid().unwrap_or_default(),
            task,
            created: self.now,
            terminating: false,
            blocked: None,
            outcome: Some(outcome),
            failure: None,
        });
    }

    /// Counts the completed backups at the policy's destination.
    fn stored_backups(&self) -> usize {
        self.in_force().map_or(0, |cluster| {
            let history = History::of(&cluster, &self.controllers.backups.list());
            let locations = history.completed().flat_map(|entry| &entry.status.location);
            let next = cluster
                .running
                .backups()
                .map(|own| own.location(&cluster.name_any()));
            locations
                .filter(|at| next.iter().any(|next| next.destination == at.destination))
                .count()
        })
    }

    /// Whether the backup controller has a Pod or a next step.
    pub fn has_backup_in_progress(&self) -> bool {
        let (own, mut next) = (&self.controllers.backups, self.clone());
        next.controllers.backups.wake();
        next.run_controllers();
        next.controllers.backups.writes > own.writes || !own.pods.is_empty()
    }

    pub(super) fn unfinished_backups(&self) -> Option<&'static str> {
        let cluster = self.in_force().filter(|_| self.controllers.are_started)?;
        let policy = cluster.running.backups().filter(|policy| !policy.suspend)?;
        let (all, next) = (
            self.controllers.backups.list(),
            policy.location(&cluster.name_any()),
        );
        let history = History::of(&cluster, &all);
        let scheduled = history
            .completed()
            .filter(|entry| entry.status.trigger.as_deref() == Some("schedule"))
            .filter(|entry| {
                entry
                    .status
                    .location
                    .iter()
                    .any(|at| at.destination == next.destination)
            });
        if all.is_empty() {
            Some("no backup was attempted")
        } else {
            // Retention spares the newest backup that passed a rehearsal.
            let proven = history.proven().and_then(|(entry, _)| entry.backup.uid());
            let mut older = scheduled.skip(policy.keep as usize);
            older
                .any(|entry| entry.backup.uid() != proven)
                .then_some("retention keeps too many backups")
        }
    }
}
