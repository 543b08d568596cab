//! The CSI driver and the guest's volumes. The simulator runs none of the driver's code.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod reclaim;

use guestcluster_api::requests::Request;
use guestcluster_api::spec::{DiskPolicy, GuestCluster, Volumes};
use guestcluster_planner::manifests::csi::{controller, guest};
use guestcluster_planner::model::action::{Action, Kind};
use guestcluster_planner::model::desired::{Desired, Settings};
use guestcluster_planner::model::observed::{GuestPod, Observed, Predecessor};
use guestcluster_planner::model::pod_ids::PodIds;
use guestcluster_planner::model::volumes::{EXPANSION_GATE, HOTPLUG_GATE, needs_driver};
use guestcluster_simulator::world::World;
use rstest::rstest;
use serde_json::{Value, json};

use super::{MAX_TICKS, prod, settled, until, until_planned};

const NAME: &str = "prod-guest-csi";
const VOLUME: &str = "prod-pv-1";
const WORKER: &str = "prod-general-1";

fn with_classes(classes: &Value) -> GuestCluster {
    let volumes =
        serde_json::from_value(json!({ "enabled": true, "storageClasses": classes })).unwrap();
    prod()
        .control_plane(1)
        .with(|spec| spec.volumes = volumes)
        .build()
}

fn with_attached_volume() -> World {
    let mut world = settled(with_classes(&json!([])));
    world.set_csi_volume(VOLUME, Some(WORKER));
    world
}

fn condition(world: &World, observed: &Observed) -> String {
    let mut conditions = world.dry_run_with(observed).1.conditions.into_iter();
    let found = conditions.find(|c| c.type_ == "VolumesReady").unwrap();
    format!("{}: {}", found.reason, found.message)
}

fn actions(world: &World, observed: &Observed) -> Vec<String> {
    world
        .dry_run_with(observed)
        .0
        .actions
        .iter()
        .map(Action::id)
        .collect()
}

#[test]
fn csi_controller_takes_its_user_from_the_openshift_range() {
    let world = settled(with_classes(&json!([])));
    let mut observed = world.observe();
    let range = [(
        "openshift.io/sa.scc.uid-range".into(),
        "1000680000/10000".into(),
    )];
    observed.infra.pod_ids = PodIds::of_namespace(&range.into());
    let actions = world.dry_run_with(&observed).0.actions;
    let [Action::Apply(deployment)] = &actions[..] else {
        panic!("{actions:?}");
    };
    let context = &deployment.body["spec"]["template"]["spec"]["securityContext"];
    assert_eq!(context["runAsUser"], 1_000_680_000);
}

#[test]
fn csi_controller_attaches_only_to_own_machines() {
    let cluster = with_classes(&json!([]));
    let desired = Desired::parse(&cluster, &Settings::default()).unwrap();
    let role = |observed: &Observed| {
        controller::object(&desired, observed, Kind::Role)
            .unwrap()
            .body
    };
    let observed = settled(cluster).observe();
    assert_eq!(
        role(&observed)["rules"][4]["resourceNames"],
        json!(["prod-cp-1", WORKER])
    );
    assert!(!role(&Observed::default()).to_string().contains("addvolume"));
}

#[test]
fn offers_only_allowed_storage_classes() {
    let cluster = with_classes(&json!([
        { "name": "a", "infraStorageClassName": "ceph" },
        { "name": "b", "infraStorageClassName": "nvme" },
        { "name": "c" },
    ]));
    let mut settings = Settings::default();
    settings.csi.allowed_classes = ["ceph", "unused"].map(str::to_owned).into();
    settings.csi.allow_default_class = false;
    let desired = Desired::parse(&cluster, &settings).unwrap();
    let world = settled(cluster);
    let mut observed = world.observe();
    observed.infra.storage_classes.insert("ceph".to_owned());
    let objects = guest::objects(&desired, &observed).unwrap();
    let classes = objects
        .iter()
        .filter(|object| object["kind"] == "StorageClass");
    let parameters: Value = classes.map(|class| class["parameters"].clone()).collect();
    assert_eq!(
        parameters,
        json!([{ "bus": "scsi", "infraStorageClassName": "ceph" }])
    );
    let deployment = controller::object(&desired, &observed, Kind::Deployment)
        .unwrap()
        .body;
    assert_eq!(
        deployment["spec"]["template"]["spec"]["containers"][0]["env"][0]["value"],
        "allowAll: false\nallowDefault: false\nallowList: [\"ceph\"]\n"
    );
    // The simulator has the default settings.
    assert!(condition(&world, &observed).contains("ceph is not allowed"));
}

#[rstest]
#[case("Available", |o: &mut Observed| o.csi.missing_gates = vec![EXPANSION_GATE])]
#[case("add DeclarativeHotplugVolumes", |o: &mut Observed| o.csi.missing_gates = vec![HOTPLUG_GATE])]
#[case("has no default class", |o: &mut Observed| o.infra.default_storage_class = None)]
#[case("StorageProfile standard", |o: &mut Observed| o.infra.storage_profiles = [("standard".into(), [].into())].into())]
#[case("unavailable: quota", |o: &mut Observed| (o.csi.available, o.csi.failure) = (false, Some("quota".into())))]
#[case("not ready: full", |o: &mut Observed| o.csi.data_volumes.get_mut(VOLUME).unwrap().message = Some("full".into()))]
#[case("NameTaken", |o: &mut Observed| o.name_conflicts = [(NAME.into(), "another".into())].into())]
fn reports_volume_problems(#[case] expected: &str, #[case] change: fn(&mut Observed)) {
    let world = with_attached_volume();
    let mut observed = world.observe();
    change(&mut observed);
    let found = condition(&world, &observed);
    assert!(found.contains(expected), "{found}");
}

#[test]
fn renewed_kubeconfig_restarts_the_controller() {
    let world = with_attached_volume();
    let mut observed = world.observe();
    assert_eq!(actions(&world, &observed), [""; 0]);
    observed.secrets.get_mut(NAME).unwrap().renew_at = Some(world.now());
    assert_eq!(
        actions(&world, &observed),
        [
            format!("IssueCsiKubeconfig Secret {NAME}"),
            format!("Apply Deployment {NAME}")
        ]
    );
}

#[rstest]
#[case::detached(true, 0, 30..60)]
#[case::broken_driver(false, 0, 170..210)]
#[case::drain_timeout(false, 100, 60..130)]
fn removal_waits_for_volumes_to_detach(
    #[case] detaches: bool,
    #[case] drain_timeout: i32,
    #[case] seconds: std::ops::Range<i64>,
) {
    let mut world = with_attached_volume();
    world.edit(|cluster| {
        cluster.spec.workers[0].replicas = 0;
        cluster.spec.workers[0].drain_timeout_seconds = drain_timeout;
    });
    let waits = |world: &World| {
        world
            .dry_run()
            .0
            .blockers
            .iter()
            .any(|blocker| blocker.message.contains("volume prod-pv-1 to detach"))
    };
    until(&mut world, waits);
    let started = world.now();
    let elapsed = |world: &World| world.now().duration_since(started).as_secs();
    until(&mut world, |world| elapsed(world) >= 30);
    assert!(waits(&world));
    if detaches {
        world.set_csi_volume(VOLUME, None);
    }
    until_planned(&mut world, Action::disruptive);
    assert!(seconds.contains(&elapsed(&world)), "{}", elapsed(&world));
    assert!(world.run_until_settled(MAX_TICKS));
    assert!(world.observe().csi.data_volumes.contains_key(VOLUME));
}

#[test]
fn restart_waits_only_briefly_for_the_volume_of_a_pod_that_stays() {
    let mut world = with_attached_volume();
    world.pods_mut(WORKER).push(GuestPod {
        name: "debug".to_owned(),
        standalone: true,
        ..GuestPod::default()
    });
    world.request(Request::Restart, WORKER, true);
    until_planned(&mut world, |action| {
        matches!(action, Action::AnnotateNode(_))
    });
    let started = world.now();
    until_planned(&mut world, Action::disruptive);
    let seconds = world.now().duration_since(started).as_secs();
    assert!((30..60).contains(&seconds), "{seconds}");
}

#[test]
fn disabled_driver_stays_until_the_last_volume_is_gone() {
    let mut world = with_attached_volume();
    world.edit(|cluster| cluster.spec.volumes = Some(Volumes::default()));
    assert!(world.run_until_settled(MAX_TICKS));
    let mut observed = world.observe();
    assert!(condition(&world, &observed).starts_with("VolumesRemain"));
    observed.csi.data_volumes.clear();
    let kinds = [
        "Deployment",
        "RoleBinding",
        "Role",
        "ServiceAccount",
        "Secret",
    ];
    assert_eq!(
        actions(&world, &observed),
        kinds.map(|kind| format!("Delete {kind} {NAME}"))
    );
}

#[rstest]
#[case(DiskPolicy::Delete, &[])]
#[case(DiskPolicy::Retain, &[VOLUME])]
fn volumes_follow_the_deletion_policy(#[case] policy: DiskPolicy, #[case] left: &[&str]) {
    let mut world = with_attached_volume();
    world.edit(|cluster| cluster.spec.deletion.disks = policy);
    world.delete_cluster();
    until_planned(&mut world, |action| *action == Action::RemoveFinalizer);
    let mut names = world.object_names();
    names.retain(|name| !name.contains("guest-image"));
    assert_eq!(names, left);
}

#[rstest]
#[case::retained(|o: &mut Observed| o.csi.data_volumes.get_mut(VOLUME).unwrap().meta.created = "2000-01-01T00:00:00Z".parse().ok())]
#[case::orphaned(|o: &mut Observed| o.predecessor = Some(Predecessor::default()))]
fn deletion_spares_volumes_of_an_earlier_guest(#[case] change: fn(&mut Observed)) {
    let mut world = with_attached_volume();
    world.delete_cluster();
    let delete = format!("Delete DataVolume {VOLUME}");
    until_planned(&mut world, |action| action.id() == delete);
    let mut observed = world.observe();
    assert!(observed.vms.is_empty() && observed.csi.objects.is_empty());
    change(&mut observed);
    let planned = actions(&world, &observed);
    assert!(
        !planned.contains(&delete) && !planned.is_empty(),
        "{planned:?}"
    );
}

fn with_snapshot(for_backup: bool) -> World {
    let mut world = with_attached_volume();
    world.edit(|cluster| cluster.spec.volumes.as_mut().unwrap().snapshots = true);
    assert!(condition(&world, &world.observe()).contains("does not serve VolumeSnapshots"));
    world.snapshot_volumes(for_backup);
    assert!(world.run_until_settled(MAX_TICKS));
    world
}

#[rstest]
#[case::of_the_guest(false, DiskPolicy::Delete, 0)]
#[case::retained(false, DiskPolicy::Retain, 1)]
#[case::of_a_backup(true, DiskPolicy::Delete, 1)]
fn deletion_covers_snapshots(
    #[case] for_backup: bool,
    #[case] policy: DiskPolicy,
    #[case] left: usize,
) {
    let mut world = with_snapshot(for_backup);
    world.edit(|cluster| cluster.spec.deletion.disks = policy);
    world.delete_cluster();
    until(&mut world, |world| world.cluster().is_none());
    assert_eq!(world.observe().csi.snapshots.unwrap().len(), left);
}

#[test]
fn controllers_stay_until_the_last_snapshot_is_deleted() {
    let mut world = with_snapshot(false);
    world.edit(|cluster| cluster.spec.volumes = Some(Volumes::default()));
    world.delete_volume(VOLUME);
    assert!(world.run_until_settled(MAX_TICKS));
    let observed = world.observe();
    assert!(condition(&world, &observed).contains("1 left, such as VolumeSnapshot"));
    let desired = Desired::parse(world.cluster().unwrap(), &Settings::default()).unwrap();
    let deployment = controller::object(&desired, &observed, Kind::Deployment).unwrap();
    assert!(
        deployment
            .body
            .to_string()
            .contains("--snapshot-name-prefix=prod-snap")
    );
    world.delete_volume(&format!("snap.{VOLUME}"));
    until(&mut world, |world| world.observe().csi.objects.is_empty());
}

#[rstest]
#[case::gate(|observed: &mut Observed| observed.csi.missing_gates = vec![HOTPLUG_GATE], "FeatureGateMissing")]
#[case::class(|observed: &mut Observed| observed.infra.default_storage_class = None, "StorageClassNotFound")]
fn a_site_without_volumes_gets_no_driver_unless_it_has_some(
    #[case] remove: fn(&mut Observed),
    #[case] reason: &str,
) {
    let world = settled(prod().control_plane(1).build());
    let desired = Desired::parse(world.cluster().unwrap(), &Settings::default()).unwrap();
    let mut observed = world.observe();
    remove(&mut observed);
    observed
        .csi
        .data_volumes
        .entry(VOLUME.to_owned())
        .or_default();
    assert!(needs_driver(&desired, &observed));
    observed.csi.data_volumes.clear();
    observed.csi.objects.clear();
    let (plan, _) = world.dry_run_with(&observed);
    assert!(
        plan.actions
            .iter()
            .all(|action| !matches!(action, Action::Apply(_)))
    );
    assert!(
        plan.addons
            .unwrap()
            .addons
            .iter()
            .all(|addon| addon.name != "builtin.csi")
    );
    assert!(condition(&world, &observed).starts_with(reason));
}
