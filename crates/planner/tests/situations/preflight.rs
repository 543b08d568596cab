//! Failed preflight checks are reported and block provisioning.

use super::requests::assert_says;
use super::{assert_plan, prod, until_planned, world};
use guestcluster_api::spec::{GuestClusterSpec, NodeFile};
use guestcluster_planner::model::action::Action;
use guestcluster_simulator::world::World;

/// Returns a cluster with its finalizer, after applying `change` to the infrastructure.
fn with_infra(change: impl FnOnce(&mut World)) -> World {
    let mut world = world(prod().with_finalizer().build());
    change(&mut world);
    world
}

#[test]
fn rejects_unlabelled_namespace() {
    let world = with_infra(|world| world.infra_mut().namespace_for_guests = false);
    assert_plan!("namespace_without_label", world);
}

#[test]
fn rejects_overlapping_cidrs() {
    let world = with_infra(|world| {
        world.infra_mut().pod_cidrs = "10.200.0.0/14".parse().into_iter().collect();
    });
    assert_plan!("cidrs_overlap", world);
}

#[test]
fn reports_unknown_infra_cidrs() {
    let world = with_infra(|world| world.infra_mut().pod_cidrs.clear());
    assert_plan!("cidrs_unknown", world);
}

#[test]
fn reports_missing_storage_class() {
    let mut world = world(
        prod()
            .with_finalizer()
            .with(|spec| {
                spec.control_plane.machine.root_disk.storage_class_name = Some("fast".to_owned());
            })
            .build(),
    );
    assert_plan!("storage_class_missing", world);
    world.infra_mut().storage_classes.insert("fast".to_owned());
    world.infra_mut().default_storage_class = None;
    assert_plan!("storage_class_without_default", world);
}

#[test]
fn rejects_missing_or_old_kubevirt() {
    let world = with_infra(|world| world.infra_mut().kubevirt = None);
    assert_plan!("kubevirt_missing", world);
    let world = with_infra(|world| world.infra_mut().kubevirt = Some("v1.5.2".to_owned()));
    assert_plan!("kubevirt_too_old", world);
}

#[test]
fn reports_damaged_ca() {
    let mut world = super::settled(prod().build());
    world.damage("prod-etcd", "the key does not belong to the certificate");
    assert_plan!("ca_invalid", world);
}

#[test]
fn does_not_regenerate_ca_in_use() {
    let mut world = super::settled(prod().build());
    world.delete_secret("prod-ca");
    assert_plan!("ca_missing", world);
}

#[test]
fn reports_name_conflict() {
    let mut world = world(prod().build());
    until_planned(&mut world, |action| {
        matches!(action, Action::WriteUserData(_))
    });
    world.take_name("prod-general-1", "an object without an owner");
    until_planned(&mut world, |action| action.subject() == "Service prod-cp-2");
    assert_plan!("name_taken", world);
}

#[test]
fn reports_too_few_hosts() {
    let mut world = world(prod().control_plane(5).build());
    until_planned(&mut world, |action| {
        matches!(action, Action::RecordOrdinals(_))
    });
    assert_plan!("five_replicas_on_four_hosts", world);
}

#[test]
fn reports_cordoned_host() {
    let mut world = with_infra(|world| {
        let hosts = &mut world.infra_mut().hosts;
        hosts.truncate(3);
        hosts[1].unschedulable = true;
    });
    until_planned(&mut world, |action| {
        matches!(action, Action::RecordOrdinals(_))
    });
    assert_plan!("three_replicas_with_a_cordoned_host", world);
}

#[test]
fn refuses_overlay_port_of_the_infrastructure() {
    use guestcluster_planner::facts::preflight;
    use guestcluster_planner::manifests;
    use guestcluster_planner::model::desired::{Desired, Settings};

    let settings = Settings {
        infra_overlay_ports: vec![8572],
        ..Settings::default()
    };
    let mut guest = super::prod().migratable().build();
    let world = super::world(guest.clone());
    let error = |desired: &Desired| {
        preflight::preflight_error(desired, &world.observe(), &world.dry_run().1)
    };
    let desired = Desired::parse(&guest, &settings).unwrap();
    assert_eq!(
        error(&desired).unwrap().reason.as_str(),
        "OverlayPortConflict"
    );

    guest.spec.network.overlay_port = Some(8573);
    let desired = Desired::parse(&guest, &settings).unwrap();
    assert_eq!(error(&desired), None);
    let service = manifests::address_service(&desired, &desired.pools[0], "prod-cp-1").body;
    for rendered in [service, manifests::flannel(&desired, ("a", 1)).into()] {
        assert!(rendered.to_string().contains(":8573"), "{rendered}");
    }
}

const SYSCTLS: &str = "/etc/sysctl.d/99-guestcluster.conf";

fn add_file(spec: &mut GuestClusterSpec, path: &str) {
    spec.node.files.push(NodeFile {
        path: path.to_owned(),
        content: Some(String::new()),
        ..NodeFile::default()
    });
}

fn accepted(world: &World) -> String {
    let conditions = world.dry_run().1.conditions.into_iter();
    let accepted = conditions.filter(|own| own.type_ == "Accepted");
    accepted.map(|own| own.status + " " + &own.reason).collect()
}

#[test]
fn a_new_guest_with_a_reserved_path_gets_no_machine() {
    let mut world = world(prod().with(|spec| add_file(spec, SYSCTLS)).build());
    world.run_until_settled(50);
    assert_eq!(accepted(&world), "False PathReserved");
    assert_says(&world, SYSCTLS);
    assert!(world.observe().vms.is_empty());
}

#[test]
fn an_edit_that_adds_a_reserved_path_replaces_nothing() {
    let mut world = super::settled(prod().build());
    let before = world.running();
    world.edit(|cluster| add_file(&mut cluster.spec, "/etc/kubernetes/pki/ca.crt"));
    world.run_until_settled(50);
    assert_eq!(accepted(&world), "False PathReserved");
    assert_eq!(world.running(), before);
}

/// Without a revision, the file comes into force as under a release that did not check it.
#[test]
fn a_guest_that_has_a_reserved_path_still_rolls_out() {
    let mut world = super::settled(prod().control_plane(1).build());
    world.edit(|cluster| {
        add_file(&mut cluster.spec, SYSCTLS);
        let revision = cluster.status.as_mut().unwrap().revision.as_mut().unwrap();
        let mut running = serde_json::from_str(revision.spec.as_ref().unwrap()).unwrap();
        add_file(&mut running, SYSCTLS);
        revision.spec = Some(serde_json::json!(running).to_string());
    });
    super::until(&mut world, |world| !world.has_node("prod-general-1"));
    world.edit(|cluster| cluster.spec.node.kubelet.max_pods = Some(64));
    super::until(&mut world, |world| !world.has_node("prod-general-2"));
    assert_eq!(accepted(&world), "True PathReserved");
}

#[test]
fn add_ons_may_not_have_the_objects_of_our_flannel() {
    let manifests = serde_json::json!([{ "name": "a", "configMap": "a" }]);
    let manifests = serde_json::from_value(manifests).unwrap();
    let world = super::settled(
        prod()
            .with(|spec| spec.addons.manifests = manifests)
            .build(),
    );
    let flannel = world.dry_run().0.addons.unwrap().flannel;
    let daemon_set = ["DaemonSet", "kube-flannel", "kube-flannel"].map(str::to_owned);
    assert!(flannel.contains(&daemon_set), "{flannel:?}");
    assert!(flannel.iter().all(|[kind, ..]| kind != "Namespace"));
}
