//! When the control plane can spare a machine.

use guestcluster_planner::model::observed::Probe;
use rstest::rstest;

use super::{Edit, Snapshot, control_plane};

const QUORUM: &str = "enough healthy etcd members";
const PEER: &str = "a ready control plane";

#[rstest]
#[case::three(3, 3, true)]
#[case::four_that_shrink(4, 3, false)]
#[case::four_that_grow(4, 5, true)]
#[case::five(5, 5, false)]
fn remediation_keeps_quorum_despite_a_second_failure(
    #[case] machines: u8,
    #[case] replicas: i32,
    #[case] waits: bool,
) {
    let mut guest = control_plane(machines, replicas);
    guest.fail("g-cp-3");
    guest.record_removal("g-cp-3", "Unhealthy");
    guest.member("g-cp-2").healthy = false;
    guest.assert_removes(&["g-cp-3 Unhealthy"]);
    guest.assert_reports(QUORUM, waits);
}

#[rstest]
#[case::no_leader(|g: &mut Snapshot| g.etcd().leader = None, QUORUM)]
#[case::two_members(|g: &mut Snapshot| g.forget_member("g-cp-3"), QUORUM)]
#[case::learner(|g: &mut Snapshot| g.member("g-cp-3").learner = true, "to be promoted")]
#[case::unready_peer(|g: &mut Snapshot| g.node("g-cp-3").ready = false, PEER)]
fn eviction_waits(#[case] edit: Edit, #[case] cause: &str) {
    let mut guest = control_plane(3, 3);
    guest.evict("g-cp-2");
    assert!(guest.kinds().contains(&"SetDrain"));
    edit(&mut guest);
    assert!(!guest.kinds().contains(&"SetDrain"));
    guest.assert_reports(cause, true);
}

#[rstest]
#[case(2, &["g-cp-1 Surplus"])]
#[case(3, &[])]
fn scale_down_precedes_an_eviction_only_with_two_members(
    #[case] machines: u8,
    #[case] removed: &[&str],
) {
    let mut guest = control_plane(machines, 1);
    guest.evict("g-cp-2");
    guest.assert_removes(removed);
}

#[test]
fn eviction_waits_for_a_member_that_has_found_no_host() {
    let mut guest = control_plane(5, 5);
    let former = guest.vmi("g-cp-5").host.take().unwrap();
    guest.node("g-cp-5").ready = false;
    let hosts = &mut guest.observed.infra.hosts;
    hosts.retain(|host| host.name != former && host.name != "host-6");
    guest.evict("g-cp-2");
    guest.assert_reports(PEER, true);
}

#[test]
fn eviction_that_has_started_goes_first() {
    let mut guest = control_plane(3, 3);
    guest.evict("g-cp-1");
    guest.evict("g-cp-2");
    guest.drain("g-cp-2");
    guest.assert_reports("Evicting g-cp-2", true);
    guest.assert_reports("Evicting g-cp-1", false);
}

#[rstest]
#[case::own_node_is_ready(|g: &mut Snapshot| g.node("g-cp-1").ready = true)]
#[case::replacement_is_unready(|g: &mut Snapshot| g.node("g-cp-4").ready = false)]
#[case::api_server_is_down(|g: &mut Snapshot| g.vm("g-cp-2").ready = false)]
#[case::member_is_down(|g: &mut Snapshot| g.member("g-cp-2").healthy = false)]
fn rollout_ignores_only_nodes_that_the_old_spec_broke(#[case] edit: Edit) {
    let mut guest = control_plane(4, 3);
    guest.outdate(&["g-cp-1", "g-cp-2", "g-cp-3"]);
    guest.record_removal("g-cp-1", "Outdated");
    guest.node("g-cp-1").ready = false;
    guest.node("g-cp-2").ready = false;
    guest.assert_reports(PEER, false);
    edit(&mut guest);
    guest.assert_reports(PEER, true);
}

#[test]
fn rollout_selects_no_member_before_it_has_surged() {
    let mut guest = control_plane(3, 3);
    guest.outdate(&["g-cp-1"]);
    guest.assert_removes(&[]);
}

#[test]
fn scale_down_selects_no_member_while_etcd_is_unreachable() {
    let mut guest = control_plane(3, 1);
    guest.assert_removes(&["g-cp-1 Surplus"]);
    guest.observed.etcd = Probe::Unreachable("timeout".to_owned());
    guest.assert_removes(&[]);
}

#[test]
fn removal_can_be_cancelled_until_the_member_is_gone() {
    let mut guest = control_plane(3, 3);
    guest.record_removal("g-cp-3", "Surplus");
    guest.assert_removes(&[]);
    guest.etcd().members.retain(|m| m.name != "g-cp-3");
    guest.assert_removes(&["g-cp-3 Surplus"]);
}
