use guestcluster_planner::model::observed::{Meta, Secret, Service, Slice, Vmi};

use super::*;

#[test]
fn dials_adopted_member_at_pod_ip() {
    let vmi = |adopted| Vmi {
        meta: Meta {
            pool: Some("cp".to_owned()),
            adopted,
            ..Meta::default()
        },
        phase: "Running".to_owned(),
        address: Some("10.0.0.1".to_owned()),
        ..Vmi::default()
    };
    let mut observed = Observed::default();
    observed
        .secrets
        .insert("a-etcd".to_owned(), Secret::default());
    observed.vmis = [
        ("a-cp-x7k2p".to_owned(), vmi(true)),
        ("a-cp-1".to_owned(), vmi(false)),
    ]
    .into();
    let target = |observed: &Observed, name: &str| {
        let targets = etcd_endpoints(&NamespacedName::new("n", "a"), observed);
        let target = targets.get(name).map(|member| member.key.clone());
        target.map(|target| (target.url, target.server_name))
    };
    let url = || "https://10.0.0.1:2379".to_owned();
    assert_eq!(target(&observed, "a-cp-x7k2p"), Some((url(), None)));
    // The deleted Service is recreated with the address that etcd reports.
    let by_name = Some("a-cp-1".to_owned());
    assert_eq!(target(&observed, "a-cp-1"), Some((url(), by_name)));
    observed
        .services
        .insert("a-cp-1".to_owned(), Service::default());
    assert_eq!(
        target(&observed, "a-cp-1"),
        None,
        "the Service has no endpoints"
    );
}

#[test]
fn dials_member_at_routed_service_ip() {
    let control_plane = || Meta {
        pool: Some("cp".to_owned()),
        ..Meta::default()
    };
    let service = |meta, ip: &str| Service {
        meta,
        cluster_ip: Some(ip.to_owned()),
        ..Service::default()
    };
    let running = || Vmi {
        phase: "Running".to_owned(),
        address: Some("10.0.0.1".to_owned()),
        ..Vmi::default()
    };
    let slice = |address: &str| Slice {
        addresses: vec![address.to_owned()],
        ..Slice::default()
    };
    let mut observed = Observed::default();
    observed
        .secrets
        .insert("a-etcd".to_owned(), Secret::default());
    observed.services = [
        ("a-cp-1".to_owned(), service(control_plane(), "10.98.0.1")),
        ("a-cp-2".to_owned(), service(control_plane(), "10.98.0.2")),
        ("a-cp-3".to_owned(), service(control_plane(), "10.98.0.4")),
        ("a-api".to_owned(), service(Meta::default(), "10.98.0.3")),
    ]
    .into();
    observed.vmis = [
        ("a-cp-1".to_owned(), running()),
        ("a-cp-3".to_owned(), running()),
        ("a-api".to_owned(), running()),
    ]
    .into();
    observed.slices = [
        ("a-cp-1".to_owned(), slice("10.0.0.1")),
        ("a-cp-3".to_owned(), slice("10.0.0.7")),
    ]
    .into();
    let targets = etcd_endpoints(&NamespacedName::new("n", "a"), &observed);
    assert_eq!(targets.keys().collect::<Vec<_>>(), ["a-cp-1"]);
    assert_eq!(targets["a-cp-1"].key.url, "https://10.98.0.1:2379");
}
