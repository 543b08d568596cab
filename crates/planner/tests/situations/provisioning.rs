//! Cluster creation and scaling.

use super::{assert_plan, prod, settled, until, until_planned, world};
use guestcluster_api::spec::{Profile, Topology};
use guestcluster_planner::model::action::Action;
use guestcluster_simulator::build::cluster;
use guestcluster_simulator::world::Fault;

#[test]
fn adds_finalizer_first() {
    assert_plan!("fresh_object", world(prod().build()));
}

#[test]
fn creates_prerequisites_before_machines() {
    let mut world = world(prod().with_finalizer().build());
    assert_plan!("prerequisites", world);
    until_planned(&mut world, |action| {
        matches!(action, Action::RecordOrdinals(_))
    });
    assert_plan!("names_are_recorded", world);
}

#[test]
fn waits_for_load_balancer_address() {
    let mut world = world(prod().build());
    world.set(Fault::NoLoadBalancer, true);
    for _ in 0..5 {
        world.advance(1);
        world.reconcile(guestcluster_simulator::world::ReconcileFault::None);
    }
    assert_plan!("endpoint_pending", world);
}

#[test]
fn reports_failed_image_import() {
    let mut world = world(prod().build());
    world.set(Fault::ImageBroken, true);
    for _ in 0..10 {
        world.advance(1);
        world.reconcile(guestcluster_simulator::world::ReconcileFault::None);
    }
    assert_plan!("image_import_fails", world);
}

#[test]
fn only_one_machine_runs_init() {
    let mut world = world(prod().build());
    until_planned(&mut world, |action| {
        matches!(action, Action::WriteUserData(_))
    });
    assert_plan!("init_machine_created", world);
    until(&mut world, |world| world.running() == ["prod-cp-1"]);
    until_planned(&mut world, |action| {
        matches!(action, Action::ApplyCni { .. })
    });
    assert_plan!("init_in_progress", world);
}

#[test]
fn joins_start_after_init() {
    let mut world = world(prod().build());
    let joins = |action: &Action| matches!(action, Action::IssueToken { .. });
    until_planned(&mut world, joins);
    assert_plan!("init_complete", world);
}

#[test]
fn ready_guest_needs_no_action() {
    assert_plan!("ready", settled(prod().build()));
}

#[test]
fn masquerade_gives_every_machine_a_service() {
    let mut world = world(prod().migratable().with_finalizer().build());
    until_planned(
        &mut world,
        |action| matches!(action, Action::Create(object) if object.name == "prod-general-1"),
    );
    assert_plan!("migratable_growing", world);
    assert!(world.run_until_settled(super::MAX_TICKS), "{}", world.log());
    assert_plan!("migratable", world);
}

#[test]
fn converged_machines_count_as_workers() {
    let converged = cluster("prod")
        .control_plane(3)
        .with(|spec| spec.topology = Topology::Converged);
    let mut world = world(converged.build());
    until(&mut world, |world| world.status().control_plane.ready == 2);
    assert_plan!("converged_growing", world);
    assert!(world.run_until_settled(super::MAX_TICKS), "{}", world.log());
    assert_plan!("converged", world);
}

#[test]
fn lab_runs_on_one_host() {
    let lab = cluster("lab")
        .workers("general", 2)
        .with(|spec| spec.profile = Profile::Lab);
    let mut world = world(lab.build());
    world.infra_mut().hosts.truncate(1);
    assert!(world.run_until_settled(super::MAX_TICKS), "{}", world.log());
    assert_plan!("lab", world);
}

#[test]
fn single_machine_cluster_runs_workloads() {
    let one = cluster("lab").with(|spec| {
        spec.profile = Profile::Lab;
        spec.topology = Topology::Converged;
    });
    let mut world = world(one.build());
    world.infra_mut().hosts.truncate(1);
    assert!(world.run_until_settled(super::MAX_TICKS), "{}", world.log());
    assert_plan!("lab_of_one_machine", world);
}

#[test]
fn lab_waits_for_a_host() {
    let lab = cluster("lab").with(|spec| spec.profile = Profile::Lab);
    let mut world = world(lab.build());
    let hosts = &mut world.infra_mut().hosts;
    hosts.truncate(1);
    hosts[0].unschedulable = true;
    until(&mut world, |world| {
        let (plan, _) = world.dry_run();
        plan.blockers
            .iter()
            .any(|blocker| blocker.reason == guestcluster_api::conditions::Reason::TooFewHosts)
    });
    assert_plan!("lab_without_a_host", world);
}

#[test]
fn skips_disabled_cni() {
    let world = settled(cluster("prod").without_cni().build());
    assert_plan!("ready_without_cni", world);
    assert!(!world.log().contains("ApplyCni"));
}

#[test]
fn scales_workers_up() {
    let mut world = settled(prod().build());
    world.edit(|cluster| cluster.spec.workers[0].replicas = 3);
    assert_plan!("more_workers", world);
}

#[test]
fn scales_workers_down() {
    let mut world = settled(prod().build());
    world.edit(|cluster| cluster.spec.workers[0].replicas = 0);
    assert_plan!("surplus", world);
    world.edit(|cluster| cluster.spec.workers.clear());
    assert_plan!("pool_removed", world);
}

#[test]
fn pause_stops_writes() {
    let mut world = settled(prod().build());
    world.edit(|cluster| {
        cluster.spec.paused = true;
        cluster.spec.workers[0].replicas = 2;
    });
    assert_plan!("paused", world);
}

#[test]
fn other_disks_wait_until_the_first_machine_has_a_vmi() {
    let mut world = world(prod().build());
    until_planned(&mut world, |action| action.subject() == "Service prod-cp-2");
    let mut observed = world.observe();
    assert!(observed.vmis.remove("prod-cp-1").is_some());
    let actions = world.dry_run_with(&observed).0.actions;
    assert!(
        !actions
            .iter()
            .any(|action| matches!(action, Action::Create(_))),
        "{actions:?}"
    );
}
