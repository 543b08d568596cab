//! The volume snapshots of a backup.

use std::collections::BTreeMap;

use guestcluster_api::labels::BACKUP_FILE;
use guestcluster_planner::model::observed::Disk;
use guestcluster_planner::model::volumes::snapshots::Snapshot;
use rstest::rstest;

use super::*;

type Snapshots = BTreeMap<String, Snapshot>;

fn backed_up() -> Site {
    let mut site = Site::new();
    site.policy().volume_snapshots = Some(true);
    site.run(2);
    site
}

/// Runs until the planner is idle, and returns `status.volumes`.
fn run(site: &mut Site, mut snapshots: Option<&mut Snapshots>) -> Value {
    let disk = |phase: &str| Disk {
        phase: Some(phase.to_owned()),
        ..Disk::default()
    };
    let volumes = [("a", "Succeeded"), ("b", "Succeeded"), ("empty", "Pending")];
    let volumes = volumes
        .map(|(name, phase)| (name.to_owned(), disk(phase)))
        .into();
    for _ in 0..5 {
        let input = Input {
            cluster: Some(&site.guest.clone().into()),
            backups: &[&site.backups[0]],
            volumes: Summary::default(),
            pods: &[],
            image: None,
            now: site.now,
        };
        let Some(step) = backup::volumes::next_step(&input, &volumes, snapshots.as_deref()) else {
            return json!(site.backups[0].status.as_ref().unwrap().volumes);
        };
        for manifest in step.snapshots.into_values() {
            let name = from_value(manifest["metadata"]["name"].clone()).unwrap();
            let all = snapshots.as_mut().unwrap();
            assert!(!all.contains_key(&name), "{name} is taken again");
            let snapshot = all.entry(name).or_default();
            snapshot.backup =
                from_value(manifest["metadata"]["labels"][BACKUP_FILE].clone()).unwrap();
        }
        site.backups[0].status = Some(step.status);
    }
    panic!("the planner does not settle");
}

#[test]
fn takes_each_snapshot_once_and_reports_its_loss() {
    let (mut site, mut snapshots) = (backed_up(), Snapshots::new());
    assert_eq!(
        run(&mut site, Some(&mut snapshots)),
        json!({ "total": 2, "ready": 0 })
    );
    for snapshot in snapshots.values_mut() {
        snapshot.ready = true;
    }
    assert_eq!(
        run(&mut site, Some(&mut snapshots)),
        json!({ "total": 2, "ready": 2 })
    );
    assert_eq!(site.state().reason, Reason::BackupVerified);
    snapshots.pop_first();
    assert_eq!(run(&mut site, None)["ready"], 2, "unknown is not absent");
    assert_eq!(run(&mut site, Some(&mut snapshots))["ready"], 1);
    assert_eq!(site.state().reason, Reason::BackupFailed);
    assert!(
        site.state()
            .message
            .ends_with("only 1 of 2 VolumeSnapshots exist")
    );
}

#[test]
fn an_attempt_that_failed_midway_is_continued() {
    let mut snapshots = Snapshots::new();
    run(&mut backed_up(), Some(&mut snapshots));
    snapshots.pop_last();
    assert_eq!(run(&mut backed_up(), Some(&mut snapshots))["total"], 2);
    assert_eq!(snapshots.len(), 2);
}

#[rstest]
#[case::late(|site: &mut Site| site.now += SignedDuration::from_hours(1))]
#[case::other_guest(|site: &mut Site| site.guest.metadata.uid = Some("other".to_owned()))]
#[case::paused(|site: &mut Site| site.guest.spec.paused = true)]
#[case::earlier_file(|site: &mut Site| site.backups[0].status.as_mut().unwrap().cluster_generation = None)]
fn takes_no_snapshot_that_would_not_match_the_file(#[case] change: fn(&mut Site)) {
    let (mut site, mut snapshots) = (backed_up(), Snapshots::new());
    change(&mut site);
    run(&mut site, Some(&mut snapshots));
    assert!(snapshots.is_empty());
}

#[test]
fn keeps_the_file_without_a_snapshot_api() {
    let mut site = backed_up();
    run(&mut site, None);
    assert_eq!(site.completed(), ["00:00"]);
    assert!(
        site.state()
            .message
            .contains("does not serve VolumeSnapshots")
    );
}

#[test]
fn reports_snapshots_that_never_become_ready() {
    let (mut site, mut snapshots) = (backed_up(), Snapshots::new());
    run(&mut site, Some(&mut snapshots));
    assert_eq!(site.state().reason, Reason::BackupVerified);
    site.run(65);
    assert_eq!(site.completed(), ["00:00", "01:00"]);
    assert_eq!(site.state().reason, Reason::BackupFailed);
    assert!(site.state().message.ends_with("are ready after an hour"));
}

#[test]
fn retention_keeps_the_last_backup_with_volumes() {
    let mut site = backed_up();
    site.backups[0].status.as_mut().unwrap().volumes =
        from_value(json!({ "total": 2, "ready": 2 })).unwrap();
    site.run(185);
    assert_eq!(site.completed(), ["00:00", "02:00", "03:00"]);
    site.policy().volume_snapshots = Some(false);
    site.run(2);
    assert_eq!(site.completed(), ["02:00", "03:00"]);
}
