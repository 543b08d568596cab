//! The guest is a real API server.

use guestcluster_envtest::{Server, tools};
use guestcluster_planner::model::observed::{Guest, Probe};
use guestcluster_runtime::apply::Writer;
use kube::Client;
use serde_json::{Value, json};

use super::*;
use crate::guest::api::Connection;

const ATTACHMENTS: &str = "/apis/storage.k8s.io/v1/volumeattachments";

async fn send(client: &Client, method: &str, path: &str, body: Value) {
    let type_ = if method == "PATCH" {
        "merge-patch+json"
    } else {
        "json"
    };
    let request = http::Request::builder().method(method).uri(path);
    let request = request.header("Content-Type", format!("application/{type_}"));
    let request = request.body(body.to_string().into_bytes()).unwrap();
    client.request_text(request).await.unwrap();
}

async fn attach(client: &Client, pv: &str) {
    let source = json!({ "persistentVolumeName": pv });
    let spec = json!({ "attacher": "csi.kubevirt.io", "nodeName": "m", "source": source });
    send(
        client,
        "POST",
        ATTACHMENTS,
        json!({ "metadata": { "name": pv }, "spec": spec }),
    )
    .await;
    let path = format!("{ATTACHMENTS}/{pv}/status");
    send(
        client,
        "PATCH",
        &path,
        json!({ "status": { "attached": true } }),
    )
    .await;
}

/// Machine `m` has the volumes `renamed`, `mounted` and `unused`, but not `lost`.
async fn restored_guest(client: &Client) -> (Observed, GuestClusterStatus) {
    attach(client, "lost").await;
    attach(client, "static-pv").await;
    let pv = json!({ "metadata": { "name": "static-pv" }, "spec": {
        "capacity": { "storage": "1Gi" }, "accessModes": ["ReadWriteOnce"],
        "csi": { "driver": "csi.kubevirt.io", "volumeHandle": "renamed" },
    }});
    send(client, "POST", "/api/v1/persistentvolumes", pv).await;
    let in_use = json!({ "volumesInUse": ["kubernetes.io/csi/csi.kubevirt.io^mounted"] });
    let node = json!({ "metadata": { "name": "m" }, "status": in_use });
    send(client, "POST", "/api/v1/nodes", node).await;

    let (mut observed, mut guest) = (Observed::default(), Guest::default());
    guest.nodes.entry("m".to_owned()).or_default().ready = true;
    observed.guest = Probe::Known(guest);
    observed.vms.entry("m".to_owned()).or_default();
    let vmi = observed.vmis.entry("m".to_owned()).or_default();
    vmi.phase = "Running".to_owned();
    vmi.hotplugged = ["renamed", "mounted", "unused"].map(str::to_owned).into();
    for volume in ["lost", "renamed", "mounted", "unused"] {
        observed
            .csi
            .data_volumes
            .entry(volume.to_owned())
            .or_default();
    }
    let status = json!({ "restore": { "request": { "id": 1 }, "version": "v1.36.3", "phase": "Completed" } });
    (observed, serde_json::from_value(status).unwrap())
}

#[tokio::test]
#[ignore = "needs tools"]
async fn repairs_only_lasting_and_unchanged_differences() {
    let server = Server::start(&tools(), &std::env::temp_dir()).await;
    let client = server.admin();
    let (observed, status) = restored_guest(&client).await;
    let calls = &Writer::new("test", Duration::from_secs(60));
    let guest = GuestApi {
        connection: Connection::Client(client.clone()),
        calls,
    };
    let (mut check, start) = (AttachmentCheck::default(), monotonic());
    let mut after = async |guest: &GuestApi<'_>, periods: u32| {
        let now = start + GRACE_PERIOD * periods;
        Vec::from_iter(lasting(guest, &observed, &status, &mut check, now).await)
    };
    assert_eq!(after(&guest, 0).await, []);
    let found = after(&guest, 1).await;
    assert_eq!(
        found.iter().map(Mismatch::to_string).collect::<Vec<_>>(),
        [
            "stale VolumeAttachment of lost to m",
            "unused volume unused from VM m"
        ]
    );

    let failing = tower::service_fn(|_: http::Request<kube::client::Body>| async {
        Err::<http::Response<kube::client::Body>, _>(std::io::Error::other("down"))
    });
    let down = GuestApi {
        connection: Connection::Client(Client::new(failing, "n")),
        calls,
    };
    assert_eq!(after(&down, 2).await, []);
    assert_eq!(after(&guest, 3).await, [], "the grace period starts again");

    let label = json!({ "metadata": { "labels": { "changed": "true" } } });
    send(&client, "PATCH", &format!("{ATTACHMENTS}/lost"), label).await;
    let delete = async |mismatch: &Mismatch| match mismatch {
        Mismatch::Stale(attachment) => guest_api::delete_attachment(&guest, attachment).await,
        Mismatch::Orphaned { .. } => panic!("{mismatch}"),
    };
    assert!(delete(&found[0]).await.is_err());
    assert_eq!(after(&guest, 4).await, found[1..]);
    delete(&after(&guest, 5).await[0]).await.unwrap();
    assert_eq!(
        guest_api::attachments(&guest, 1, |_| true)
            .await
            .unwrap()
            .len(),
        1
    );
}
