//! The guest is a real API server.

use guestcluster_envtest::{Server, tools};
use guestcluster_planner::model::volumes::ReclaimPolicy::{Delete, Retain};
use guestcluster_planner::model::volumes::snapshots::Snapshot;
use guestcluster_runtime::apply::Writer;
use serde_json::{Value, json};

use super::*;
use crate::guest::api::Connection;

#[test]
fn deletion_reads_once_and_hibernation_until_it_succeeds() {
    let (start, mut identity) = (monotonic(), Identity::default());
    let failed = PolicyCheck {
        read: Some((start, identity.generation)),
        found: None,
    };
    assert!(!failed.is_due(&identity, false, start));
    assert!(failed.is_due(&identity, true, start));
    assert!(failed.is_due(&identity, false, start + INTERVAL));
    identity.deleting = true;
    assert!(!failed.is_due(&identity, true, start + INTERVAL));
    identity.generation += 1;
    assert!(failed.is_due(&identity, false, start));
}

#[test]
fn finds_the_handle_of_a_provisioned_or_imported_snapshot() {
    let policy = |source: Value, status: Value| {
        let spec = json!({ "driver": DRIVER, "deletionPolicy": "Delete", "source": source });
        let item: Item = serde_json::from_value(json!({ "spec": spec, "status": status })).unwrap();
        item.policy()
    };
    let (volume, snapshot) = (
        json!({ "volumeHandle": "v" }),
        json!({ "snapshotHandle": "s" }),
    );
    let expected = Some(("s".to_owned(), Delete));
    assert_eq!(policy(volume.clone(), snapshot.clone()), expected);
    assert_eq!(policy(snapshot, Value::Null), expected);
    assert_eq!(policy(volume, json!({})), None);
}

#[tokio::test]
#[ignore = "needs tools"]
async fn reads_the_policies_of_the_drivers_volumes() {
    let server = Server::start(&tools(), &std::env::temp_dir()).await;
    let (client, mut observed) = (server.admin(), Observed::default());
    for (name, driver, handle, policy) in [
        ("a", DRIVER, "deleted", "Delete"),
        ("b", DRIVER, "shared", "Retain"),
        ("c", DRIVER, "shared", "Delete"),
        ("d", DRIVER, "foreign", "Retain"),
        ("e", "example.com", "deleted", "Retain"),
    ] {
        let volume = json!({ "metadata": { "name": name }, "spec": {
            "capacity": { "storage": "1Gi" }, "accessModes": ["ReadWriteOnce"],
            "csi": { "driver": driver, "volumeHandle": handle },
            "persistentVolumeReclaimPolicy": policy,
        }});
        let request = http::Request::post(VOLUMES).header("Content-Type", "application/json");
        let request = request.body(volume.to_string().into_bytes()).unwrap();
        client.request_text(request).await.unwrap();
    }
    for name in ["deleted", "shared", "unclaimed"] {
        let volumes = &mut observed.csi.data_volumes;
        volumes.entry(name.to_owned()).or_default();
    }
    // The server does not serve VolumeSnapshotContents.
    observed.csi.snapshots = Some([("s".to_owned(), Snapshot::default())].into());
    let guest = GuestApi {
        connection: Connection::Client(client),
        calls: &Writer::new("test", Duration::from_secs(60)),
    };
    let expected = [("deleted", Delete), ("shared", Retain)];
    assert_eq!(
        read(&guest, &observed).await.unwrap(),
        expected.map(|(name, one)| (name.to_owned(), one)).into()
    );
}

#[tokio::test(start_paused = true)]
async fn the_read_at_deletion_outlasts_a_brief_failure() {
    for is_last in [true, false] {
        let mut codes = [503, 200].into_iter();
        let service = tower::service_fn(move |_: http::Request<kube::client::Body>| {
            let body = json!({ "metadata": {}, "items": [] })
                .to_string()
                .into_bytes();
            let response = http::Response::builder().status(codes.next().unwrap());
            std::future::ready(response.body(kube::client::Body::from(body)))
        });
        let guest = GuestApi {
            connection: Connection::Client(kube::Client::new(service, "default")),
            calls: &Writer::new("test", Duration::from_secs(60)),
        };
        let found = read_last(&guest, &Observed::default(), is_last).await;
        assert_eq!(found.is_ok(), is_last);
    }
}
