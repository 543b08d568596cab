//! What the plugin reads from hosts of two CPU architectures.

use std::convert::Infallible;

use guestcluster_api::spec::GuestCluster;
use guestcluster_api::status::{GuestClusterStatus, MachineStatus};
use guestcluster_planner::facts::n_plus_one;
use guestcluster_planner::manifests::{template_hash, virtual_machine};
use guestcluster_planner::model::n_plus_one::Feasibility;
use kube::client::Body;
use rstest::rstest;
use serde_json::{Value, json};

use super::*;

fn guest() -> GuestCluster {
    let mut guest = guestcluster_simulator::build::cluster("g").build();
    let mut status = GuestClusterStatus::default();
    status.control_plane.machines.push(MachineStatus {
        name: "g-cp-1".to_owned(),
        ..MachineStatus::default()
    });
    guest.status = Some(status);
    guest
}

fn host(name: &str, architecture: &str) -> Value {
    json!({
        "metadata": { "name": name, "labels": {
            "kubevirt.io/schedulable": "true", "kubevirt.io/cpumanager": "true", "kubernetes.io/arch": architecture,
        } },
        "status": {
            "allocatable": { "cpu": "64", "memory": "256Gi", "pods": "110" },
            "conditions": [{ "type": "Ready", "status": "True" }],
        },
    })
}

fn linstor(name: &str, layers: &str) -> Value {
    json!({
        "metadata": { "name": name }, "provisioner": "linstor.csi.linbit.com",
        "parameters": { "linstor.csi.linbit.com/layerList": layers },
    })
}

fn profile(name: &str, default: &str) -> Value {
    let sets = [default, "ReadWriteOnce"]
        .map(|mode| json!({ "accessModes": [mode], "volumeMode": "Block" }));
    json!({ "metadata": { "name": name }, "spec": {}, "status": { "claimPropertySets": sets } })
}

/// The guest runs on the amd64 host `a`. KubeVirt's default has since become arm64.
fn client(spare: &str) -> Client {
    let guest = guest();
    let launcher = json!({
        "metadata": { "namespace": guest.metadata.namespace, "name": "launcher", "labels": {
            labels::KUBEVIRT_APP: labels::KUBEVIRT_LAUNCHER, labels::CLUSTER: "g",
            labels::CLUSTER_UID: guest.metadata.uid, labels::MACHINE: "g-cp-1",
        } },
        "spec": { "nodeName": "a", "containers": [{ "name": "c", "resources": { "requests": { "cpu": "2" } } }] },
    });
    let lists = json!({
        "nodes": [host("a", "amd64"), host("b", spare)],
        "pods": [launcher],
        "guestclusters": [guest],
        "storageclasses": [linstor("local", "storage"), linstor("replicated", "drbd storage"), linstor("patched", "storage")],
        "storageprofiles": [profile("local", "ReadWriteMany"), profile("replicated", "ReadWriteMany"), profile("patched", "ReadWriteOnce")],
        "kubevirts": [{ "metadata": { "name": "k" }, "spec": {}, "status": { "defaultArchitecture": "arm64" } }],
    });
    let server = tower::service_fn(move |request: http::Request<Body>| {
        let is_for_capi = request.uri().query().unwrap().contains("capk");
        let items = lists.get(request.uri().path().rsplit('/').next().unwrap());
        let items = items.filter(|_| !is_for_capi).cloned().unwrap_or(json!([]));
        let list = json!({ "metadata": { "resourceVersion": "1" }, "items": items }).to_string();
        async move { Ok::<_, Infallible>(http::Response::new(Body::from(list.into_bytes()))) }
    });
    Client::new(server, "default")
}

async fn snapshot(spare: &str) -> Snapshot {
    Snapshot::read(&client(spare)).await.unwrap()
}

#[tokio::test]
async fn a_preview_sees_the_hosts_and_what_the_guest_holds() {
    let (guest, client, snapshot) = (guest(), client("amd64"), snapshot("amd64").await);
    let desired = Desired::parse(&guest, &Settings::default()).unwrap();
    let guest = guest.into();
    let snapshot = snapshot.with_guests(&client, None).await.unwrap();
    let infra = snapshot.observe(&guest, &desired, Arc::default()).infra;
    let hosts: Vec<_> = infra.hosts.iter().map(|host| &host.name).collect();
    assert_eq!(hosts, ["a", "b"]);
    let held: Vec<_> = infra.allocations.iter().map(|held| &held.machine).collect();
    assert_eq!(held, ["g-cp-1"]);
    let mut profiles = infra.storage_profiles;
    profiles.retain(|_, modes| !modes.is_empty());
    assert!(
        profiles.keys().eq(["patched", "replicated"]),
        "{profiles:?}"
    );
}

#[rstest]
#[case("amd64", true)]
#[case("arm64", false)]
#[tokio::test]
async fn only_hosts_of_the_same_architecture_are_spare(#[case] spare: &str, #[case] fits: bool) {
    let snapshot = snapshot(spare).await;
    let result = &n_plus_one::analyze(&snapshot.fleet, &snapshot.hosts, &snapshot.usage).hosts["a"];
    assert_eq!(*result == Feasibility::Fits, fits, "{result:?}");
}

#[tokio::test]
async fn new_guest_gets_the_default_architecture_and_the_same_vms() {
    let guest = guestcluster_simulator::build::cluster("new").build();
    let mut desired = Desired::parse(&guest, &Settings::default()).unwrap();
    let rendered = |desired: &Desired| {
        let pool = &desired.pools[0];
        let vm = virtual_machine(desired, pool, "new-cp-1", None);
        (template_hash(desired, pool), vm.body)
    };
    let before = rendered(&desired);
    snapshot("arm64").await.select_architecture(&mut desired);
    let selector = &desired.pools[0].requirements.node_selector;
    assert_eq!(selector["kubernetes.io/arch"], "arm64");
    assert_eq!(rendered(&desired), before);
}
