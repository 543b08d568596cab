//! When add-ons are synced, and how they are reported.

use guestcluster_api::spec::AddonManifest;
use guestcluster_api::spec::{GuestClusterSpec, Volumes};
use guestcluster_api::status::{AddonPhase, AddonStatus, GuestClusterStatus};
use guestcluster_planner::features::addons::inventory::ObjectId;
use guestcluster_planner::features::addons::readiness::waiting_for;
use guestcluster_planner::model::observed::{Observed, Probe};
use guestcluster_simulator::world::World;
use rstest::rstest;
use serde_json::{Value, json};

use crate::situations::{prod, settled, until};

fn guest() -> World {
    let addon = AddonManifest {
        name: "web".to_owned(),
        config_map: Some("v1".to_owned()),
        ..AddonManifest::default()
    };
    settled(
        prod()
            .with(|spec| spec.addons.manifests = vec![addon])
            .build(),
    )
}

fn synced(world: &World, phase: AddonPhase) -> Observed {
    let addons = world
        .status()
        .addons
        .into_iter()
        .map(|addon| AddonStatus { phase, ..addon });
    Observed {
        addons: Some(addons.collect()),
        ..world.observe()
    }
}

fn reason(status: &GuestClusterStatus, type_: &str) -> String {
    let conditions = status.conditions.iter().filter(|c| c.type_ == type_);
    conditions.map(|c| &*c.reason).collect()
}

#[test]
fn failed_addon_affects_neither_ready_nor_repair() {
    let mut world = guest();
    let (_, status) = world.dry_run_with(&synced(&world, AddonPhase::Failed));
    assert_eq!(reason(&status, "AddonsReady"), "AddonFailed");
    assert_eq!(reason(&status, "Ready"), "Available");
    world.break_node("prod-general-1");
    until(&mut world, |world| {
        assert_eq!(
            world.dry_run_with(&synced(world, AddonPhase::Failed)).0,
            world.dry_run().0
        );
        world.is_ready() && world.running().contains(&"prod-general-2".to_owned())
    });
}

#[test]
fn paused_or_unreachable_guest_is_not_synced() {
    let mut world = guest();
    assert!(world.dry_run().0.addons.is_some());
    let guest = Probe::Unreachable("timeout".to_owned());
    let (plan, status) = world.dry_run_with(&Observed {
        guest,
        ..world.observe()
    });
    assert_eq!(plan.addons, None);
    assert_eq!(reason(&status, "AddonsReady"), "GuestUnreachable");
    world.edit(|cluster| cluster.spec.paused = true);
    assert_eq!(world.dry_run().0.addons, None);
}

#[test]
fn edited_addon_is_not_ready_until_synced_again() {
    let mut world = guest();
    let observed = synced(&world, AddonPhase::Ready);
    assert_eq!(
        reason(&world.dry_run_with(&observed).1, "AddonsReady"),
        "Available"
    );
    world.edit(|cluster| cluster.spec.addons.manifests[0].config_map = Some("v2".to_owned()));
    assert_eq!(
        reason(&world.dry_run_with(&observed).1, "AddonsReady"),
        "AddonProgressing"
    );
}

#[test]
fn last_addon_stays_in_status_until_pruned() {
    let mut world = guest();
    let without_addons = |spec: &mut GuestClusterSpec| {
        spec.addons.manifests.clear();
        (spec.addons.metrics_server, spec.volumes) = (Some(false), Some(Volumes::default()));
    };
    world.edit(|cluster| without_addons(&mut cluster.spec));
    world.run_until(5, |_, _| false);
    let (plan, status) = world.dry_run();
    assert_eq!(plan.addons.unwrap().addons, []);
    assert_eq!(status.addons[0].message, "not pruned yet");
    let pruned = Observed {
        addons: Some(Vec::new()),
        ..world.observe()
    };
    assert_eq!(
        reason(&world.dry_run_with(&pruned).1, "AddonsReady"),
        "NoAddons"
    );
    let plain = settled(prod().with(without_addons).build());
    assert_eq!(plain.dry_run().0.addons, None);
}

#[test]
fn mtu_is_a_variable_once_known() {
    let mut world = guest();
    assert!(
        !world
            .dry_run()
            .0
            .addons
            .unwrap()
            .variables
            .contains_key("MTU")
    );
    world.edit(|cluster| cluster.spec.network.mtu.machine = Some(1400));
    assert_eq!(
        world.dry_run().0.addons.unwrap().variables["POD_MTU"],
        "1350"
    );
}

#[rstest]
#[case(json!({}), None)]
#[case(json!({ "availableReplicas": null }), Some("Deployment n/a has 0 of 1 Pods available"))]
#[case(json!({ "observedGeneration": 1 }), Some("Deployment n/a is rolling out"))]
#[case(json!({ "replicas": 2 }), Some("Deployment n/a is rolling out"))]
fn deployment_is_ready_once_rolled_out(#[case] change: Value, #[case] expected: Option<&str>) {
    let [group, kind, namespace, name] = ["apps", "Deployment", "n", "a"].map(str::to_owned);
    let mut live = json!({
        "metadata": { "generation": 2 }, "spec": { "replicas": 1 },
        "status": { "observedGeneration": 2, "replicas": 1, "updatedReplicas": 1, "availableReplicas": 1 },
    });
    json_patch::merge(&mut live["status"], &change);
    assert_eq!(
        waiting_for(
            &ObjectId {
                group,
                kind,
                namespace,
                name
            },
            &live
        )
        .as_deref(),
        expected
    );
}

#[test]
fn addon_waits_until_no_old_api_server_runs() {
    let mut world = guest();
    let is_held = |world: &World| {
        world
            .dry_run()
            .0
            .addons
            .is_none_or(|request| request.held == ["web"])
    };
    world.edit(|cluster| cluster.spec.addons.manifests[0].after_upgrade = true);
    assert!(!is_held(&world));
    world.step(guestcluster_simulator::world::Step::Upgrade(4));
    until(&mut world, |world| !is_held(world));
    let running = world.running();
    assert_eq!(
        running[..4],
        ["prod-cp-4", "prod-cp-5", "prod-cp-6", "prod-general-1"]
    );
}
