//! Spread of etcd disks over storage hosts and zones.

use guestcluster_api::labels;
use guestcluster_api::spec::Disk;
use guestcluster_simulator::build::guest_infra;
use guestcluster_simulator::world::Fault;

use super::{MAX_TICKS, ReconcileFault, World, assert_plan, prod, settled, world};

const HOSTNAME: &str = "kubernetes.io/hostname";

/// Returns a settled guest on six hosts with hostname labels, in three zones.
fn zoned() -> World {
    let mut world = world(prod().build());
    world.infra_mut().hosts = guest_infra(6).hosts;
    for (number, host) in world.infra_mut().hosts.iter_mut().enumerate() {
        let zone = format!("zone-{}", number % 3);
        host.labels.insert(labels::ZONE.to_owned(), zone);
        host.labels.insert(HOSTNAME.to_owned(), host.name.clone());
    }
    assert!(world.run_until_settled(MAX_TICKS), "{}", world.log());
    world
}

/// Pins each control-plane root volume to the hosts with the given label value.
fn pin_roots(world: &mut World, label: &str, values: [&str; 3]) {
    for (number, value) in values.iter().enumerate() {
        let pvc = format!("prod-cp-{}-root", number + 1);
        world.pin_volume(&pvc, label, &[value]);
    }
    world.run_until(5, |_, _| false);
}

/// Status and reason of `StorageSpread`, and the number of disks that share storage.
type Report = (Option<(String, String)>, Option<i32>);

fn reported(world: &World) -> Report {
    let status = world.status();
    let mut all = status.conditions.into_iter();
    let condition = all.find(|c| c.type_ == "StorageSpread");
    let sharing = status.control_plane.disks_sharing_storage;
    (condition.map(|c| (c.status, c.reason)), sharing)
}

fn verdict(status: &str, reason: &str, sharing: Option<i32>) -> Report {
    (Some((status.to_owned(), reason.to_owned())), sharing)
}

#[test]
fn reports_shared_storage_host_without_acting() {
    let mut world = zoned();
    pin_roots(&mut world, HOSTNAME, ["host-1", "host-2", "host-1"]);
    assert_plan!("storage_host_shared", world);
    assert_eq!(
        reported(&world),
        verdict("False", "StorageHostShared", Some(2))
    );
    assert!(world.is_ready(), "the guest must stay ready");
    assert!(world.is_idle(), "nothing is moved");
}

#[test]
fn reports_quorum_in_one_zone() {
    let mut world = zoned();
    pin_roots(&mut world, labels::ZONE, ["zone-0", "zone-0", "zone-2"]);
    assert_plan!("storage_zone_shared", world);
    assert_eq!(
        reported(&world),
        verdict("False", "StorageZoneShared", Some(2))
    );
}

#[test]
fn reports_spread_disks() {
    let mut world = zoned();
    pin_roots(&mut world, HOSTNAME, ["host-1", "host-2", "host-3"]);
    assert_eq!(reported(&world), verdict("True", "DisksSpread", Some(0)));
}

/// Disks cannot be spread if the control plane is restricted to one zone.
#[test]
fn ignores_ineligible_zones() {
    let mut world = zoned();
    pin_roots(&mut world, labels::ZONE, ["zone-0", "zone-0", "zone-0"]);
    for host in &mut world.infra_mut().hosts {
        if host.labels[labels::ZONE] != "zone-0" {
            host.labels.remove("kubevirt.io/schedulable");
        }
    }
    world.reconcile(ReconcileFault::None);
    assert_eq!(reported(&world), verdict("True", "DisksSpread", Some(0)));
}

#[test]
fn volumes_without_affinity_are_unknown() {
    let mut world = zoned();
    assert_eq!(reported(&world), verdict("Unknown", "StorageUnknown", None));
    assert!(world.is_ready());
    world.pin_volume("prod-cp-1-root", HOSTNAME, &["host-1"]);
    world.pin_volume("prod-cp-2-root", HOSTNAME, &["host-2"]);
    world.run_until(5, |_, _| false);
    assert_eq!(reported(&world), verdict("Unknown", "StorageUnknown", None));
}

#[test]
fn keeps_status_while_pvs_are_unavailable() {
    let mut world = zoned();
    pin_roots(&mut world, HOSTNAME, ["host-1", "host-2", "host-1"]);
    let before = world.status();
    world.set(Fault::VolumesHidden, true);
    world.run_until(20, |_, _| false);
    assert_eq!(world.status(), before);
}

#[test]
fn prefers_etcd_disk_over_root_disk() {
    let build = prod().with(|spec| {
        spec.control_plane.machine.etcd_disk = Some(Disk::default());
    });
    let mut world = settled(build.build());
    for host in &mut world.infra_mut().hosts {
        let name = host.name.clone();
        host.labels.insert(HOSTNAME.to_owned(), name);
    }
    pin_roots(&mut world, HOSTNAME, ["host-1", "host-1", "host-1"]);
    let unknown = verdict("Unknown", "StorageUnknown", None);
    assert_eq!(reported(&world), unknown, "root disks hold no etcd");
    for (number, host) in ["host-2", "host-2", "host-3"].iter().enumerate() {
        let pvc = format!("prod-cp-{}-etcd", number + 1);
        world.pin_volume(&pvc, HOSTNAME, &[host]);
    }
    world.run_until(5, |_, _| false);
    assert_eq!(
        reported(&world),
        verdict("False", "StorageHostShared", Some(2))
    );
}
