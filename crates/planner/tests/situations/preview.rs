//! Previews agree with what the simulated operator then does.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod losses;

use guestcluster_api::spec::{CapacityPolicy, GuestCluster, GuestClusterSpec};
use guestcluster_planner::fleet::preview::{Change, Operation, Preview, preview};
use guestcluster_planner::model::action::{Action, Kind};
use guestcluster_planner::model::desired::{Desired, Settings};
use guestcluster_simulator::build::cluster;
use guestcluster_simulator::world::{ReconcileFault, World};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use rstest::rstest;
use serde_json::json;

use super::{MAX_TICKS, settled, world};

type Edit = fn(&mut GuestClusterSpec);

fn guest() -> GuestCluster {
    cluster("prod")
        .control_plane(3)
        .workers("a", 5)
        .workers("b", 1)
        .build()
}

/// Makes the edit, and returns its previews with and without the observed state.
fn apply(world: &mut World, edit: impl FnOnce(&mut GuestClusterSpec)) -> [Preview; 2] {
    let parse =
        |world: &World| Desired::parse(world.cluster().unwrap(), &Settings::default()).unwrap();
    let (current, status) = (parse(world), world.status());
    world.edit(|cluster| edit(&mut cluster.spec));
    [Some(&world.observe()), None].map(|observed| {
        preview(
            &Change {
                current: Some(&current),
                desired: &parse(world),
                status: &status,
                observed,
            },
            world.now(),
        )
    })
}

#[test]
fn follows_a_required_spread() {
    let spread = json!({ "topologyKey": "topology.kubernetes.io/zone", "policy": "Required" });
    let spread = serde_json::from_value(spread).unwrap();
    let mut world = settled(guest());
    let [observed, unobserved] =
        apply(&mut world, |spec| spec.workers[0].placement.spread = spread);
    assert_eq!(unobserved.blockers, [""; 0]);
    assert_happens(&mut world, &[observed]);
}

/// Runs the operator, and compares each pool's steps with the previews.
fn assert_happens(world: &mut World, previews: &[Preview]) {
    let (mut actual, mut quiet_ticks) = (Vec::new(), 0);
    for _ in 0..MAX_TICKS {
        let actions = world.reconcile(ReconcileFault::None).actions;
        quiet_ticks = if actions.is_empty() {
            quiet_ticks + 1
        } else {
            0
        };
        if quiet_ticks > 40 {
            break;
        }
        for action in actions {
            match action {
                // A preview lists a machine when it may join.
                Action::WriteUserData(data) if !data.waits() => {
                    actual.push((Operation::Create, data.machine));
                }
                Action::IssueToken { machine, .. } => actual.push((Operation::Create, machine)),
                Action::Delete { object, .. } if object.kind == Kind::VirtualMachine => {
                    actual.push((Operation::Delete, object.name));
                }
                _ => {}
            }
        }
        world.advance(1);
    }
    let pool = |step: &(Operation, String)| step.1.rsplit_once('-').unwrap().0.to_owned();
    actual.sort_by_key(pool);
    for preview in previews {
        let mut steps: Vec<_> = preview
            .steps
            .iter()
            .map(|step| (step.action, step.machine.clone()))
            .collect();
        steps.sort_by_key(pool);
        assert_eq!(steps, actual, "{:?}", preview.blockers);
        assert_eq!(
            preview.blockers.is_empty(),
            world.is_ready() && world.is_up_to_date(),
            "{:?}",
            preview.blockers
        );
    }
}

#[rstest]
#[case::in_place(0, |s: &mut GuestClusterSpec| s.deletion.protected = Some(true))]
#[case::upgrade(18, |s: &mut GuestClusterSpec| s.version = "v1.36.4".into())]
#[case::downgrade(0, |s: &mut GuestClusterSpec| s.version = "v1.35.0".into())]
#[case::one_pool(10, |s: &mut GuestClusterSpec| s.workers[0].machine.cpu = 2)]
#[case::scale_up(2, |s: &mut GuestClusterSpec| s.workers[1].replicas = 3)]
#[case::scale_down(3, |s: &mut GuestClusterSpec| s.workers[0].replicas = 2)]
#[case::shrink_control_plane(2, |s: &mut GuestClusterSpec| s.control_plane.replicas = 1)]
#[case::rename_pool(2, |s: &mut GuestClusterSpec| s.workers[1].name = "c".into())]
#[case::san(6, |s: &mut GuestClusterSpec| s.control_plane.endpoint.cert_sans.push("a.example.com".into()))]
#[case::endpoint(18, |s: &mut GuestClusterSpec| s.control_plane.endpoint.host = Some("a.example.com".into()))]
#[case::resize_and_shrink(7, |s: &mut GuestClusterSpec| (s.workers[0].replicas, s.workers[0].machine.cpu) = (2, 2))]
fn predicts_edit(#[case] steps: usize, #[case] edit: Edit) {
    let mut world = settled(guest());
    let previews = apply(&mut world, edit);
    assert_happens(&mut world, &previews);
    assert_eq!(previews[0].steps.len(), steps);
}

#[test]
fn predicts_creation_and_rollout_after() {
    let mut world = world(guest());
    let previews = apply(&mut world, |_| {});
    assert_happens(&mut world, &previews);
    let now = world.now();
    let previews = apply(&mut world, |spec| spec.rollout_after = Some(Time(now)));
    assert_eq!(previews[0].steps.len(), 18);
    assert_happens(&mut world, &previews);
}

#[rstest]
#[case::no_spare_host(3, CapacityPolicy::Warn)]
#[case::enforced(4, CapacityPolicy::Enforce)]
fn predicts_delete_first(#[case] hosts: usize, #[case] policy: CapacityPolicy) {
    let mut world = world(guest());
    world.set_n_plus_one(true);
    world.infra_mut().hosts.truncate(hosts);
    assert!(world.run_until_settled(MAX_TICKS));
    let [preview, _] = apply(&mut world, |spec| {
        (spec.control_plane.machine.cpu, spec.capacity_policy) = (2, policy);
    });
    assert_eq!(preview.steps[0].action, Operation::Delete);
    assert_happens(&mut world, &[preview]);
}

#[rstest]
#[case::size(|spec: &mut GuestClusterSpec| spec.workers[0].machine.cpu = 2, true)]
#[case::rename(|spec: &mut GuestClusterSpec| spec.workers[1].name.push('2'), true)]
#[case::growth(|spec: &mut GuestClusterSpec| spec.workers[1].replicas = 2, false)]
fn names_the_freeze_that_an_edit_waits_for(#[case] edit: Edit, #[case] waits: bool) {
    let mut world = settled(guest());
    world.step(guestcluster_simulator::world::Step::CloseWindow(true));
    for preview in apply(&mut world, edit) {
        let is_named = preview.notes.iter().any(|note| note.contains("is frozen"));
        assert_eq!(is_named, waits, "{:?}", preview.notes);
    }
}

#[test]
fn predicts_blocked_rollout() {
    let mut world = settled(guest());
    let [preview, _] = apply(&mut world, |spec| spec.workers[0].machine.cpu = 64);
    assert!(preview.blockers[0].contains("does not fit"));
    assert_happens(&mut world, &[preview]);
}

#[test]
fn quota_admits_each_surge_but_not_two_more_machines() {
    let mut world = settled(guest());
    let quota =
        json!({ "spec": { "hard": { "pods": "10" } }, "status": { "used": { "pods": "9" } } });
    world
        .infra_mut()
        .quotas
        .insert("q".into(), serde_json::from_value(quota).unwrap());
    let [rollout, _] = apply(&mut world.clone(), |spec| spec.workers[0].machine.cpu = 2);
    assert_eq!((rollout.steps.len(), rollout.blockers.len()), (10, 0));
    let [growth, _] = apply(&mut world, |spec| spec.workers[1].replicas = 3);
    assert_eq!(
        growth.blockers,
        ["prod-b-3 cannot start: ResourceQuota q is short of pods by 1"]
    );
}

#[rstest]
#[case("v1.37.2", ["r/n:2", "r/gpu:1"], &["spec.workers[b].image"])]
#[case("v1.36.9", ["r/n:1", "r/gpu:2"], &["spec.image"])]
#[case("v1.37.2", ["r/n:2", "r/n:1"], &["spec.workers[b].image"])]
#[case("v1.36.3", ["r/n:v1.37.2@sha256:0", "r/gpu:1"], &["spec.image"])]
#[case("v1.37.2", ["r/n:v1.37.2", "r/gpu:v1.2.0"], &[])]
#[case("v1.36.3", ["r/n:2", "r/gpu:1"], &[])]
fn warns_of_images_of_another_version(
    #[case] version: &str,
    #[case] images: [&str; 2],
    #[case] fields: &[&str],
) {
    let set = |spec: &mut GuestClusterSpec, version: &str, images: [&str; 2]| {
        let [common, own] =
            images.map(|name| serde_json::from_value(json!({ "registry": name })).unwrap());
        (spec.version, spec.image, spec.workers[1].image) = (version.to_owned(), common, Some(own));
    };
    let mut before = guest();
    set(&mut before.spec, "v1.36.3", ["r/n:1", "r/gpu:1"]);
    for preview in apply(&mut settled(before), |spec| set(spec, version, images)) {
        let notes = preview.notes.iter();
        let named = notes.filter_map(|note| note.strip_prefix("Warning: ")?.split(' ').next());
        assert_eq!(named.collect::<Vec<_>>(), fields);
    }
}

#[rstest]
#[case::surge(4, |s: &mut GuestClusterSpec| s.workers[0].machine.cpu = 2)]
#[case::unavailable(2, |s: &mut GuestClusterSpec| (s.workers[0].machine.cpu, s.workers[0].rollout.max_unavailable) = (2, 2))]
#[case::shrink(2, |s: &mut GuestClusterSpec| s.workers[0].replicas = 1)]
#[case::remove_all(0, |s: &mut GuestClusterSpec| s.workers.clear())]
#[case::rename(4, |s: &mut GuestClusterSpec| s.workers[0].name = "c".into())]
#[case::rename_unavailable(3, |s: &mut GuestClusterSpec| (s.workers[0].name, s.workers[0].rollout.max_unavailable) = ("c".into(), 1))]
#[case::exchange(2, |s: &mut GuestClusterSpec| (s.workers[0].replicas, s.workers[1].replicas) = (0, 2))]
fn predicts_lost_disks_and_fewest_workers(#[case] fewest: u8, #[case] edit: Edit) {
    let mut guest = cluster("prod").workers("a", 3).workers("b", 1).build();
    guest.spec.workers[0].machine.data_disks =
        serde_json::from_value(json!([{ "name": "x" }])).unwrap();
    let mut world = settled(guest);
    let mut disks: Vec<_> = world.observe().disks.into_keys().collect();
    let previews = apply(&mut world, edit);
    let mut usable = usize::MAX;
    for _ in 0..150 {
        // The operator reconciles again as soon as it has acted.
        for _ in 0..8 {
            let is_idle = world.reconcile(ReconcileFault::None).actions.is_empty();
            usable = usable.min(world.usable_workers());
            if is_idle {
                break;
            }
        }
        world.advance(1);
    }
    disks.retain(|disk| disk.ends_with("-data-x") && world.was_removed(disk));
    assert_ne!(disks, [""; 0]);
    assert_eq!(usable, usize::from(fewest));
    for preview in previews {
        assert_eq!(preview.data_disks, disks);
        assert_eq!(
            json!(preview.usable_workers),
            json!({ "today": 4, "fewest": fewest })
        );
    }
}

#[test]
fn renamed_pool_that_cannot_start_costs_no_worker() {
    let [preview, _] = apply(&mut settled(guest()), |spec| {
        (spec.workers[1].name, spec.workers[1].machine.memory) = ("c".into(), "2Ti".into());
    });
    assert_ne!(preview.blockers, [""; 0]);
    assert_eq!(preview.usable_workers.fewest, 6);
}
