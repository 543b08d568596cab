//! Withdrawing access. The simulator also checks at every tick that a withdrawn group stays out.

#![cfg(test)]

use guestcluster_api::conditions::ConditionType::{Accepted, CredentialsUpToDate};
use guestcluster_api::restore::RestorePhase;
use guestcluster_api::spec::{GuestClusterSpec, RotationStep};
use guestcluster_planner::model::access::group_bindings;
use guestcluster_planner::model::observed::{Observed, Probe};
use guestcluster_simulator::pairs::settle;
use guestcluster_simulator::world::Step::{
    AddClass, AddWorker, Backup, BreakSpec, CancelRestore, Hibernate, Inject, LimitQuota,
    LoseStatus, Orphan, Pause, Restore, Start, Stop,
};
use guestcluster_simulator::world::{Fault, ReconcileFault, RestoreKind, Step, World};
use rstest::rstest;
use serde_json::{Value, from_value, json};

use super::operations::play;
use super::spec::{assert_has, condition};
use super::{cluster, until};

const REMOVE: Step = Step::BindGroup(false);
const RESTORE: Step = Restore(RestoreKind::Plain);
const ADMIN: &str = "cluster-admin/dev";
const NOBODY: [&str; 0] = [];
const REJECTED: &[Step] = &[AddClass, LimitQuota(true), AddWorker];
const HELD: &[Step] = &[
    Inject(Fault::BackupUnreadable, true),
    Restore(RestoreKind::Shrinking),
];

fn merge(spec: &mut GuestClusterSpec, patch: &Value) {
    let mut merged = json!(spec);
    json_patch::merge(&mut merged, patch);
    *spec = from_value(merged).unwrap();
}

fn edit(world: &mut World, patch: &Value) {
    world.edit(|cluster| merge(&mut cluster.spec, patch));
    settle(world);
}

fn backed_up(patch: &Value) -> World {
    let guest = cluster("prod").control_plane(1).workers("general", 1);
    let mut world = World::new(0, guest.with(|spec| merge(spec, patch)).build())
        .with_controllers()
        .single_step();
    settle(&mut world);
    world.step(Backup);
    world
}

fn bindings(pairs: &[(&str, &str)]) -> Value {
    let binding = |(role, group): &(&str, &str)| json!({ "clusterRole": role, "group": group });
    json!({ "security": { "groupBindings": pairs.iter().map(binding).collect::<Value>() } })
}

fn guest() -> World {
    let world = backed_up(&bindings(&[("cluster-admin", "dev")]));
    assert_eq!(bound(&world), [ADMIN]);
    world
}

fn bound(world: &World) -> Vec<String> {
    world.bound_groups().into_iter().collect()
}

fn assert_out(world: &World) {
    assert_eq!(bound(world), NOBODY);
    assert!(world.accepts_only_current_kubeconfig(), "{}", world.log());
    assert!(world.is_true(CredentialsUpToDate));
}

fn assert_revoking(world: &World) {
    assert_has(
        &condition(&world.status(), "CredentialsUpToDate"),
        "False Revoking",
    );
}

#[rstest]
#[case::quota(REJECTED, &[])]
#[case::invalid_spec(&[BreakSpec(true)], &[])]
#[case::held_edit(HELD, &[])]
#[case::held_edit_with_class(&[AddClass, HELD[0], HELD[1]], &[])]
#[case::restore(&[], &[RESTORE])]
#[case::restore_over_quota(REJECTED, &[RESTORE])]
#[case::restore_after_take_back(&[], &[LoseStatus, RESTORE])]
#[case::resume(&[Hibernate(true)], &[Hibernate(false)])]
#[case::resume_after_take_back(&[Hibernate(true), Pause(true)], &[LoseStatus, Pause(false), Hibernate(false)])]
#[case::take_back(&[Pause(true)], &[LoseStatus, Pause(false)])]
fn removed_group_is_out(#[case] before: &[Step], #[case] after: &[Step]) {
    let mut world = guest();
    play(&mut world, &[before, &[REMOVE], after].concat());
    assert_out(&world);
}

#[rstest]
fn unreachable_guest_is_not_up_to_date_after_take_back(#[values(1, 2)] times: usize) {
    let mut world = guest();
    play(&mut world, &[Step::Revoke]);
    world.step(Step::DisconnectGuest);
    world.step(REMOVE);
    for _ in 0..times {
        play(&mut world, &[LoseStatus]);
        assert_eq!(bound(&world), [ADMIN]);
        assert_has(
            &condition(&world.status(), "CredentialsUpToDate"),
            "Unknown Pending",
        );
    }
    play(&mut world, &[Step::ReconnectGuest]);
    assert_out(&world);
}

#[test]
fn unread_bindings_are_not_up_to_date_during_a_restore() {
    let mut world = guest();
    play(&mut world, &[Step::DisconnectGuest, LoseStatus, REMOVE]);
    world.request_restore(None);
    until(&mut world, |world| !world.status().initialised);
    assert_has(
        &condition(&world.status(), "CredentialsUpToDate"),
        "Unknown Pending",
    );
}

#[rstest]
fn missing_class_keeps_nobody_in(#[values(true, false)] is_first: bool) {
    let mut world = guest();
    world.step(AddClass);
    if !is_first {
        settle(&mut world);
    }
    let machines = world.running();
    edit(&mut world, &json!({ "classRef": { "name": "missing" } }));
    play(&mut world, &[AddWorker, REMOVE, Step::Revoke]);
    assert_out(&world);
    assert!(!world.is_true(Accepted));
    assert_eq!(world.running(), machines);
}

#[test]
fn lost_inventory_keeps_nobody_in() {
    let mut world = guest();
    world.lose_inventory();
    play(&mut world, &[REMOVE]);
    assert_out(&world);
}

#[test]
fn rejected_edit_withdraws_but_grants_nothing() {
    let mut world = backed_up(&bindings(&[("admin", "dev"), ("admin", "ops")]));
    play(&mut world, REJECTED);
    edit(&mut world, &bindings(&[("view", "dev"), ("admin", "ops")]));
    assert_eq!(bound(&world), ["admin/ops"]);
    play(&mut world, &[LimitQuota(false)]);
    assert_eq!(bound(&world), ["admin/ops", "view/dev"]);
}

#[test]
fn group_returns_when_a_rejected_removal_is_reverted() {
    let both = bindings(&[("admin", "dev"), ("admin", "ops")]);
    let mut world = backed_up(&both);
    play(&mut world, &[BreakSpec(true)]);
    edit(&mut world, &bindings(&[("admin", "ops")]));
    assert_eq!(bound(&world), ["admin/ops"]);
    edit(&mut world, &both);
    play(&mut world, &[BreakSpec(false)]);
    assert_eq!(bound(&world), ["admin/dev", "admin/ops"]);
}

#[test]
fn rejected_edit_keeps_the_groups_and_provider_of_the_class() {
    let mut template = bindings(&[("admin", "platform")]);
    template["controlPlane"]["oidc"] =
        json!({ "issuerURL": "https://sso.example", "clientID": "guest" });
    let mut guest = cluster("prod").build();
    let mut effective = guest.spec.clone();
    merge(&mut effective, &template);
    merge(
        &mut effective,
        &bindings(&[("admin", "platform"), ("admin", "dev")]),
    );
    guest.status = from_value(json!({ "class": {
        "definition": json!({ "template": template }).to_string(),
        "effectiveSpec": json!(effective).to_string(),
        "rejection": { "reason": "TenantQuotaExceeded", "message": "" },
    }}))
    .unwrap();
    assert_eq!(
        json!(group_bindings(&guest.clone().into())),
        template["security"]["groupBindings"]
    );
}

#[test]
fn cancelled_restore_returns_without_the_group() {
    let mut world = guest();
    world.step(RESTORE);
    until(&mut world, |world| {
        world.restore_phase() == Some(RestorePhase::Restoring)
    });
    world.step(REMOVE);
    until(&mut world, |world| {
        world.restore_phase() == Some(RestorePhase::Joining)
    });
    play(&mut world, &[CancelRestore]);
    assert_eq!(world.restore_phase(), Some(RestorePhase::Cancelled));
    assert_out(&world);
}

#[test]
fn stopped_control_plane_starts_without_the_group() {
    let mut world = guest();
    play(&mut world, &[Stop(0), REMOVE]);
    world.step(Start(0));
    world.advance(100);
    assert!(!world.endpoint_serves());
    assert_revoking(&world);
    settle(&mut world);
    assert_out(&world);
}

#[test]
fn paused_guest_reports_the_group() {
    let mut world = guest();
    play(&mut world, &[Pause(true), REMOVE]);
    assert_revoking(&world);
    assert_has(
        &condition(&world.status(), "CredentialsUpToDate"),
        "set spec.paused to false",
    );
    play(&mut world, &[Pause(false)]);
    assert_out(&world);
}

fn revoke_during_blocked_deletion(world: &mut World) {
    world.edit(|cluster| cluster.spec.deletion.protected = Some(true));
    world.delete_cluster();
    world.step(REMOVE);
    world.step(Step::Revoke);
}

#[rstest]
fn blocked_deletion_keeps_nobody_in(#[values(&[], REJECTED, &[BreakSpec(true)])] before: &[Step]) {
    let mut world = guest();
    play(&mut world, before);
    let (machines, old) = (
        world.running(),
        world.status().credentials.unwrap().admin_group,
    );
    revoke_during_blocked_deletion(&mut world);
    world.run_until(20, |_, _| false);
    assert_out(&world);
    assert_ne!(world.status().credentials.unwrap().admin_group, old);
    assert_eq!(world.running(), machines);
    assert_eq!(world.violations(), NOBODY);
}

#[test]
fn blocked_deletion_touches_no_guest_that_was_not_taken_back() {
    let mut world = guest();
    world.step(LoseStatus);
    world.reconcile(guestcluster_simulator::world::ReconcileFault::None);
    revoke_during_blocked_deletion(&mut world);
    assert!(world.observe().predecessor.is_some());
    assert_eq!(world.dry_run().0.actions, []);
}

#[rstest]
#[case::blocked_rollout(&[Inject(Fault::ClonesHang, true)], &[Orphan], Inject(Fault::ClonesHang, false))]
#[case::quota(REJECTED, &[], LimitQuota(false))]
fn removed_provider_has_no_groups_until_its_api_servers_are_gone(
    #[case] before: &[Step],
    #[case] after: &[Step],
    #[case] fix: Step,
) {
    let mut spec = bindings(&[("cluster-admin", "dev")]);
    spec["controlPlane"]["oidc"] =
        json!({ "issuerURL": "https://sso.example", "clientID": "guest", "groupsClaim": "teams" });
    let mut world = backed_up(&spec);
    play(&mut world, before);
    assert_eq!(bound(&world), ["cluster-admin/oidc:dev"]);
    edit(&mut world, &json!({ "controlPlane": { "oidc": null } }));
    play(&mut world, after);
    assert_eq!(bound(&world), NOBODY);
    assert_revoking(&world);
    world.step(fix);
    until(&mut world, |world| bound(world) == [ADMIN]);
    assert!(!world.observe().vms.contains_key("prod-cp-1"));
}

#[test]
fn restore_does_not_bring_the_policy_engine_back() {
    let mut world = backed_up(&json!({ "security": { "networkPolicies": true } }));
    assert!(world.has_addon_object("network-policies"));
    let off = json!({ "security": { "networkPolicies": false } });
    edit(&mut world, &off);
    play(&mut world, &[RESTORE]);
    assert_eq!(world.completed_restores(), 1);
    assert!(!world.has_addon_object("network-policies"));
}

#[test]
fn group_that_is_removed_during_a_rotation_is_reported_until_a_later_probe() {
    let mut world = guest();
    world.step(Step::Rotate(Some(RotationStep::Trust)));
    until(&mut world, |world| {
        condition(&world.status(), "CredentialsUpToDate").contains("Rotating")
    });
    let mut observed = world.observe();
    if let Probe::Known(guest) = &mut observed.guest {
        guest.group_bindings.clear();
    }
    world.step(REMOVE);
    let status = world.dry_run_with(&observed).1;
    let credentials = condition(&status, "CredentialsUpToDate");
    assert!(credentials.contains("the removed groups"), "{credentials}");
}

#[test]
fn group_that_was_bound_after_the_last_probe_is_not_reported_as_gone() {
    let mut world = guest();
    let mut observed = world.observe();
    if let Probe::Known(guest) = &mut observed.guest {
        guest.group_bindings.clear();
    }
    world.step(REMOVE);
    let is_up_to_date = |world: &World, observed| {
        let status = world.dry_run_with(observed).1;
        condition(&status, "CredentialsUpToDate").starts_with("True")
    };
    assert!(!is_up_to_date(&world, &observed));
    world.reconcile(ReconcileFault::Rejected(0));
    let unconfirmed = Observed {
        is_guest_unconfirmed: true,
        ..observed.clone()
    };
    assert!(!is_up_to_date(&world, &unconfirmed));
    assert!(is_up_to_date(&world, &observed));
}
