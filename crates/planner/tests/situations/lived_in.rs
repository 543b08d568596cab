//! Guests whose own webhooks and policies hinder their components.

#![cfg(test)]

use guestcluster_planner::model::action::Action;
use guestcluster_planner::model::observed::{Components, Observed, Refusal};
use guestcluster_simulator::world::{ReconcileFault, World};
use rstest::rstest;

use super::spec::{assert_has, condition};
use super::{MAX_TICKS, prod, settled, until, world};

const CAUSE: &str = "The guest does not let it: «denied by tenant-policy»";

fn refuse(components: &mut Components, blocks_joins: bool) {
    let refusal = components.refusal.insert(Refusal::default());
    (refusal.message, refusal.blocks_joins) = (CAUSE.to_owned(), blocks_joins);
}

fn observe(world: &World, change: impl Fn(&mut Components)) -> Observed {
    let mut observed = world.observe();
    change(&mut observed.components);
    observed
}

#[test]
fn missing_leases_are_a_condition_until_they_are_renewed() {
    let mut world = settled(prod().build());
    let status = |world: &World, names: Option<&[&'static str]>| {
        let observed = observe(world, |own| {
            own.leaderless = names.map(Vec::from);
            refuse(own, false);
        });
        world.dry_run_with(&observed).1
    };
    let healthy = status(&world, Some(&[]));
    assert!(
        healthy
            .conditions
            .iter()
            .all(|c| c.type_ != "ControllersAvailable")
    );

    let stopped = status(&world, Some(&["kube-controller-manager", "kube-scheduler"]));
    let expected = format!(
        "False LeaseNotHeld: kube-controller-manager and kube-scheduler hold no Lease. {CAUSE}"
    );
    assert_eq!(condition(&stopped, "ControllersAvailable"), expected);
    assert_has(
        &condition(&stopped, "Ready"),
        &format!("True Available: {CAUSE}"),
    );

    world.edit(|guest| guest.status = Some(stopped.clone()));
    let after_restart = status(&world, None);
    assert_eq!(condition(&after_restart, "ControllersAvailable"), expected);
    assert_has(
        &condition(&status(&world, Some(&[])), "ControllersAvailable"),
        "True",
    );
}

#[test]
fn broken_components_are_a_condition_until_they_work() {
    let mut world = settled(prod().build());
    let status = |world: &World, outages: Option<&[&str]>| {
        let outages = outages.map(|all| all.iter().map(ToString::to_string).collect());
        let observed = observe(world, |own| own.essentials.clone_from(&outages));
        world.dry_run_with(&observed).1
    };
    let broken = status(&world, Some(&["CoreDNS crashes", "Nobody can sign in"]));
    let expected = "False ComponentFailing: CoreDNS crashes. Nobody can sign in";
    assert_eq!(condition(&broken, "ComponentsHealthy"), expected);
    world.edit(|guest| guest.status = Some(broken.clone()));
    assert_eq!(
        condition(&status(&world, None), "ComponentsHealthy"),
        expected
    );
    assert_has(
        &condition(&status(&world, Some(&[])), "ComponentsHealthy"),
        "True",
    );
}

#[test]
fn a_rollout_names_what_holds_up_its_new_machine() {
    let mut world = settled(prod().build());
    world.edit(|guest| guest.spec.control_plane.machine.cpu = 5);
    until(&mut world, |world| {
        world.observe().vmis.contains_key("prod-cp-4")
    });
    let (_, status) = world.dry_run_with(&observe(&world, |own| refuse(own, false)));
    for type_ in ["Reconciling", "UpToDate"] {
        assert_has(&condition(&status, type_), CAUSE);
    }
}

fn etcd_pods(components: &mut Components, count: u8) {
    components.etcd_pods = Some((1..=count).map(|n| format!("prod-cp-{n}")).collect());
}

#[rstest]
#[case::no_mirror_pod(|own: &mut _| etcd_pods(own, 0), Some("etcd-prod-cp-1 is missing"))]
#[case::only_that_of_the_first(|own: &mut _| etcd_pods(own, 1), Some("etcd-prod-cp-2 is missing"))]
#[case::one_stays(|own: &mut _| etcd_pods(own, 2), None)]
#[case::refused_join(|own: &mut _| refuse(own, true), Some(CAUSE))]
#[case::other_refusal(|own: &mut _| refuse(own, false), None)]
#[case::no_signer(|own: &mut Components| own.leaderless = Some(vec!["kube-controller-manager"]), Some("holds no Lease"))]
fn no_member_goes_before_a_replacement_could_join(
    #[case] change: fn(&mut Components),
    #[case] cause: Option<&str>,
) {
    let mut world = world(prod().build());
    world.infra_mut().hosts.truncate(3);
    assert!(world.run_until_settled(MAX_TICKS));
    world.reconcile(ReconcileFault::None);
    world.edit(|guest| guest.spec.control_plane.machine.cpu = 5);
    let (plan, status) = world.dry_run_with(&observe(&world, change));
    let removes = (plan.actions.iter()).any(|own| matches!(own, Action::RecordDeparture { .. }));
    assert_eq!(removes, cause.is_none(), "{plan:#?}");
    assert_has(&condition(&status, "UpToDate"), cause.unwrap_or_default());
}
