//! Conditions are not True on old or partial evidence.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use guestcluster_planner::model::observed::{Observed, Probe};
use guestcluster_simulator::world::World;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use rstest::rstest;
use serde_json::json;

use super::{prod, settled};

fn verdict(world: &World, observed: &Observed, type_: &str) -> String {
    let mut conditions = world.dry_run_with(observed).1.conditions.into_iter();
    let found = conditions.find(|c| c.type_ == type_).unwrap();
    format!("{}/{}", found.status, found.reason)
}

#[rstest]
fn unreachable_guest_proves_nothing(#[values("WorkersAvailable", "VolumesReady")] type_: &str) {
    let volumes = serde_json::from_value(json!({ "enabled": true })).unwrap();
    let world = settled(prod().with(|spec| spec.volumes = volumes).build());
    let mut observed = world.observe();
    observed.csi.available = true;
    assert_eq!(verdict(&world, &observed, type_), "True/Available");
    observed.guest = Probe::Unreachable("timeout".to_owned());
    assert_eq!(
        verdict(&world, &observed, type_),
        "Unknown/GuestUnreachable"
    );
}

#[rstest]
#[case::renamed(true)]
#[case::scaled_down(false)]
fn spare_workers_do_not_count_for_another_pool(#[case] is_renamed: bool) {
    let mut world = settled(prod().build());
    world.edit(|cluster| {
        let mut new = cluster.spec.workers[0].clone();
        "new".clone_into(&mut new.name);
        cluster.spec.workers[0].replicas = 0;
        cluster.spec.workers.retain(|_| !is_renamed);
        cluster.spec.workers.push(new);
    });
    let found = verdict(&world, &world.observe(), "WorkersAvailable");
    assert_eq!(found, "False/Degraded");
}

#[test]
fn pause_hides_no_invalid_ca() {
    let mut world = settled(prod().build());
    world.edit(|cluster| cluster.spec.paused = true);
    world.damage("prod-ca", "no key");
    let found = verdict(&world, &world.observe(), "CertificatesReady");
    assert_eq!(found, "False/CertificateDamaged");
}

#[test]
fn pause_hides_no_pending_rollout() {
    let mut world = settled(prod().build());
    world.advance(5);
    let now = world.now();
    world.edit(|cluster| cluster.spec.paused = true);
    assert_eq!(
        verdict(&world, &world.observe(), "UpToDate"),
        "True/Settled"
    );
    world.edit(|cluster| cluster.spec.rollout_after = Some(Time(now)));
    assert_eq!(
        verdict(&world, &world.observe(), "UpToDate"),
        "False/Outdated"
    );
}

#[test]
fn pause_does_not_count_towards_remediation() {
    let mut world = settled(prod().build());
    world.edit(|cluster| cluster.spec.paused = true);
    world.node_mut("prod-general-1").unwrap().ready = false;
    let machine = &world.dry_run().1.workers[0].machines[0];
    assert_eq!(
        (&*machine.phase, &machine.unhealthy_since),
        ("Unhealthy", &None)
    );
}

#[rstest]
#[case::node_file(|o: &mut Observed| o.user_data_errors = [("general".into(), "no Secret a".into())].into())]
#[case::network(|o: &mut Observed| o.networks.attachments = [("n/lan".into(), Probe::Known(None))].into())]
fn reports_missing_object_before_a_machine_needs_it(#[case] change: fn(&mut Observed)) {
    let world = settled(prod().build());
    let mut observed = world.observe();
    assert_eq!(verdict(&world, &observed, "InSync"), "True/Settled");
    change(&mut observed);
    assert_eq!(verdict(&world, &observed, "InSync"), "False/Drifted");
}
