//! What the alerts and status say about a guest that is not current.

#![cfg(test)]

use guestcluster_api::spec::Image;
use guestcluster_planner::fleet::upkeep::{Concern, concerns, draining, rollout_progress};
use guestcluster_planner::manifests;
use guestcluster_planner::model::desired::{Desired, Settings};
use guestcluster_simulator::build::cluster;
use guestcluster_simulator::world::{Step, World};
use k8s_openapi::jiff::SignedDuration;
use serde_json::{Value, from_value, json};

use super::classes::class;
use super::{settled, until};

fn guest() -> World {
    settled(
        cluster("prod")
            .control_plane(1)
            .with(|spec| spec.image = Image::default())
            .build(),
    )
}

fn found(world: &World, days: i64, patch: &Value) -> Vec<Concern> {
    let now = world.now() + SignedDuration::from_hours(24 * days);
    concerns(
        &world.cluster().unwrap().clone().into(),
        Some(&class(patch)),
        now,
    )
}

#[test]
fn concerns_arise_with_time() {
    use Concern::{AddonsNotReady, ImageOld, Paused, RenewalDue, VersionUnsupported};
    let mut world = guest();
    let tomorrow = (world.now() + SignedDuration::from_hours(24)).to_string();
    let ends =
        |version| json!({ "endOfSupport": [{ "version": version, "date": &tomorrow[..10] }] });
    let weekly = json!({ "imageRefresh": { "maxAgeDays": 7 } });
    for (days, patch, expected) in [
        (89, json!({}), vec![]),
        (90, json!({}), vec![ImageOld]),
        (245, json!({}), vec![RenewalDue, ImageOld]),
        (13, weekly.clone(), vec![]),
        (14, weekly, vec![ImageOld]),
        (0, ends("v1.36"), vec![]),
        (1, ends("v1.36"), vec![VersionUnsupported]),
        (1, ends("v1.36.3"), vec![VersionUnsupported]),
        (1, ends("v1.3"), vec![]),
    ] {
        assert_eq!(found(&world, days, &patch), expected, "{days} {patch}");
    }
    let mut failed = world.cluster().unwrap().clone();
    let mut conditions = failed.status.as_mut().unwrap().conditions.iter_mut();
    conditions
        .find(|c| c.type_ == "AddonsReady")
        .unwrap()
        .status = "False".into();
    assert_eq!(
        concerns(&failed.clone().into(), None, world.now()),
        [AddonsNotReady]
    );
    world.step(Step::Hibernate(true));
    until(&mut world, |world| {
        world.is_true(guestcluster_api::conditions::ConditionType::Hibernated)
    });
    world.step(Step::Pause(true));
    assert_eq!(found(&world, 245, &json!({})), [Paused]);
}

#[test]
fn failing_replacements_are_no_progress() {
    let mut world = guest();
    let progress = |world: &World| rollout_progress(&world.cluster().unwrap().clone().into());
    assert_eq!(
        (
            progress(&world),
            draining(&world.cluster().unwrap().clone().into()).count()
        ),
        (None, 0)
    );
    world.step(Step::BreakBootstrap(true));
    until(&mut world, |world| {
        assert_eq!(progress(world), Some(1));
        world.status().control_plane.last_ordinal == 3
    });
    world.step(Step::BreakBootstrap(false));
    world.step(Step::Upgrade(4));
    until(&mut world, |world| {
        draining(&world.cluster().unwrap().clone().into()).eq(["prod-cp-1"])
    });
    // A machine is chosen for removal once its replacement exists. Only the join is progress.
    let nodes = |world: &World| world.observe().guest.known().unwrap().nodes.len();
    assert_eq!((nodes(&world), progress(&world)), (1, Some(1)));
    until(&mut world, |world| nodes(world) == 2);
    world.run_until(1, |_, _| false);
    assert!(progress(&world) > Some(1), "{}", world.log());
    until(&mut world, |world| progress(world).is_none());
}

#[test]
fn frozen_guest_is_neither_stuck_nor_overdue() {
    let mut world = guest();
    world.edit(|guest| {
        guest.spec.maintenance.frozen_until = from_value(json!("2999-01-01T00:00:00Z")).unwrap();
    });
    world.skip(SignedDuration::from_hours(24 * 245));
    world.run_until(5, |_, _| false);
    assert!(!world.is_up_to_date());
    assert_eq!(
        rollout_progress(&world.cluster().unwrap().clone().into()),
        None
    );
    assert_eq!(found(&world, 0, &json!({})), [Concern::ImageOld]);
}

#[test]
fn reports_an_old_copy_of_a_secret() {
    let files = json!([{ "path": "/etc/a", "secretKeyRef": { "name": "a", "key": "k" } }]);
    let guest = cluster("prod")
        .control_plane(1)
        .with(|spec| spec.node.files = from_value(files).unwrap())
        .build();
    let desired = Desired::parse(&guest, &Settings::default()).unwrap();
    let digest = |content: &str| {
        manifests::files_digest(
            &desired.pools[0],
            &[manifests::node_file(
                &guest.spec.node.files[0],
                content.into(),
            )],
        )
    };
    let world = settled(guest.clone());
    for (copy, is_old) in [(digest("old"), true), (digest("new"), false), (None, false)] {
        let mut observed = world.observe();
        observed
            .files_digests
            .insert("cp".into(), digest("new").unwrap());
        let secret = guestcluster_api::names::user_data_secret("prod-cp-1");
        observed.secrets.get_mut(&secret).unwrap().files_digest = copy;
        let (plan, status) = world.dry_run_with(&observed);
        let says = status
            .conditions
            .iter()
            .any(|c| c.type_ == "InSync" && c.message.starts_with("prod-cp-1 holds an old copy"));
        assert_eq!((says, plan.actions), (is_old, vec![]));
    }
}

#[test]
fn blocked_eviction_counts_only_during_a_drain() {
    let mut world = guest();
    let (mut observed, mut unmanaged) = (world.observe(), world.cluster().unwrap().clone());
    observed.vms.get_mut("prod-cp-1").unwrap().unmanaged = true;
    unmanaged.status = Some(world.dry_run_with(&observed).1);
    assert_eq!(draining(&unmanaged.clone().into()).count(), 0);
    for host in &mut world.infra_mut().hosts {
        host.unschedulable = true;
    }
    let host = observed.vmis["prod-cp-1"].host.as_ref().unwrap();
    world.start_maintenance(
        host,
        guestcluster_api::host_maintenance::CapacityPolicy::Warn,
    );
    until(&mut world, |world| {
        world.status().control_plane.machines[0]
            .eviction
            .iter()
            .any(|own| own.blocked)
    });
    assert!(draining(&world.cluster().unwrap().clone().into()).eq(["prod-cp-1"]));
}
