//! VolumeAttachments that disagree with the VMs.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use guestcluster_api::restore::RestorePhase;
use guestcluster_planner::model::action::Action;
use guestcluster_planner::model::observed::{Observed, Probe};
use guestcluster_planner::model::volumes::attachments::{Attachment, mismatches};
use guestcluster_simulator::world::World;
use rstest::rstest;
use serde_json::json;

use super::{MAX_TICKS, prod, settled, until};

const VOLUME: &str = "prod-pv-1";
const MACHINE: &str = "prod-general-1";

fn world() -> World {
    let volumes = serde_json::from_value(json!({ "enabled": true })).unwrap();
    settled(prod().with(|spec| spec.volumes = volumes).build())
}

fn attachment(node: &str, attached: bool) -> Attachment {
    let mut attachment = Attachment::default();
    (attachment.node, attachment.volume) = (node.to_owned(), VOLUME.to_owned());
    attachment.attached = attached;
    attachment
}

fn repairs(world: &World, mut observed: Observed, attachments: &[Attachment]) -> Vec<String> {
    observed.csi.mismatches = mismatches(&observed, &world.status(), attachments);
    let mut actions = world.dry_run_with(&observed).0.actions;
    actions.retain(|action| matches!(action, Action::RepairAttachment(_)));
    actions.iter().map(Action::describe).collect()
}

#[rstest]
#[case::recreated_vm(None, attachment(MACHINE, true), true)]
#[case::moved_since_the_backup(Some("prod-cp-1"), attachment(MACHINE, true), true)]
#[case::machine_gone(None, attachment("prod-general-9", true), true)]
#[case::in_order(Some(MACHINE), attachment(MACHINE, true), false)]
#[case::attaching_or_detaching(None, attachment(MACHINE, false), false)]
#[case::node_of_another_name(Some(MACHINE), attachment("alias", true), false)]
fn deletes_attachment_of_a_missing_volume(
    #[case] plugged_into: Option<&str>,
    #[case] attachment: Attachment,
    #[case] is_deleted: bool,
) {
    let mut world = world();
    world.set_csi_volume(VOLUME, plugged_into);
    let deletion = format!(
        "Removed stale VolumeAttachment of {VOLUME} to {}",
        attachment.node
    );
    let found = repairs(&world, world.observe(), &[attachment]);
    assert_eq!(found, Vec::from_iter(is_deleted.then_some(deletion)));
}

#[rstest]
#[case::stopped(|o: &mut Observed| drop(o.vmis.remove(MACHINE)))]
#[case::starting(|o: &mut Observed| o.vmis.get_mut(MACHINE).unwrap().phase = "Scheduling".into())]
#[case::unmanaged(|o: &mut Observed| o.vms.get_mut(MACHINE).unwrap().unmanaged = true)]
#[case::foreign_volume(|o: &mut Observed| o.csi.data_volumes.clear())]
fn keeps_attachment_without_evidence(#[case] change: fn(&mut Observed)) {
    let mut world = world();
    world.set_csi_volume(VOLUME, None);
    let mut observed = world.observe();
    change(&mut observed);
    assert_eq!(
        repairs(&world, observed, &[attachment(MACHINE, true)]),
        [""; 0]
    );
}

#[test]
fn releases_volume_without_attachment_only_after_a_restore() {
    let mut world = world();
    let found = |world: &mut World, attachments: &[Attachment]| {
        world.set_csi_volume(VOLUME, Some(MACHINE));
        mismatches(&world.observe(), &world.status(), attachments).len()
    };
    assert_eq!(found(&mut world, &[]), 0);
    world.take_backup();
    world.request_restore(None);
    until(&mut world, |world| {
        world.restore_phase() == Some(RestorePhase::Joining)
    });
    assert_eq!(found(&mut world, &[]), 0);
    assert!(world.run_until_settled(MAX_TICKS));
    assert_eq!(
        found(&mut world, &[attachment(MACHINE, false)]),
        0,
        "attach in flight"
    );
    assert_eq!(
        repairs(&world, world.observe(), &[]),
        [format!("Removed unused volume {VOLUME} from VM {MACHINE}")]
    );
    let mut observed = world.observe();
    if let Probe::Known(guest) = &mut observed.guest {
        guest.nodes.get_mut(MACHINE).unwrap().ready = false;
    }
    assert_eq!(repairs(&world, observed, &[]), [""; 0]);
}
