//! Spec parsing, defaults and validation errors.

use guestcluster_api::labels::Role;
use guestcluster_api::spec::{Device, DeviceKind, Profile, Rollout, Taint};
use guestcluster_capacity::Quantity;
use guestcluster_planner::model::desired::{Desired, Settings};
use guestcluster_simulator::build::{ClusterBuilder, cluster, start};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::SignedDuration;
use rstest::rstest;

fn parse(cluster: ClusterBuilder) -> Result<Desired, String> {
    Desired::parse(&cluster.build(), &Settings::default()).map_err(|errors| errors.to_string())
}

fn gpus(count: i32) -> Device {
    Device {
        device_name: "nvidia.com/A10".to_owned(),
        kind: DeviceKind::Gpu,
        count,
    }
}

#[rstest]
#[case::even(cluster("a").control_plane(2), "spec.controlPlane.replicas: must be 1, 3 or 5")]
#[case::none(cluster("a").control_plane(0), "spec.controlPlane.replicas: must be 1, 3 or 5")]
#[case::negative(cluster("a").control_plane(-1), "spec.controlPlane.replicas: must be 1, 3 or 5")]
#[case::memory(
    cluster("a").with(|spec| spec.control_plane.machine.memory = "8G1".to_owned()),
    r#"spec.controlPlane.machine.memory: "8G1" is not a quantity such as 8Gi, 500m or 4"#
)]
#[case::memory_of_a_worker(
    cluster("a").workers("general", 1).with(|spec| spec.workers[0].machine.memory = String::new()),
    r#"spec.workers[general].machine.memory: "" is not a quantity such as 8Gi, 500m or 4"#
)]
#[case::pods(
    cluster("a").with(|spec| spec.network.pod_cidr = "10.0.0.0".to_owned()),
    r#"spec.network.podCIDR: "10.0.0.0" is not an IPv4 CIDR such as 10.200.0.0/16"#
)]
#[case::services(
    cluster("a").with(|spec| spec.network.service_cidr = "fd00::/64".to_owned()),
    r#"spec.network.serviceCIDR: "fd00::/64" is not an IPv4 CIDR such as 10.200.0.0/16"#
)]
#[case::rollout(
    cluster("a").workers("general", 1).with(|spec| spec.workers[0].rollout.max_surge = 0),
    "spec.workers[general].rollout: maxSurge or maxUnavailable must be at least 1"
)]
#[case::label(
    cluster("a").workers("general", 1).with(|spec| {
        spec.workers[0].labels.insert("team".to_owned(), "team a".to_owned());
    }),
    "spec.workers[general].labels: label value `team a` is not at most 63 letters, digits, `-`, `_` or `.`"
)]
#[case::taint(
    cluster("a").workers("general", 1).with(|spec| {
        let taint = Taint { key: "a b".to_owned(), value: None, effect: "NoSchedule".to_owned() };
        spec.workers[0].taints.push(taint);
    }),
    "spec.workers[general].taints: taint key `a b` is not a qualified name such as example.com/pool"
)]
#[case::lab_with_three_replicas(
    cluster("a").control_plane(3).with(|spec| spec.profile = Profile::Lab),
    "spec.controlPlane.replicas: must be 1 for profile Lab"
)]
#[case::dots(
    cluster("a.b"),
    r#"metadata.name: "a.b" cannot be used in hostnames: use at most 30 characters and no dots"#
)]
#[case::long_name(
    cluster("a23456789012345678901234567890x"),
    r#"metadata.name: "a23456789012345678901234567890x" cannot be used in hostnames: use at most 30 characters and no dots"#
)]
#[case::no_device(
    cluster("a").workers("gpu", 1).with(|spec| spec.workers[0].devices = vec![gpus(0)]),
    "spec.workers[gpu].devices: list each device once, with a count from 1 to 16"
)]
#[case::duplicate_device(
    cluster("a").workers("gpu", 1).with(|spec| spec.workers[0].devices = vec![gpus(1), gpus(1)]),
    "spec.workers[gpu].devices: list each device once, with a count from 1 to 16"
)]
fn rejects_invalid_spec(#[case] cluster: ClusterBuilder, #[case] message: &str) {
    assert_eq!(parse(cluster).unwrap_err(), message);
}

#[test]
fn reports_all_errors() {
    let invalid = cluster("a.b").control_plane(4).with(|spec| {
        spec.network.pod_cidr = "x".to_owned();
    });
    assert_eq!(parse(invalid).unwrap_err().matches("; ").count(), 2);
}

#[test]
fn deletion_ignores_invalid_spec() {
    let mut invalid = cluster("a").control_plane(4).build();
    invalid.spec.network.pod_cidr = "x".to_owned();
    invalid.metadata.deletion_timestamp = Some(Time(start()));
    let desired = Desired::parse(&invalid, &Settings::default()).unwrap();
    assert!(desired.identity.deleting);
}

#[test]
fn tenant_defaults_to_namespace() {
    assert_eq!(parse(cluster("a")).unwrap().tenant, "tenant-a");
    let named = cluster("a").with(|spec| spec.tenant = Some("acme".to_owned()));
    assert_eq!(parse(named).unwrap().tenant, "acme");
}

#[test]
fn control_plane_is_first_pool() {
    let desired = parse(
        cluster("a")
            .control_plane(3)
            .workers("b", 2)
            .workers("c", 4),
    )
    .unwrap();
    let pools: Vec<_> = desired
        .pools
        .iter()
        .map(|p| (&*p.name, p.role, p.replicas))
        .collect();
    let expected = [
        ("cp", Role::ControlPlane, 3),
        ("b", Role::Worker, 2),
        ("c", Role::Worker, 4),
    ];
    assert_eq!(pools, expected);
    assert_eq!(
        (desired.control_plane_size(), desired.worker_count()),
        (3, 6)
    );
}

#[test]
fn parses_rollout_and_drain_settings() {
    let limits = |cluster: ClusterBuilder| {
        let desired = parse(cluster).unwrap();
        let pool = desired.pool("b").unwrap();
        let seconds = |wait: Option<SignedDuration>| wait.map(|wait| wait.as_secs());
        let drains = (
            seconds(desired.pools[0].drain_timeout),
            seconds(pool.drain_timeout),
        );
        (pool.max_surge, pool.max_unavailable, drains)
    };
    let plain = cluster("a").workers("b", 2);
    assert_eq!(limits(plain.clone()), (1, 0, (None, None)));
    let custom = plain.with(|spec| {
        spec.control_plane.drain_timeout_seconds = 60;
        spec.workers[0].rollout = Rollout {
            max_surge: 0,
            max_unavailable: 2,
            ..Rollout::default()
        };
        spec.workers[0].drain_timeout_seconds = 300;
    });
    assert_eq!(limits(custom), (0, 2, (Some(60), Some(300))));
}

#[test]
fn emulator_thread_needs_extra_cpu() {
    let isolated = cluster("a").with(|spec| {
        spec.control_plane.machine.cpu = 4;
        spec.control_plane.machine.isolate_emulator_thread = true;
    });
    assert_eq!(parse(isolated).unwrap().pools[0].requirements.cpu.ceil(), 5);
}

#[test]
fn requests_huge_pages_and_devices() {
    let rich = cluster("a").workers("gpu", 1).with(|spec| {
        spec.workers[0].machine.hugepages = Some("2Mi".to_owned());
        spec.workers[0].devices = vec![gpus(2)];
    });
    let desired = parse(rich).unwrap();
    let pool = desired.pool("gpu").unwrap();
    let needs = &pool.requirements;
    assert_eq!(needs.memory, Quantity::default());
    assert_eq!(needs.extended["hugepages-2Mi"], Quantity::units(8 << 30));
    assert_eq!(needs.extended["nvidia.com/A10"], Quantity::units(2));
    let mut plain = pool.clone();
    plain.devices.clear();
    let more = pool.requests().of("memory") - plain.requests().of("memory");
    assert_eq!(more, Quantity::units(1 << 30));
    assert_eq!(pool.requests().of("nvidia.com/A10"), Quantity::units(2));
}
