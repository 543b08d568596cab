//! Version checks when kubelets and API servers differ.

use guestcluster_api::conditions::Reason;
use guestcluster_planner::model::desired::{Desired, Settings};
use guestcluster_planner::model::observed::{PodCounts, Probe};
use guestcluster_planner::model::version::is_minor_upgrade;
use guestcluster_simulator::world::World;
use rstest::rstest;
use serde_json::json;

use super::spec::{assert_has, condition};
use super::{load_balancers, prod, settled};

/// The API servers run v1.36.3.
#[rstest]
#[case::older_kubelet("v1.35.4", "v1.35.4")]
#[case::vendor_suffix("v1.36.5+vendor.1", "v1.36.4")]
fn rejects_downgrade(#[case] kubelet: &str, #[case] version: &str) {
    let mut world = settled(prod().build());
    world.edit(|cluster| {
        version.clone_into(&mut cluster.spec.version);
        for machine in &mut cluster
            .status
            .get_or_insert_default()
            .control_plane
            .machines
        {
            machine.version = Some(kubelet.to_owned());
        }
    });
    let (plan, _) = world.dry_run();
    assert_eq!(plan.actions, []);
    assert_eq!(plan.blockers[0].reason, Reason::VersionSkew);
}

/// A guest that has always had an older image can still replace its machines.
#[rstest]
#[case("v1.36.3", false)]
#[case("v1.36.4", false)]
#[case("v1.37.2", true)]
fn only_minor_upgrade_requires_matching_image(#[case] version: &str, #[case] expected: bool) {
    let mut observed = settled(prod().build()).observe();
    if let Probe::Known(guest) = &mut observed.guest {
        for node in guest.nodes.values_mut() {
            "v1.35.4".clone_into(&mut node.kubelet_version);
        }
    }
    let cluster = prod()
        .with(|spec| version.clone_into(&mut spec.version))
        .build();
    let desired = Desired::parse(&cluster, &Settings::default()).unwrap();
    assert_eq!(is_minor_upgrade(&desired, &observed), expected);
}

#[rstest]
#[case::surge(4, ["3.5.24", "3.5.21", "3.5.24"], "v1.34.1", true)]
#[case::delete_first(3, ["3.5.21"; 3], "v1.34.1", true)]
#[case::recent_etcd(4, ["3.5.24"; 3], "v1.34.1", false)]
#[case::already_begun(4, ["3.5.21", "3.5.21", "3.6.4"], "v1.34.1", false)]
#[case::the_way_out(4, ["3.5.21"; 3], "v1.33.6", false)]
fn old_etcd_holds_the_upgrade_to_v1_34(
    #[case] hosts: usize,
    #[case] members: [&str; 3],
    #[case] version: &str,
    #[case] is_held: bool,
) {
    let old = prod().with(|spec| "v1.33.2".clone_into(&mut spec.version));
    let mut world = super::world(old.build());
    world.infra_mut().hosts.truncate(hosts);
    assert!(world.run_until_settled(super::MAX_TICKS));
    world.edit(|cluster| version.clone_into(&mut cluster.spec.version));
    // Reserves the surge machine's name, and taints the Nodes.
    world.reconcile(guestcluster_simulator::world::ReconcileFault::None);
    let mut observed = world.observe();
    if let Probe::Known(etcd) = &mut observed.etcd {
        for (member, version) in etcd.members.iter_mut().zip(members) {
            member.version = Some(version.to_owned());
        }
    }
    let (plan, status) = world.dry_run_with(&observed);
    let creates = plan.actions.iter().any(|a| a.kind() == "Create");
    let removes = plan.removals.is_some_and(|machines| !machines.is_empty());
    assert_eq!(creates || removes, !is_held, "{:?}", plan.actions);
    let is_reported = status.conditions.iter().any(|c| {
        c.type_ == "Stalled" && c.reason == "VersionSkew" && c.message.contains("etcd 3.5.21")
    });
    assert_eq!(is_reported, is_held, "{:#?}", status.conditions);
}

#[rstest]
#[case::surge(4)]
#[case::delete_first(3)]
fn up_to_date_waits_for_kube_proxy(#[case] hosts: usize) {
    let mut world = super::world(prod().with(|spec| spec.workers.clear()).build());
    world.infra_mut().hosts.truncate(hosts);
    assert!(world.run_until_settled(super::MAX_TICKS));
    let with_pods = |world: &World, updated, available| {
        let mut observed = world.observe();
        if let Probe::Known(guest) = &mut observed.guest {
            let pods = guest.kube_proxy.insert(PodCounts::default());
            (pods.desired, pods.updated, pods.available) = (3, updated, available);
        }
        condition(&world.dry_run_with(&observed).1, "UpToDate")
    };
    // Outside a rollout, as when a Node is added.
    assert_has(&with_pods(&world, 2, 2), "True");

    world.edit(|cluster| cluster.spec.version = "v1.36.4".into());
    assert!(world.run_until(super::MAX_TICKS, |world, plan| {
        assert!(!world.is_up_to_date(), "{}", world.log());
        plan.actions.iter().any(|a| a.kind() == "UpgradeAddons")
    }));
    world.advance(10);
    assert_has(&with_pods(&world, 1, 3), "False AddonsOutdated");
    assert_has(&with_pods(&world, 3, 2), "False AddonsOutdated");
    assert_has(&with_pods(&world, 3, 3), "True");

    let mut unreachable = world.observe();
    unreachable.guest = Probe::Unreachable("timeout".to_owned());
    assert_has(
        &condition(&world.dry_run_with(&unreachable).1, "UpToDate"),
        "False",
    );
    world.edit(|cluster| cluster.spec.paused = true);
    assert_has(&with_pods(&world, 1, 3), "False AddonsOutdated");
}

#[rstest]
#[case::outdated(true, 1, 3, 0, false)]
#[case::restarting(true, 3, 2, 0, false)]
#[case::done(true, 3, 3, 0, true)]
#[case::stuck(true, 1, 2, 5, true)]
#[case::no_service(false, 1, 2, 0, true)]
fn workers_behind_load_balancers_are_drained_after_kube_proxy(
    #[case] has_service: bool,
    #[case] updated: u32,
    #[case] available: u32,
    #[case] minutes: i64,
    #[case] drains: bool,
) {
    let mut world = load_balancers::with_service(load_balancers::two_workers(), &json!({}));
    if !has_service {
        world.services_mut().clear();
    }
    load_balancers::run(&mut world);
    world.edit(|cluster| cluster.spec.version = "v1.36.4".into());
    super::until(&mut world, |world| {
        world.status().workers[0]
            .machines
            .iter()
            .any(|m| m.leaving.is_some())
    });
    world.skip(k8s_openapi::jiff::SignedDuration::from_mins(minutes));
    let mut observed = world.observe();
    if let Probe::Known(guest) = &mut observed.guest {
        let pods = guest.kube_proxy.insert(PodCounts::default());
        (pods.desired, pods.updated, pods.available) = (3, updated, available);
    }
    let (plan, _) = world.dry_run_with(&observed);
    assert_eq!(
        plan.actions.iter().any(|a| a.kind() == "SetDrain"),
        drains,
        "{plan:?}"
    );
    assert_eq!(
        plan.blockers
            .iter()
            .any(|h| h.message.contains("kube-proxy")),
        !drains
    );
}
