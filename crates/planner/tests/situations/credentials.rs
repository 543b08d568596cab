//! Revocation and rotation.

#![cfg(test)]

use guestcluster_api::restore::RestorePhase;
use guestcluster_api::spec::{Rotation, RotationStep};
use guestcluster_planner::model::action::Action;
use guestcluster_simulator::build::cluster;
use guestcluster_simulator::world::{Step, World};
use k8s_openapi::jiff::SignedDuration;
use rstest::rstest;

use super::spec::{assert_has, condition};
use super::{MAX_TICKS, prod, settled, until};

fn bound_group(world: &World) -> String {
    world
        .observe()
        .guest
        .known()
        .unwrap()
        .admin_group
        .clone()
        .unwrap()
}

fn state(world: &World) -> String {
    condition(&world.status(), "CredentialsUpToDate")
}

fn settle(world: &mut World) {
    assert!(world.run_until_settled(MAX_TICKS), "{}", world.log());
}

/// Takes a step, and returns the machines afterwards.
fn rotate(world: &mut World, step: Option<RotationStep>) -> String {
    world.step(Step::Rotate(step));
    until(world, |world| !state(world).contains("Rotating"));
    settle(world);
    assert_eq!(world.violations(), [""; 0]);
    world.running().join(" ").replace("prod-", "")
}

#[test]
fn no_edit_or_restore_brings_back_a_revoked_group() {
    let mut world = settled(prod().build());
    let (machines, mut groups) = (world.running(), vec![bound_group(&world)]);
    world.take_backup();
    let mut rebuilt = world.rebuilt_from_backup().unwrap();
    for generation in [1, 0] {
        world.edit(|cluster| cluster.spec.credentials.kubeconfig_generation = generation);
        assert_has(
            &condition(&world.dry_run().1, "Reconciling"),
            "True Revoking",
        );
        settle(&mut world);
        assert!(!groups.contains(&bound_group(&world)));
        groups.push(bound_group(&world));
    }
    assert_eq!(world.running(), machines);

    world.orphan_and_take_back();
    settle(&mut world);
    world.request_restore(None);
    until(&mut world, |world| {
        world.restore_phase() == Some(RestorePhase::Completed)
    });
    assert_eq!(bound_group(&world), groups[2]);
    assert_eq!(
        world.status().credentials.unwrap().admin_group.unwrap(),
        groups[2]
    );

    rebuilt.request_restore(None);
    rebuilt.edit(|guest| guest.spec.restore.as_mut().unwrap().last_ordinal = 3);
    settle(&mut rebuilt);
    assert!(!groups.contains(&bound_group(&rebuilt)));
}

#[test]
fn keeps_an_older_kubeconfig_until_the_new_group_is_bound() {
    let world = settled(prod().build());
    let mut observed = world.observe();
    observed
        .secrets
        .get_mut("prod-kubeconfig")
        .unwrap()
        .admin_group = None;
    let kinds = |observed| {
        let (plan, status) = world.dry_run_with(observed);
        assert_has(&condition(&status, "Ready"), "True");
        plan.actions.iter().map(Action::kind).collect::<Vec<_>>()
    };
    assert_eq!(kinds(&observed), ["MintKubeconfig"]);
    let (mut unbound, mut guest) = (observed.clone(), observed.guest.known().unwrap().clone());
    guest.admin_group = None;
    unbound.guest = guestcluster_planner::model::observed::Probe::Known(guest);
    assert_eq!(kinds(&unbound), ["BindAdmins"]);
}

#[test]
fn rotates_in_five_rollouts() {
    let mut world = settled(prod().build());
    assert_eq!(
        rotate(&mut world, Some(RotationStep::Trust)),
        "cp-4 cp-5 cp-6 general-1"
    );
    assert_has(
        &state(&world),
        "AwaitingRotationStep: Now generation 1 signs, and 2",
    );
    assert_eq!(
        rotate(&mut world, Some(RotationStep::Sign)),
        "cp-7 cp-8 cp-9 general-2"
    );
    assert_eq!(world.observe().secrets["prod-kubeconfig"].keys.signing, 2);
    let last = rotate(&mut world, Some(RotationStep::Drop));
    assert_eq!(last, "cp-10 cp-11 cp-12 general-3");
    assert_has(
        &state(&world),
        "True Settled: The CAs and keys are of generation 2",
    );
    assert_eq!(rotate(&mut world, None), last);
}

#[rstest]
#[case::trust(RotationStep::Trust, "cp-3 general-1")]
#[case::sign(RotationStep::Sign, "cp-5 general-4")]
fn returns_to_the_old_keys(#[case] step: RotationStep, #[case] machines: &str) {
    let mut world = settled(cluster("prod").workers("general", 1).build());
    rotate(&mut world, Some(step));
    assert_eq!(rotate(&mut world, None), machines);
    assert_has(
        &state(&world),
        "True Settled: The CAs and keys are of generation 1",
    );
}

#[test]
fn drops_nothing_that_a_stopped_machine_needs() {
    let mut world = settled(cluster("prod").workers("general", 1).build());
    world.set_strategy("prod-general-1", "Halted");
    world.step(Step::Rotate(Some(RotationStep::Drop)));
    assert!(!world.run_until(300, |world, _| state(world).starts_with("True")));
    assert_has(&state(&world), "prod-general-1, which is stopped");
    assert_eq!(world.status().credentials.unwrap().also_trusted, Some(1));
}

#[test]
fn finishes_a_torn_step_before_it_creates_a_machine() {
    let mut world = settled(cluster("prod").build());
    world.step(Step::Rotate(Some(RotationStep::Trust)));
    world.run_until(1, |_, _| true);
    let mut observed = world.observe();
    observed.secrets.get_mut("prod-sa").unwrap().keys =
        guestcluster_planner::model::keys::Keys::default();
    let actions = world.dry_run_with(&observed).0.actions;
    let kinds: Vec<_> = actions.iter().map(Action::kind).collect();
    assert!(kinds.contains(&"RotateKeys"), "{kinds:?}");
    assert!(!kinds.contains(&"Create"), "{kinds:?}");
}

#[test]
fn cleans_up_again_after_restoring_an_older_backup() {
    let mut world = settled(cluster("prod").workers("general", 1).build());
    world.take_backup();
    rotate(&mut world, Some(RotationStep::Drop));
    world.request_restore(None);
    until(&mut world, |world| {
        world.restore_phase() == Some(RestorePhase::Completed)
    });
    settle(&mut world);
    let (observed, keys) = (world.observe(), world.observe().secrets["prod-ca"].keys);
    let guest = observed.guest.known().unwrap();
    assert_eq!(
        (guest.published_keys, guest.retired_keys, keys.signing),
        (keys, keys, 2)
    );
}

#[test]
fn new_guest_repeats_no_past_rotation() {
    let rotation = Some(Rotation::new(4, RotationStep::Drop));
    let world = settled(
        cluster("prod")
            .with(|spec| spec.credentials.rotation = rotation)
            .build(),
    );
    assert_eq!(world.running(), ["prod-cp-1"]);
    assert_has(&state(&world), "generation 4");
}

#[test]
fn warns_while_a_ca_can_still_be_rotated() {
    let world = settled(cluster("prod").build());
    let mut observed = world.observe();
    observed.ca_expiry = Some(world.now() + SignedDuration::from_hours(10_000));
    let status = world.dry_run_with(&observed).1;
    assert_has(&condition(&status, "CertificatesReady"), "True CAExpiring");
}
