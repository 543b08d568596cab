//! Backups without a destination.

use guestcluster_planner::features::backup::Claim;
use guestcluster_planner::features::backup::built_in::{Wanted, claim, wanted};

use super::*;

fn site() -> Site {
    let mut site = Site::new();
    site.guest.spec.backup = None;
    site.guest.status.as_mut().unwrap().defaults = vec!["backup.enabled=true".to_owned()];
    site
}

fn with_destination(mut site: Site) -> Site {
    site.guest.spec.backup = Some(policy());
    site
}

fn storage(site: &Site) -> Option<Wanted> {
    wanted(&Input {
        cluster: Some(&site.guest.clone().into()),
        backups: &site.backups.iter().collect::<Vec<_>>(),
        pods: &[],
        volumes: site.volumes,
        image: None,
        now: site.now,
    })
}

fn await_backup(site: &mut Site) {
    site.guest.metadata.generation = site.guest.metadata.generation.map(|own| own + 1);
    let condition = json!({
        "type": "Reconciling", "status": "True", "reason": "AwaitingBackup", "message": "",
        "observedGeneration": site.guest.metadata.generation, "lastTransitionTime": Time(site.now),
    });
    site.guest.status.as_mut().unwrap().conditions = vec![from_value(condition).unwrap()];
}

#[test]
fn a_week_of_daily_backups_stays_however_often_the_guest_is_upgraded() {
    let mut site = site();
    for _ in 0..10 {
        await_backup(&mut site);
        site.run(2);
        site.guest.status.as_mut().unwrap().conditions.clear();
        site.now += SignedDuration::from_hours(24);
    }
    site.run(2);
    // Retention also spares the one that was rehearsed.
    assert!(
        matches!(site.completed().len(), 7 | 8),
        "{:?}",
        site.completed()
    );
    let location = site.backups[0].status.clone().unwrap().location.unwrap();
    assert_eq!(location.destination.pvc.unwrap().claim_name, "g.backups");
    assert_eq!(site.state().reason, Reason::BackupVerified);
}

#[rstest]
#[case::built_in(site(), true)]
#[case::own_destination(Site::new(), false)]
fn only_their_failure_holds_no_upgrade(#[case] mut site: Site, #[case] proceeds: bool) {
    site.run(2);
    await_backup(&mut site);
    assert!(!site.state().serves_upgrade);
    site.storage.error = Some("exceeded quota".to_owned());
    assert_eq!(site.state().serves_upgrade, proceeds);
    (site.storage.error, site.failing) = (None, Some(Task::Save));
    site.run(2);
    assert_eq!(site.state().serves_upgrade, proceeds);
    assert_eq!(site.state().reason, Reason::BackupFailed);
}

#[rstest]
#[case::no_snapshot_class(site(), false, 2)]
#[case::snapshot_class(site(), true, 0)]
#[case::moved_to_a_destination(with_destination(site()), true, 0)]
#[case::destination_without_defaults(Site::new(), true, 2)]
fn status_counts_the_volumes_that_are_left_out(
    #[case] mut site: Site,
    #[case] have_snapshot_class: bool,
    #[case] left_out: u32,
) {
    site.volumes = Summary {
        count: 2,
        have_snapshot_class,
    };
    site.run(2);
    let status = site.backups[0].status.clone().unwrap();
    assert_eq!(
        (status.volumes_left_out, status.volumes.is_some()),
        (left_out, left_out == 0)
    );
    assert_eq!(
        site.state()
            .message
            .contains("without the data of 2 volumes"),
        left_out > 0
    );
}

#[test]
fn the_storage_goes_with_the_guest_unless_it_has_a_manual_backup() {
    let mut site = site();
    let owners = |site: &Site| {
        let claim = claim(&site.guest.clone().into(), &storage(site).unwrap(), None);
        claim["metadata"]["ownerReferences"]
            .as_array()
            .unwrap()
            .len()
    };
    site.run(2);
    assert_eq!(owners(&site), 1);
    site.request();
    site.step();
    assert_eq!(owners(&site), 0, "before its Pod starts");
    site.run(2);
    site.guest.metadata.deletion_timestamp = Some(Time(site.now));
    let released = Wanted {
        must_exist: false,
        is_released: true,
    };
    assert_eq!(storage(&site), Some(released));
    assert_eq!(storage(&Site::new()), None);
}

#[test]
fn a_lost_pvc_takes_its_backups_along_and_gets_a_new_one() {
    let mut site = site();
    site.storage.built_in = Claim::Since(site.now);
    site.run(30);
    assert_eq!(site.completed(), ["00:00"]);
    site.storage.built_in = Claim::Unknown;
    site.run(1);
    assert_eq!(site.completed(), ["00:00"]);
    site.storage.built_in = Claim::Since(site.now);
    site.run(1);
    assert_eq!(site.completed(), ["00:31"]);
}

#[rstest]
#[case(json!({ "backup": { "enabled": false } }))]
#[case(json!({ "profile": "Lab" }))]
fn a_guest_can_have_none(#[case] edit: Value) {
    let mut site = site();
    let mut spec = json!(site.guest.spec);
    json_patch::merge(&mut spec, &edit);
    site.guest.spec = from_value(spec).unwrap();
    site.run(5);
    assert_eq!((site.backups.len(), storage(&site)), (0, None));
}
