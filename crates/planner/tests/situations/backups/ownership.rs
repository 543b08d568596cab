//! Whose backups count: not an earlier guest's, a tenant's imitations or those at another location.

use guestcluster_api::backup::{Earlier, VELERO_RESTORE};
use guestcluster_api::labels::BACKUP_TRIGGER;
use guestcluster_api::restore::{RestorePhase, RestoreStatus};
use rstest::rstest;

use super::*;

impl Site {
    fn forge(&mut self, name: &str, mut object: Value) {
        object["metadata"]["name"] = json!(name);
        object["metadata"]["labels"] = json!({ BACKUP_TRIGGER: "schedule" });
        object["spec"]["clusterName"] = json!("g");
        self.add(from_value(object).unwrap());
    }

    fn scheduled(&self) -> Vec<String> {
        let all = self
            .backups
            .iter()
            .filter(|backup| backup::trigger(backup) == Some("schedule"));
        let all = all.filter_map(|backup| backup.status.as_ref()?.start_time.as_ref());
        all.map(|time| time.0.strftime("%R").to_string()).collect()
    }

    fn status(&mut self) -> &mut guestcluster_api::status::GuestClusterStatus {
        self.guest.status.as_mut().unwrap()
    }
}

#[test]
fn empty_guest_neither_reports_nor_prunes_earlier_backups() {
    let mut site = Site::new();
    site.run(70);
    let original_uid = site.guest.metadata.uid.replace("recreated".to_owned());
    (site.status().original_uid, site.status().initialised) = (original_uid, false);
    assert_eq!(site.state().reason, Reason::Pending);
    (site.status().history_uid, site.status().initialised) = (Some("recreated-1".to_owned()), true);
    assert_eq!(site.state().reason, Reason::Pending);
    site.run(180);
    assert_eq!(site.completed(), ["00:00", "01:00", "03:00", "04:00"]);
}

#[test]
fn nothing_is_pruned_until_a_restore_has_ended() {
    let mut site = Site::new();
    site.run(70);
    site.status().restore = Some(RestoreStatus {
        phase: RestorePhase::Joining,
        ..RestoreStatus::default()
    });
    site.run(60);
    assert_eq!(site.completed(), ["00:00", "01:00", "02:00"]);
}

#[rstest]
#[case::label(json!({}))]
#[case::expired(json!({ "spec": { "expire": true } }))]
#[case::machine(json!({ "spec": { "machine": "g-cp-1" } }))]
#[case::finalizer(json!({ "metadata": { "finalizers": ["example.com/f"] } }))]
#[case::terminating(json!({ "metadata": { "deletionTimestamp": "2035-01-01T00:00:00Z" }, "spec": { "expire": true } }))]
fn imitations_displace_no_scheduled_backup(#[case] object: Value) {
    let mut site = Site::new();
    site.run(70);
    for index in 0..3 {
        site.forge(&format!("forged-{index}"), object.clone());
        site.run(1);
    }
    assert_eq!(site.scheduled(), ["00:00", "01:00"]);
    site.run(60);
    assert_eq!(site.scheduled(), ["01:00", "02:00"]);
}

#[test]
fn taken_name_stops_no_scheduled_backup() {
    let mut site = Site::new();
    site.run(1);
    let next = site.backups[0].name_any().replace("-0000-", "-0100-");
    site.forge(&next, json!({}));
    site.run(70);
    assert_eq!(site.scheduled(), ["00:00", "01:00"]);
}

#[test]
fn queue_of_manual_backups_delays_the_schedule_by_one() {
    let mut site = Site::new();
    for index in 0..9 {
        site.forge(
            &format!("manual-{index}"),
            json!({ "spec": { "machine": "g-cp-1" } }),
        );
    }
    while site.scheduled().is_empty() {
        assert!(site.step());
    }
    assert_eq!(site.completed().len(), 1);
}

#[test]
fn manual_backups_are_limited() {
    let mut site = Site::new();
    site.policy().suspend = true;
    site.request();
    site.run(1);
    site.backups = vec![site.backups[0].clone(); 200];
    site.request();
    site.step();
    let status = site.backups[200].status.clone().unwrap();
    assert!(
        status
            .message
            .unwrap()
            .contains("already has 200 manual backups")
    );
}

#[test]
fn refused_manual_backups_do_not_hold_up_the_schedule() {
    let mut site = Site::new();
    site.request();
    site.run(1);
    site.backups.extend(vec![site.backups[0].clone(); 199]);
    site.now += SignedDuration::from_hours(1);
    for index in 0..20 {
        site.forge(
            &format!("refused-{index}"),
            json!({ "spec": { "machine": "g-cp-1" } }),
        );
        site.step();
    }
    assert_eq!(site.scheduled(), ["00:00", "01:01"]);
}

#[test]
fn backups_of_an_earlier_release_keep_their_trigger() {
    let mut site = Site::new();
    site.run(70);
    for backup in &mut site.backups {
        backup.status.as_mut().unwrap().trigger = None;
    }
    site.run(120);
    assert_eq!(site.completed(), ["02:00", "03:00"]);
}

#[test]
fn new_destination_or_key_needs_its_own_evidence() {
    let edits: [fn(&mut BackupPolicy); 2] = [
        |policy| policy.key_secret = "other".to_owned(),
        |policy| policy.destination.pvc.as_mut().unwrap().claim_name = "other".to_owned(),
    ];
    for edit in edits {
        let mut site = Site::new();
        site.run(10);
        edit(site.policy());
        assert_eq!(site.state().reason, Reason::Pending);
        site.run(1);
        assert_eq!(site.completed(), ["00:00", "00:10"]);
        assert_eq!(site.state().reason, Reason::BackupVerified);
    }
}

#[test]
fn missing_or_changed_storage_shows_at_once() {
    let mut site = Site::new();
    site.run(10);
    site.storage.error = Some("Secret k does not exist".to_owned());
    assert_eq!(site.state().reason, Reason::BackupFailed);
    assert!(site.state().message.contains("Secret k"));
    site.run(55);
    site.storage.error = None;
    site.run(1);
    assert_eq!(site.completed(), ["00:00", "01:05"], "no retry delay");

    site.storage.changed = Some(site.now);
    assert_eq!(site.state().reason, Reason::Pending);
    (site.failing, site.error) = (Some(Task::Rehearse), "encrypted with another key");
    site.run(1);
    assert_eq!(site.state().reason, Reason::RehearsalFailed);
}

#[test]
fn only_a_restored_copy_stands_for_the_old_file() {
    let mut site = Site::new();
    site.policy().suspend = true;
    site.request();
    site.backups[0].metadata.namespace = site.guest.namespace();
    let applied = site.backups[0].clone();
    site.run(1);
    let mut copy = site.backups[0].clone();
    let file = copy.status.take().unwrap().location.unwrap().file;
    assert_eq!(applied.earlier(), None);
    assert_eq!(copy.earlier(), Some(Earlier::Named(file.clone())));

    let edits: [fn(&mut GuestClusterBackup); 3] = [
        |copy| copy.metadata.name = Some("renamed".to_owned()),
        |copy| copy.metadata.namespace = Some("other".to_owned()),
        |copy| copy.spec.cluster_name = "other".to_owned(),
    ];
    for edit in edits {
        let mut copy = copy.clone();
        edit(&mut copy);
        assert_eq!(copy.earlier(), None);
    }

    copy.labels_mut()
        .insert(VELERO_RESTORE.to_owned(), "r".to_owned());
    assert_eq!(copy.earlier(), Some(Earlier::Named(file)));
    copy.metadata.annotations = None;
    assert_eq!(copy.earlier(), Some(Earlier::Newest));
}

#[test]
fn backups_of_an_earlier_release_only_get_the_annotation() {
    let mut site = Site::new();
    site.run(70);
    let (expected, steps) = (site.backups.clone(), site.steps);
    for backup in &mut site.backups {
        backup.metadata.annotations = None;
    }
    site.run(2);
    assert_eq!((site.steps - steps, site.backups), (2, expected));
}

#[test]
fn recreated_object_waits_for_its_guest_and_adopts_its_file() {
    let mut site = Site::new();
    site.forge("recreated", json!({}));
    let input = Input {
        cluster: None,
        backups: &[&site.backups[0]],
        volumes: Summary::default(),
        pods: &[],
        image: None,
        now: site.now,
    };
    let Some(Step::SetStatus(_, status)) = backup::next_step(&input, &backup::Storage::default())
    else {
        panic!("the wait has no message");
    };
    assert_eq!(status.phase, BackupPhase::Pending);

    site.step();
    let mut status = site.backups[0].status.clone().unwrap();
    let mut output = json!(BackupResult::default());
    for (key, value) in [
        ("file", "n/g/old"),
        ("startTime", "2034-01-01T00:00:00Z"),
        ("kubernetesVersion", "v1.35.0"),
        ("clusterUID", "earlier"),
    ] {
        output[key] = json!(value);
    }
    backup::record(&mut status, Task::Save, Ok(output.to_string()), site.now);
    assert!(backup::warning(&site.backups[0], &status).is_some());
    site.backups[0].status = Some(status.clone());
    assert_eq!(
        backup::warning(&site.backups[0], &status),
        None,
        "only once"
    );
    let status = json!(status);
    assert_eq!(status["location"]["file"], "n/g/old");
    assert_eq!(status["trigger"], "manual");
    for key in ["startTime", "kubernetesVersion", "clusterUID"] {
        assert_eq!(status[key], output[key]);
    }
    let taken = &status["conditions"][0];
    assert_eq!(
        [&taken["type"], &taken["status"], &taken["reason"]],
        ["Taken", "False", "EarlierFileFound"]
    );
    let message = taken["message"].as_str().unwrap();
    assert!(message.contains("n/g/old from 2034-01-01"), "{message}");
}

#[rstest]
#[case(None, ["True", "Stored"])]
#[case(Some(Task::Save), ["False", "BackupFailed"])]
#[case(Some(Task::Rehearse), ["True", "Stored"])]
fn condition_says_whether_a_backup_was_taken(
    #[case] failing: Option<Task>,
    #[case] expected: [&str; 2],
) {
    let mut site = Site::new();
    site.failing = failing;
    site.run(1);
    let taken = &json!(site.backups[0].status)["conditions"][0];
    assert_eq!([&taken["status"], &taken["reason"]], expected);
}

/// Returns what kstatus reads: the observed generation, and the conditions that are True.
fn kstatus(site: &Site) -> String {
    let status = site.backups[0].status.as_ref().unwrap();
    let set = status.conditions.iter().filter(|c| c.status == "True");
    let set: Vec<_> = set.map(|c| &*c.type_).collect();
    format!("{} {}", json!(status)["observedGeneration"], set.join(" "))
}

#[rstest]
#[case(None, "Taken")]
#[case(Some(Task::Save), "Stalled")]
fn a_backup_follows_kstatus(#[case] failing: Option<Task>, #[case] end: &str) {
    let mut site = Site::new();
    (site.failing, site.policy().suspend) = (failing, true);
    site.request();
    site.backups[0].metadata.generation = Some(1);
    site.status().initialised = false;
    site.run(2);
    assert_eq!((site.steps, &*kstatus(&site)), (1, "1 Reconciling"));
    site.status().initialised = true;
    site.step();
    assert_eq!(kstatus(&site), "1 Reconciling");
    site.run(1);
    assert_eq!(kstatus(&site), format!("1 {end}"));
    site.backups[0].metadata.generation = Some(3);
    site.run(1);
    assert_eq!(kstatus(&site), format!("3 {end}"));
}
