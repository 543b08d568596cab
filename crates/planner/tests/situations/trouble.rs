//! Machines that fail, stop or move, and a guest that is silent.

use super::{assert_picture, calm, prod, until, until_planned, world};
use guestcluster_api::spec::{Disk, EndpointType};
use guestcluster_planner::Action;
use guestcluster_planner::action::{Kind, Object};
use guestcluster_planner::observed::{Observed, Probe};
use guestcluster_testkit::{Fault, Mishap, Step, World, cluster};

/// A control-plane machine loses its power in the middle of its join: before its etcd member votes,
/// or after.
fn cut_short(voter: bool) -> World {
    let mut world = world(prod().build());
    let reached = |world: &World| {
        if voter {
            world.votes("prod-cp-2") && !world.has_node("prod-cp-2")
        } else {
            world.learner() == Some("prod-cp-2")
        }
    };
    until(&mut world, reached);
    world.power_cycle("prod-cp-2");
    world
}

#[test]
fn a_join_dies_as_a_learner() {
    let mut world = cut_short(false);
    until_planned(&mut world, |action| {
        matches!(action, Action::RemoveEtcdMember { .. })
    });
    assert_picture!("join_failed_as_learner", world);
    let is_vm = |action: &Action| matches!(action, Action::Delete { object, .. } if object.kind == guestcluster_planner::action::Kind::VirtualMachine);
    until_planned(&mut world, is_vm);
    assert_picture!("join_failed_and_learner_removed", world);
    let is_disk = |action: &Action| matches!(action, Action::Delete { object, .. } if object.kind == guestcluster_planner::action::Kind::DataVolume);
    until_planned(&mut world, is_disk);
    assert_picture!("failed_machine_is_swept", world);
}

#[test]
fn a_join_dies_as_a_voter_and_comes_back_by_itself() {
    let mut world = cut_short(true);
    let failed = |world: &World| {
        let (plan, _) = world.consider();
        plan.holds
            .iter()
            .any(|hold| hold.message.contains("votes in etcd"))
    };
    until(&mut world, failed);
    assert_picture!("join_failed_as_voter", world);
    assert!(world.run_until_calm(super::ROUNDS), "{}", world.log());
    assert_eq!(
        world.running(),
        ["prod-cp-1", "prod-cp-2", "prod-cp-3", "prod-general-1"]
    );
}

#[test]
fn the_init_is_cut_short() {
    let mut world = world(prod().build());
    until(&mut world, |world| world.has_node("prod-cp-1"));
    world.power_cycle("prod-cp-1");
    until_planned(&mut world, Action::disruptive);
    assert_picture!("init_failed", world);
    until_planned(&mut world, |action| {
        matches!(action, Action::WriteUserData(_))
    });
    assert_picture!("init_begins_anew", world);
}

#[test]
fn a_machine_comes_back_with_another_address() {
    let mut world = calm(prod().build());
    world.power_cycle("prod-cp-2");
    until_planned(&mut world, |action| matches!(action, Action::Apply(_)));
    assert_picture!("machine_is_off", world);
    world.reconcile(Mishap::None);
    until_planned(&mut world, |action| matches!(action, Action::Apply(_)));
    assert_picture!("machine_has_another_address", world);
}

#[test]
fn an_address_follows_a_machine_that_moves_while_it_runs() {
    let mut world = calm(prod().migratable().build());
    for machine in ["prod-cp-2", "prod-general-1"] {
        world.migrate(machine);
        let (plan, _) = world.consider();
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
        let address = world.observe().instances[machine].address.clone();
        assert_eq!(endpoints.len(), 1, "the target alone");
        assert_eq!(endpoints[0]["addresses"][0].as_str(), address.as_deref());
        world.reconcile(Mishap::None);
        assert!(world.run_until_calm(super::ROUNDS), "{}", world.log());
    }
}

#[test]
fn all_control_planes_are_off() {
    let mut world = calm(prod().build());
    for machine in ["prod-cp-1", "prod-cp-2", "prod-cp-3"] {
        world.power_cycle(machine);
    }
    world.reconcile(Mishap::None);
    assert_picture!("all_control_planes_off", world);
}

#[test]
fn the_guest_is_silent() {
    let mut world = calm(prod().build());
    world.step(Step::CutGuest);
    assert_picture!("guest_unreachable", world);
}

#[test]
fn a_host_dies() {
    let mut world = calm(prod().build());
    world.step(Step::KillHost(0));
    world.pass(5);
    world.reconcile(Mishap::None);
    assert_picture!("host_down", world);
}

#[test]
fn a_person_stops_a_machine() {
    let mut world = calm(prod().build());
    world.set_strategy("prod-cp-3", "Halted");
    world.pass(10);
    world.reconcile(Mishap::None);
    assert_picture!("stopped_by_user", world);
}

#[test]
fn a_person_deletes_a_vm() {
    let mut world = calm(prod().build());
    world.delete_vm("prod-cp-3");
    until_planned(&mut world, |action| matches!(action, Action::Create(_)));
    assert_picture!("vm_deleted_by_user", world);
}

#[test]
fn a_disk_is_gone_and_the_machine_does_not_come_back_on_an_empty_one() {
    let mut world = calm(prod().build());
    world.destroy_disk("prod-cp-3");
    world.delete_vm("prod-cp-3");
    world.pass(20);
    world.reconcile(Mishap::None);
    assert_picture!("disk_lost", world);
}

/// The object of this kind that a plan makes.
fn made(actions: &[Action], kind: Kind) -> Option<&Object> {
    actions.iter().find_map(|action| match action {
        Action::Create(object) if object.kind == kind => Some(object),
        _ => None,
    })
}

/// The machine's certificates and its peers know it by that address.
#[test]
fn a_service_that_a_person_deletes_comes_back_with_its_address_or_not_at_all() {
    let mut world = calm(prod().protected().build());
    let mut seen = world.observe();
    let former = seen.services.remove("prod-cp-2").unwrap();
    let (plan, _) = world.consider_seeing(&seen);
    let service = made(&plan.actions, Kind::Service).unwrap();
    assert_eq!(service.name, "prod-cp-2");
    let address = service.body["spec"]["clusterIP"].as_str();
    assert_eq!(address, former.cluster_ip.as_deref());
    world.delete_cluster();
    let (plan, _) = world.consider_seeing(&seen);
    assert!(made(&plan.actions, Kind::Service).is_some(), "it serves on");
    seen.etcd = Probe::Unreachable("no answer".to_owned());
    let (plan, _) = world.consider_seeing(&seen);
    assert_eq!(made(&plan.actions, Kind::Service), None);
    let mut told = plan.holds.iter().map(|hold| &hold.message);
    assert!(told.any(|message| message.starts_with("Service prod-cp-2 is gone")));
}

/// Certificates, kubelets and whoever has the kubeconfig know the guest by that address.
#[test]
fn an_endpoint_inside_the_infrastructure_comes_back_with_its_address() {
    let world = calm(prod().endpoint(EndpointType::ClusterIp).build());
    let mut seen = world.observe();
    let former = seen.services.remove("prod-api").unwrap();
    let (plan, _) = world.consider_seeing(&seen);
    let service = made(&plan.actions, Kind::Service).unwrap();
    assert_eq!(service.name, "prod-api");
    let address = service.body["spec"]["clusterIP"].as_str();
    assert_eq!(address, former.cluster_ip.as_deref());
}

/// After a loss of quorum they come back one by one, and the last would be taken for one that has failed.
#[test]
fn no_machine_is_to_blame_for_what_it_does_while_the_guest_is_silent() {
    let world = calm(prod().build());
    let mut seen = world.observe();
    seen.vms.values_mut().for_each(|vm| vm.ready = false);
    let blamed = |seen: &Observed| {
        let (_, status) = world.consider_seeing(seen);
        let machines = status.control_plane.machines.iter();
        machines.filter(|m| m.unhealthy_since.is_some()).count()
    };
    assert_eq!(blamed(&seen), 3);
    seen.guest = Probe::Unreachable("no answer".to_owned());
    seen.etcd = Probe::Unreachable("no answer".to_owned());
    assert_eq!(blamed(&seen), 0);
}

/// Its peers would look for it where it was.
#[test]
fn a_machine_that_restarts_is_found_whatever_is_wrong_with_the_specification() {
    let mut world = calm(prod().build());
    world.edit(|cluster| {
        let labels = &mut cluster.spec.workers[0].labels;
        labels.insert("no label".to_owned(), String::new());
    });
    let mut seen = world.observe();
    let instance = seen.instances.get_mut("prod-cp-2").unwrap();
    instance.address = Some("10.0.9.9".to_owned());
    let (plan, _) = world.consider_seeing(&seen);
    let [Action::Apply(slice)] = &plan.actions[..] else {
        panic!("{:?}", plan.actions);
    };
    assert_eq!(slice.body["endpoints"][0]["addresses"][0], "10.0.9.9");
}

/// Its kubelet waits for that disk.
#[test]
fn a_machine_comes_back_with_its_disk_for_etcd_whatever_is_asked_for_by_now() {
    let apart = cluster("prod").with(|spec| {
        let machine = &mut spec.control_plane.machine;
        machine.etcd_disk = Some(Disk {
            size: "10Gi".to_owned(),
            storage_class_name: None,
            ..Disk::default()
        });
    });
    let mut world = calm(apart.build());
    world.edit(|cluster| cluster.spec.control_plane.machine.etcd_disk = None);
    let mut seen = world.observe();
    seen.vms.clear();
    seen.instances.clear();
    let (plan, _) = world.consider_seeing(&seen);
    let vm = made(&plan.actions, Kind::VirtualMachine).unwrap();
    let volumes = vm.body["spec"]["template"]["spec"]["volumes"].to_string();
    assert!(volumes.contains("prod-cp-1-etcd"), "{volumes}");
}

#[test]
fn a_join_takes_long_and_its_token_is_kept_alive() {
    let mut world = calm(prod().build());
    world.set(Fault::ClonesHang, true);
    world.edit(|cluster| cluster.spec.workers[0].replicas = 2);
    until_planned(&mut world, |action| {
        matches!(action, Action::ExtendToken { .. })
    });
    assert_picture!("token_is_extended", world);
}

#[test]
fn nodes_under_pressure_are_named() {
    let world = calm(prod().build());
    let mut seen = world.observe();
    if let Probe::Known(guest) = &mut seen.guest {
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
    let (_, status) = world.consider_seeing(&seen);
    let message = |condition: &str| {
        let mut all = status.conditions.iter();
        all.find(|c| c.type_ == condition)
            .map(|c| c.message.as_str())
    };
    assert_eq!(
        message("ControlPlaneAvailable"),
        Some(
            "3 of 3 control-plane machines are ready; new Pods are kept off: prod-cp-2 is short of memory"
        )
    );
    assert_eq!(
        message("WorkersAvailable"),
        Some("1 of 1 workers are ready; new Pods are kept off: prod-general-1 is short of disk")
    );
}
