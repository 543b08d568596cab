//! Protection of control-plane VMs from preemption and taint-based eviction.

use guestcluster_api::names::CONTROL_PLANE_PRIORITY_CLASS as DEFAULT;
use rstest::rstest;
use serde_json::json;

use super::spec::{assert_has, condition, run};
use super::{MAX_TICKS, prod, settled, world};

#[rstest]
#[case::default(DEFAULT, None, Some(DEFAULT))]
#[case::own(DEFAULT, Some("gold"), Some("gold"))]
#[case::not_installed("gold", None, None)]
fn protects_only_control_plane_vms(
    #[case] installed: &str,
    #[case] own: Option<&str>,
    #[case] expected: Option<&str>,
) {
    let mut guest = prod().control_plane(1).build();
    guest.spec.control_plane.machine.priority_class_name = own.map(str::to_owned);
    let mut world = world(guest);
    world.infra_mut().priority_classes = Some([installed.to_owned()].into());
    let vms = run(&mut world, "VirtualMachine");
    let [control_plane, worker] = [0, 1].map(|index| &vms[index]["spec"]["template"]["spec"]);
    assert_eq!(control_plane["priorityClassName"], json!(expected));
    assert_eq!(
        control_plane["tolerations"][1],
        json!({ "key": "node.kubernetes.io/unreachable", "operator": "Exists", "effect": "NoExecute" })
    );
    assert!(worker["priorityClassName"].is_null() && worker["tolerations"].is_null());
}

#[rstest]
#[case::older_vms(None, "prod-cp-3 can be preempted: set spec.rolloutAfter")]
#[case::deleted_class(Some("gold"), "until PriorityClass gold is created")]
fn reports_unprotected_vms_without_replacing_them(
    #[case] class: Option<&str>,
    #[case] warning: &str,
) {
    let world = settled(prod().build());
    let mut observed = world.observe();
    observed.infra.priority_classes = Some([DEFAULT.to_owned()].into());
    for vmi in observed.vmis.values_mut() {
        vmi.priority_class = class.map(str::to_owned);
    }
    let (plan, status) = world.dry_run_with(&observed);
    assert_eq!(plan.actions, []);
    assert_has(&condition(&status, "PlacementHealthy"), warning);
    assert_has(&condition(&status, "Ready"), "True");
}

#[test]
fn delete_first_keeps_the_member_while_the_class_is_missing() {
    let mut world = world(prod().build());
    world.infra_mut().hosts.truncate(3);
    world.infra_mut().priority_classes = Some([].into());
    assert!(world.run_until_settled(MAX_TICKS));
    let before = world.running();
    world.edit(|guest| {
        guest.spec.control_plane.machine.priority_class_name = Some("gold".to_owned());
    });
    run(&mut world, "VirtualMachine");
    assert_eq!(world.running(), before);
    assert_has(
        &condition(&world.status(), "UpToDate"),
        "PriorityClass gold does not exist",
    );
}
