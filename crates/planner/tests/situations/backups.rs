//! Scheduling, retention, rehearsals and the backup before an upgrade.

#![cfg(test)]

mod built_in;
mod ownership;
mod volumes;

use guestcluster_api::backup::{
    BackupPhase, BackupPolicy, BackupResult, DAMAGED, FILE_ANNOTATION, GuestClusterBackup,
};
use guestcluster_api::conditions::Reason;
use guestcluster_api::spec::GuestCluster;
use guestcluster_planner::features::backup::pod::Pods;
use guestcluster_planner::features::backup::volumes::Summary;
use guestcluster_planner::features::backup::{self, Input, Step, Storage, Task, TaskPod};
use guestcluster_planner::model::backup::BackupState;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::ResourceExt;
use rstest::rstest;
use serde_json::{Value, from_value, json};

use super::{MAX_TICKS, cluster, settled};

fn policy() -> BackupPolicy {
    let policy = json!({
        "destination": { "pvc": { "claimName": "b" } }, "keySecret": "k",
        "schedule": "@hourly", "rehearsalSchedule": "@hourly", "keep": 2,
    });
    from_value(policy).unwrap()
}

/// Executes steps. The planner keeps no state, so each step is also one after an operator restart.
struct Site {
    guest: GuestCluster,
    backups: Vec<GuestClusterBackup>,
    pods: Vec<TaskPod>,
    storage: Storage,
    volumes: Summary,
    now: Timestamp,
    failing: Option<Task>,
    error: &'static str,
    exit_code: u8,
    steps: usize,
}

impl Site {
    /// Starts on a Monday at 00:00.
    fn new() -> Self {
        let mut guest = cluster("g")
            .with(|spec| spec.backup = Some(policy()))
            .build();
        guest.status = from_value(json!({ "initialised": true, "version": "v1.36.3" })).unwrap();
        let now = "2035-01-01T00:00:00Z".parse().unwrap();
        Self {
            guest,
            backups: Vec::new(),
            pods: Vec::new(),
            storage: Storage::default(),
            volumes: Summary::default(),
            now,
            failing: None,
            error: DAMAGED,
            exit_code: 1,
            steps: 0,
        }
    }

    fn policy(&mut self) -> &mut BackupPolicy {
        self.guest.spec.backup.as_mut().unwrap()
    }

    fn add(&mut self, mut backup: GuestClusterBackup) {
        backup.metadata.uid = Some(format!("{}x{}", self.steps, self.backups.len()));
        backup.metadata.creation_timestamp = Some(Time(self.now));
        self.backups.push(backup);
    }

    fn request(&mut self) {
        self.add(GuestClusterBackup::new(
            "manual",
            from_value(json!({ "clusterName": "g" })).unwrap(),
        ));
    }

    fn step(&mut self) -> bool {
        let (guest, backups, pods) = (self.guest.clone(), self.backups.clone(), self.pods.clone());
        let backups: Vec<_> = backups.iter().collect();
        let input = Input {
            cluster: Some(&guest.clone().into()),
            backups: &backups,
            pods: &pods,
            volumes: self.volumes,
            image: None,
            now: self.now,
        };
        match backup::next_step(&input, &self.storage) {
            None => return false,
            Some(Step::Create(backup)) => self.add(*backup),
            Some(Step::SetStatus(backup, status)) => {
                self.backups
                    .iter_mut()
                    .find(|other| *other == backup)
                    .unwrap()
                    .status = Some(*status);
            }
            Some(Step::Annotate(backup, file)) => {
                let live = self.backups.iter_mut().find(|other| *other == backup);
                let annotations = live.unwrap().annotations_mut();
                annotations.insert(FILE_ANNOTATION.to_owned(), file.to_owned());
            }
            Some(Step::Start(backup, task)) => {
                assert!(pods.iter().all(|pod| pod.terminating));
                let (code, message) = if self.failing == Some(task) {
                    (self.exit_code, self.error.to_owned())
                } else {
                    (0, json!(BackupResult::default()).to_string())
                };
                let state = json!({ "terminated": { "exitCode": code, "message": message } });
                self.pods.push(self.pod(backup, task, &state));
            }
            Some(Step::DeletePod(pod)) => self.pods.retain(|other| other != pod),
            Some(Step::Delete(backup)) => self.backups.retain(|other| other != backup),
        }
        self.steps += 1;
        true
    }

    fn pod(&self, backup: &GuestClusterBackup, task: Task, state: &Value) -> TaskPod {
        let location = backup.status.as_ref().unwrap().location.as_ref().unwrap();
        let pods = Pods {
            backup,
            location,
            image: "operator",
        };
        let mut pod = match task {
            Task::Save => pods.save(&[]),
            Task::Rehearse => pods.rehearse(&BackupResult::default(), "etcd"),
            Task::Prune => pods.prune(),
        };
        pod["metadata"]["creationTimestamp"] = json!(Time(self.now));
        pod["status"] = json!({ "containerStatuses": [{ "name": "main", "state": state }] });
        TaskPod::of(&from_value(pod).unwrap()).unwrap()
    }

    fn run(&mut self, minutes: u32) {
        for _ in 0..minutes {
            assert!(
                (0..100).any(|_| !self.step()),
                "the planner does not settle"
            );
            self.now += SignedDuration::from_mins(1);
        }
    }

    /// Returns the start times of the backups in a phase.
    fn times(&self, phase: BackupPhase) -> Vec<String> {
        let all = self
            .backups
            .iter()
            .filter_map(|backup| backup.status.clone());
        let all = all.filter(|status| status.phase == phase);
        all.map(|status| status.start_time.unwrap().0.strftime("%R").to_string())
            .collect()
    }

    fn completed(&self) -> Vec<String> {
        self.times(BackupPhase::Completed)
    }

    fn state(&self) -> BackupState {
        backup::state(
            &self.guest.clone().into(),
            &self.backups.iter().collect::<Vec<_>>(),
            Some(&self.storage),
            self.now,
        )
        .unwrap()
    }
}

#[test]
fn retention_deletes_only_own_scheduled_backups() {
    let mut site = Site::new();
    site.run(5);
    site.guest.metadata.uid = Some("successor".to_owned());
    site.run(5);
    site.request();
    site.run(180);
    assert_eq!(site.completed(), ["00:00", "00:10", "02:00", "03:00"]);
    let before = (site.steps, site.state());
    site.run(45);
    assert_eq!((site.steps, site.state()), before, "idle between runs");
    assert_eq!(site.state().reason, Reason::BackupVerified);
    site.backups[1].spec.expire = true;
    site.run(1);
    assert_eq!(site.completed(), ["00:00", "02:00", "03:00"]);
}

#[test]
fn failures_displace_no_good_backup() {
    for (task, reason) in [
        (Task::Save, Reason::BackupFailed),
        (Task::Rehearse, Reason::RehearsalFailed),
        (Task::Prune, Reason::BackupVerified),
    ] {
        let mut site = Site::new();
        site.run(90);
        site.failing = Some(task);
        site.run(170);
        assert_eq!(site.completed()[..2], ["00:00", "01:00"], "{task:?}");
        assert_eq!(site.state().reason, reason);
        if task == Task::Save {
            assert_eq!(site.times(BackupPhase::Failed), ["03:45", "04:00", "04:15"]);
        }
        site.failing = None;
        site.run(120);
        assert_eq!(site.completed(), ["05:00", "06:00"], "{task:?}");
        assert_eq!(site.state().reason, Reason::BackupVerified);
    }
}

#[test]
fn keeps_the_last_rehearsed_backup() {
    let mut site = Site::new();
    site.policy().rehearsal_schedule = "@daily".to_owned();
    site.run(250);
    assert_eq!(site.completed(), ["00:00", "03:00", "04:00"]);
}

#[test]
fn makes_up_for_one_missed_run() {
    let mut site = Site::new();
    site.run(1);
    site.policy().suspend = true;
    site.run(100);
    site.policy().suspend = false;
    site.guest.spec.paused = true;
    let steps = site.steps;
    site.run(100);
    assert_eq!(
        (site.steps, site.state().reason),
        (steps, Reason::BackupOverdue)
    );
    site.guest.spec.paused = false;
    site.run(1);
    assert_eq!(site.completed(), ["00:00", "03:21"]);
}

#[test]
fn schedules_follow_cronjob_syntax() {
    for (schedule, last_run) in [
        ("@midnight", Some("20350101-0000")),
        ("5/20 3 ? * 0", Some("20341231-0345")),
        ("0 1 15 * fri", Some("20341229-0100")),
        ("0 1 30 dec fri", Some("20341230-0100")),
        ("61 * * * *", None),
        ("*/0 * * * *", None),
        ("0 0 30 2 *", None),
    ] {
        let mut site = Site::new();
        site.policy().schedule = schedule.to_owned();
        site.run(1);
        let name = site.backups.first().map(ResourceExt::name_any);
        assert_eq!(
            name.as_ref().map(|name| &name[2..15]),
            last_run,
            "{schedule}"
        );
        assert_eq!(
            site.state().reason == Reason::InvalidSchedule,
            last_run.is_none()
        );
    }
}

#[test]
fn lost_pod_causes_no_second_backup() {
    for steps in 0..9 {
        let mut site = Site::new();
        for _ in 0..steps {
            site.step();
        }
        site.pods.clear();
        site.run(1);
        assert_eq!(
            (site.backups.len(), site.state().reason),
            (1, Reason::BackupVerified)
        );
    }
}

#[test]
fn stuck_pod_fails_its_backup() {
    let waiting = json!({ "waiting": { "message": "cannot pull" } });
    for (state, minutes, cause) in [
        (waiting, 10, "cannot pull"),
        (json!({ "running": {} }), 60, "within an hour"),
    ] {
        let mut site = Site::new();
        site.policy().suspend = true;
        site.request();
        site.step();
        site.pods = vec![site.pod(&site.backups[0], Task::Save, &state)];
        site.run(minutes);
        assert!(site.state().running);
        site.run(1);
        assert!(site.state().message.contains(cause) && site.pods.is_empty());
    }
}

#[test]
fn upgrade_waits_for_its_backup() {
    let mut world = settled(
        cluster("g")
            .control_plane(3)
            .with(|spec| spec.backup = Some(policy()))
            .build(),
    );
    let before = world.running();
    world.edit(|guest| guest.spec.version = "v1.36.9".to_owned());
    world.run_until(100, |_, _| false);
    assert!(
        world.is_ready() && world.running() == before,
        "{}",
        world.log()
    );

    let mut site = Site::new();
    site.guest = world.cluster().unwrap().clone();
    site.policy().suspend = true;
    let proceeds = |site: &Site| {
        let mut observed = world.observe();
        observed.backups = Some(site.state());
        !world.dry_run_with(&observed).0.actions.is_empty()
    };
    site.failing = Some(Task::Save);
    site.run(1);
    assert!(!proceeds(&site));
    site.failing = None;
    site.run(60);
    assert_eq!(site.completed(), ["00:15"]);
    assert!(proceeds(&site));
    site.guest.metadata.creation_timestamp = Some(Time(site.now));
    assert!(
        !proceeds(&site),
        "a recreated object restarts its generation"
    );

    // An upgrade that has begun is not stopped again.
    world.edit(|guest| guest.spec.backup.as_mut().unwrap().before_upgrade = false);
    super::until(&mut world, |world| world.running().len() > before.len());
    world.edit(|guest| guest.spec.backup = Some(policy()));
    assert!(
        world.run_until_settled(MAX_TICKS) && world.is_up_to_date(),
        "{}",
        world.log()
    );
}

#[test]
fn outage_neither_stops_retention_nor_erases_a_pass() {
    let mut site = Site::new();
    site.policy().rehearsal_schedule = "*/30 * * * *".to_owned();
    site.run(1);
    (site.failing, site.error) = (Some(Task::Rehearse), "cannot pull");
    site.run(250);
    assert_eq!(site.completed(), ["00:00", "03:00", "04:00"]);
    assert_eq!(site.state().reason, Reason::RehearsalFailed);
}

#[test]
fn retention_spares_an_earlier_destination() {
    let mut site = Site::new();
    site.run(90);
    site.policy().destination.pvc.as_mut().unwrap().claim_name = "other".to_owned();
    site.run(160);
    assert_eq!(site.completed(), ["00:00", "01:00", "03:00", "04:00"]);
}

#[rstest]
#[case::scheduled(false, 30)]
#[case::manual_but_old(true, 7 * 60)]
fn upgrade_that_has_waited_takes_its_own_backup(#[case] is_manual: bool, #[case] minutes: u32) {
    let mut site = Site::new();
    site.policy().suspend = is_manual;
    if is_manual {
        site.request();
    }
    site.run(minutes);
    assert!(site.completed().len() == 1 && !site.state().serves_upgrade);
    let awaits = json!([{ "reason": "AwaitingBackup", "observedGeneration": 1, "lastTransitionTime": Time(site.now) }]);
    site.guest.status.as_mut().unwrap().conditions = from_value(awaits).unwrap();
    site.run(5);
    assert!(site.completed().len() == 2 && site.state().serves_upgrade);
}

#[test]
fn each_class_upgrade_gets_its_own_backup() {
    let mut site = Site::new();
    site.policy().suspend = true;
    for _ in 0..2 {
        let now = Time(site.now);
        let status = json!({
            "initialised": true, "version": "v1.36.3", "class": { "effectiveSince": now },
            "conditions": [{ "reason": "AwaitingBackup", "observedGeneration": 1, "lastTransitionTime": now }],
        });
        site.guest.status = from_value(status).unwrap();
        assert!(!site.state().serves_upgrade);
        site.run(5);
        assert!(site.state().serves_upgrade);
    }
}

#[rstest::rstest]
#[case::damaged(4, "reworded", true)]
#[case::other_failure(3, DAMAGED, false)]
#[case::released_image(1, DAMAGED, true)]
fn the_exit_code_tells_damage(#[case] code: u8, #[case] error: &'static str, #[case] is: bool) {
    let mut site = Site::new();
    (site.failing, site.exit_code, site.error) = (Some(Task::Rehearse), code, error);
    site.run(2);
    assert_eq!(
        json!(site.backups[0].status)["rehearsal"]["damaged"] == true,
        is
    );
}
