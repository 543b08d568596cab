//! Machines that fail, stop or move, and unreachable guests.

use super::{assert_plan, prod, settled, until, until_planned, world};
use guestcluster_api::spec::{Disk, EndpointType};
use guestcluster_planner::model::action::{Action, Kind, Object};
use guestcluster_planner::model::observed::{Observed, Probe};
use guestcluster_simulator::build::cluster;
use guestcluster_simulator::world::{Fault, ReconcileFault, Step, World};

/// Power-cycles a joining control-plane machine, before or after its promotion to voter.
fn interrupted_join(voter: bool) -> World {
    let mut world = world(prod().build());
    let reached = |world: &World| {
        if voter {
            world.is_voter("prod-cp-2") && !world.has_node("prod-cp-2")
        } else {
            world.learner() == Some("prod-cp-2")
        }
    };
    until(&mut world, reached);
    world.power_cycle("prod-cp-2");
    world
}

#[test]
fn cleans_up_failed_learner() {
    let mut world = interrupted_join(false);
    until_planned(&mut world, |action| {
        matches!(action, Action::RemoveEtcdMember { .. })
    });
    assert_plan!("join_failed_as_learner", world);
    let is_vm = |action: &Action| matches!(action, Action::Delete { object, .. } if object.kind == guestcluster_planner::model::action::Kind::VirtualMachine);
    until_planned(&mut world, is_vm);
    assert_plan!("join_failed_and_learner_removed", world);
    let deletion = world.dry_run().0.actions.into_iter().find(is_vm).unwrap();
    let event = deletion.describe();
    assert!(event.ends_with("the first boot was interrupted"), "{event}");
    let is_disk = |action: &Action| matches!(action, Action::Delete { object, .. } if object.kind == guestcluster_planner::model::action::Kind::DataVolume);
    until_planned(&mut world, is_disk);
    assert_plan!("failed_machine_cleanup", world);
}

#[test]
fn failed_voter_recovers() {
    let mut world = interrupted_join(true);
    let failed = |world: &World| {
        let (plan, _) = world.dry_run();
        plan.blockers
            .iter()
            .any(|blocker| blocker.message.contains("already an etcd voter"))
    };
    until(&mut world, failed);
    assert_plan!("join_failed_as_voter", world);
    assert!(world.run_until_settled(super::MAX_TICKS), "{}", world.log());
    assert_eq!(
        world.running(),
        ["prod-cp-1", "prod-cp-2", "prod-cp-3", "prod-general-1"]
    );
}

#[test]
fn retries_interrupted_init() {
    let mut world = world(prod().build());
    until(&mut world, |world| world.has_node("prod-cp-1"));
    world.power_cycle("prod-cp-1");
    until_planned(&mut world, Action::disruptive);
    assert_plan!("init_failed", world);
    until_planned(&mut world, |action| {
        matches!(action, Action::WriteUserData(_))
    });
    assert_plan!("init_retried", world);
}

#[test]
fn updates_slice_after_restart() {
    let mut world = settled(prod().migratable().build());
    world.power_cycle("prod-cp-2");
    until_planned(&mut world, |action| matches!(action, Action::Apply(_)));
    assert_plan!("machine_is_off", world);
    world.reconcile(ReconcileFault::None);
    until_planned(&mut world, |action| matches!(action, Action::Apply(_)));
    assert_plan!("machine_has_another_address", world);
}

#[test]
fn updates_slice_after_live_migration() {
    let mut world = settled(prod().migratable().build());
    for machine in ["prod-cp-2", "prod-general-1"] {
        world.migrate(machine);
        let (plan, _) = world.dry_run();
        let slices = plan.actions.iter().filter_map(|action| match action {
            Action::Apply(slice) => Some(slice),
            _ => None,
        });
        let [slice] = slices.collect::<Vec<_>>()[..] else {
            panic!("{:?}", plan.actions);
        };
        assert_eq!(slice.name, machine);
        assert!(!plan.actions.iter().any(Action::disruptive));
        let endpoints = slice.body["endpoints"].as_array().unwrap();
        let address = world.observe().vmis[machine].address.clone();
        assert_eq!(endpoints.len(), 1, "expected only the target Pod");
        assert_eq!(endpoints[0]["addresses"][0].as_str(), address.as_deref());
        world.reconcile(ReconcileFault::None);
        assert!(world.run_until_settled(super::MAX_TICKS), "{}", world.log());
    }
}

#[test]
fn reports_control_plane_down() {
    let mut world = settled(prod().build());
    for machine in ["prod-cp-1", "prod-cp-2", "prod-cp-3"] {
        world.power_cycle(machine);
    }
    world.reconcile(ReconcileFault::None);
    assert_plan!("all_control_planes_off", world);
}

#[test]
fn reports_unreachable_guest() {
    let mut world = settled(prod().build());
    world.step(Step::DisconnectGuest);
    assert_plan!("guest_unreachable", world);
}

#[test]
fn reports_host_failure() {
    let mut world = settled(prod().build());
    world.step(Step::KillHost(0));
    world.advance(5);
    world.reconcile(ReconcileFault::None);
    until(&mut world, |world| world.status().workers[0].ready == 0);
    assert_plan!("host_down", world);
}

#[test]
fn reports_stopped_machine() {
    let mut world = settled(prod().build());
    world.set_strategy("prod-cp-3", "Halted");
    world.advance(10);
    world.reconcile(ReconcileFault::None);
    assert_plan!("stopped_by_user", world);
}

#[test]
fn handles_deleted_vm() {
    let mut world = settled(prod().build());
    world.delete_vm("prod-cp-3");
    until_planned(&mut world, |action| matches!(action, Action::Create(_)));
    assert_plan!("vm_deleted_by_user", world);
}

#[test]
fn does_not_recreate_lost_disk() {
    let mut world = settled(prod().build());
    world.destroy_disk("prod-cp-3");
    world.delete_vm("prod-cp-3");
    world.advance(20);
    world.reconcile(ReconcileFault::None);
    assert_plan!("disk_lost", world);
}

/// Returns the first object of this kind that the actions create.
fn created(actions: &[Action], kind: Kind) -> Option<&Object> {
    actions.iter().find_map(|action| match action {
        Action::Create(object) if object.kind == kind => Some(object),
        _ => None,
    })
}

/// The machine's certificates and etcd peers depend on that address.
#[test]
fn recreates_address_service_only_with_same_ip() {
    let mut world = settled(prod().protected().build());
    let mut observed = world.observe();
    let previous = observed.services.remove("prod-cp-2").unwrap();
    let (plan, _) = world.dry_run_with(&observed);
    let service = created(&plan.actions, Kind::Service).unwrap();
    assert_eq!(service.name, "prod-cp-2");
    let address = service.body["spec"]["clusterIP"].as_str();
    assert_eq!(address, previous.cluster_ip.as_deref());
    world.delete_cluster();
    let (plan, _) = world.dry_run_with(&observed);
    assert!(
        created(&plan.actions, Kind::Service).is_some(),
        "a protected guest keeps serving"
    );
    // A machine from an earlier release may have no record yet.
    observed
        .secrets
        .get_mut("prod-cp-2-user-data")
        .unwrap()
        .address = None;
    observed.etcd = Probe::Unreachable("no answer".to_owned());
    let (plan, _) = world.dry_run_with(&observed);
    assert_eq!(created(&plan.actions, Kind::Service), None);
    let mut messages = plan.blockers.iter().map(|blocker| &blocker.message);
    assert!(messages.any(|message| message.starts_with("Service prod-cp-2 was deleted")));
}

/// Certificates, kubelets and kubeconfigs depend on that address.
#[test]
fn recreates_cluster_ip_endpoint_with_same_ip() {
    let world = settled(prod().endpoint(EndpointType::ClusterIp).build());
    let mut observed = world.observe();
    let previous = observed.services.remove("prod-api").unwrap();
    let (plan, _) = world.dry_run_with(&observed);
    let service = created(&plan.actions, Kind::Service).unwrap();
    assert_eq!(service.name, "prod-api");
    let address = service.body["spec"]["clusterIP"].as_str();
    assert_eq!(address, previous.cluster_ip.as_deref());
}

/// After quorum loss, machines recover one by one, and the last would otherwise be remediated.
#[test]
fn unreachable_guest_starts_no_unhealthy_timer() {
    let world = settled(prod().build());
    let mut observed = world.observe();
    observed.vms.values_mut().for_each(|vm| vm.ready = false);
    let unhealthy = |observed: &Observed| {
        let (_, status) = world.dry_run_with(observed);
        let machines = status.control_plane.machines.iter();
        machines.filter(|m| m.unhealthy_since.is_some()).count()
    };
    assert_eq!(unhealthy(&observed), 3);
    observed.guest = Probe::Unreachable("no answer".to_owned());
    observed.etcd = Probe::Unreachable("no answer".to_owned());
    assert_eq!(unhealthy(&observed), 0);
}

/// Otherwise its etcd peers would keep dialling the old Pod IP.
#[test]
fn updates_slice_despite_invalid_spec() {
    let mut world = settled(prod().migratable().build());
    world.edit(|cluster| {
        let labels = &mut cluster.spec.workers[0].labels;
        labels.insert("no label".to_owned(), String::new());
    });
    let mut observed = world.observe();
    let vmi = observed.vmis.get_mut("prod-cp-2").unwrap();
    vmi.address = Some("10.0.9.9".to_owned());
    let (plan, _) = world.dry_run_with(&observed);
    let [Action::Apply(slice)] = &plan.actions[..] else {
        panic!("{:?}", plan.actions);
    };
    assert_eq!(slice.body["endpoints"][0]["addresses"][0], "10.0.9.9");
}

/// The machine's kubelet waits for that disk.
#[test]
fn recreated_vm_keeps_etcd_disk() {
    let apart = cluster("prod").with(|spec| {
        let machine = &mut spec.control_plane.machine;
        machine.etcd_disk = Some(Disk {
            size: "10Gi".to_owned(),
            storage_class_name: None,
            ..Disk::default()
        });
    });
    let mut world = settled(apart.build());
    world.edit(|cluster| cluster.spec.control_plane.machine.etcd_disk = None);
    let mut observed = world.observe();
    observed.vms.clear();
    observed.vmis.clear();
    let (plan, _) = world.dry_run_with(&observed);
    let vm = created(&plan.actions, Kind::VirtualMachine).unwrap();
    let volumes = vm.body["spec"]["template"]["spec"]["volumes"].to_string();
    assert!(volumes.contains("prod-cp-1-etcd"), "{volumes}");
}

#[test]
fn extends_token_during_slow_join() {
    let mut world = settled(prod().build());
    world.set(Fault::ClonesHang, true);
    world.edit(|cluster| cluster.spec.workers[0].replicas = 2);
    until_planned(&mut world, |action| {
        matches!(action, Action::ExtendToken { .. })
    });
    assert_plan!("token_is_extended", world);
}

#[test]
fn reports_node_pressure() {
    let world = settled(prod().build());
    let mut observed = world.observe();
    if let Probe::Known(guest) = &mut observed.guest {
        for (machine, pressure) in [("prod-cp-2", "memory"), ("prod-general-1", "disk")] {
            let taint = format!("node.kubernetes.io/{pressure}-pressure");
            guest
                .nodes
                .get_mut(machine)
                .expect("a Node")
                .taints
                .insert(taint);
        }
    }
    let (_, status) = world.dry_run_with(&observed);
    let message = |condition: &str| {
        let mut all = status.conditions.iter();
        all.find(|c| c.type_ == condition)
            .map(|c| c.message.as_str())
    };
    assert_eq!(
        message("ControlPlaneAvailable"),
        Some(
            "3 of 3 control-plane machines are ready; not accepting new Pods: prod-cp-2 has memory pressure"
        )
    );
    assert_eq!(
        message("WorkersAvailable"),
        Some("1 of 1 workers are ready; not accepting new Pods: prod-general-1 has disk pressure")
    );
}

/// The host is Ready again, and its VMI still says Running.
#[rstest::rstest]
fn machine_gets_time_to_boot_when_its_host_returns(
    #[values("prod-general-1", "prod-cp-1")] machine: &str,
) {
    let mut world = settled(prod().build());
    let host = world.observe().vmis[machine].host.clone().unwrap();
    let index = world.infra_mut().hosts.iter().position(|h| h.name == host);
    world.break_node(machine);
    world.run_until(60, |_, _| false);
    world.skip(k8s_openapi::jiff::SignedDuration::from_mins(8));
    let mut observed = world.observe();
    let mut is_removed_after = |seconds: i64| {
        let host = &mut observed.infra.hosts[index.unwrap()];
        host.ready_since = Some(world.now().as_second() - seconds);
        let removals = world.dry_run_with(&observed).0.removals;
        removals.unwrap().contains_key(machine)
    };
    assert!(!is_removed_after(0) && !is_removed_after(299));
    assert!(is_removed_after(300));
}
