use std::net::TcpListener;

use super::*;
use crate::archive::Manifest;
use crate::transport::Client;

fn error_after(edit: impl FnOnce(&mut Header)) -> String {
    let mut header = Header {
        manifest: Manifest {
            cluster: "prod".to_owned(),
            kubernetes_version: "v1.36.1".to_owned(),
            ..Manifest::default()
        },
        resources: vec![
            json!({
                "apiVersion": "guestcluster.dev/v1alpha1", "kind": "GuestCluster",
                "metadata": { "name": "prod" },
                "spec": { "version": "v1.36.1", "image": { "registry": "node" } },
                "status": { "controlPlane": { "lastOrdinal": 3 } },
            }),
            json!({ "kind": "Secret", "metadata": { "name": "prod-ca" }, "data": { "tls.key": "a2V5" } }),
        ],
    };
    edit(&mut header);
    let task = SnapshotTask {
        version: "v1.36.3".to_owned(),
        spec: [("network.dnsDomain".to_owned(), "cluster.local".to_owned())].into(),
        last_ordinals: [("cp".to_owned(), 3)].into(),
        ..SnapshotTask::default()
    };
    let digests = [(
        "prod-ca".to_owned(),
        [("tls.key".to_owned(), key_digest(b"key"))].into(),
    )];
    check(&header, &task, &digests.into())
        .err()
        .unwrap_or_default()
}

#[test]
fn rejects_backup_of_another_guest() {
    assert_eq!(error_after(|_| {}), "");
    assert!(
        error_after(|h| h.resources[1]["data"]["tls.key"] = json!("eHl6"))
            .contains("another guest")
    );
    assert!(error_after(|h| h.resources.truncate(1)).contains("another guest"));
}

#[test]
fn rejects_backup_that_does_not_fit_the_spec() {
    assert!(
        error_after(|h| h.manifest.kubernetes_version = "v1.35.1".to_owned())
            .contains("minor version")
    );
    for (part, field, value, expected) in [
        (
            "spec",
            "network",
            json!({ "dnsDomain": "a.b" }),
            "dnsDomain: \"a.b\"",
        ),
        (
            "spec",
            "controlPlane",
            json!({ "encryptionAtRest": true }),
            "encryptionAtRest",
        ),
        (
            "status",
            "controlPlane",
            json!({ "lastOrdinal": 4 }),
            "lastOrdinal to 4",
        ),
    ] {
        let error = error_after(|h| h.resources[0][part][field] = value);
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn revision_never_goes_back() {
    let restored =
        |revision, seconds: i64| revision + revision_bump(revision, 1_800_000_000 + seconds);
    let first = restored(500, 0) + 1_000_000;
    let second = restored(first, 60) + 1_000_000;
    assert!(second > first && restored(500, 120) > second);
}

fn self_signed() -> Tls {
    let pair = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    Tls {
        ca: pair.cert.pem().into(),
        certificate: pair.cert.pem().into(),
        key: pair.signing_key.serialize_pem().into(),
    }
}

#[test]
fn reuses_only_a_complete_snapshot() {
    let dir = tempfile::tempdir().unwrap();
    let fetch = || {
        fetch(
            &SnapshotTask::default(),
            &KeyDigests::new(),
            &self_signed(),
            dir.path(),
        )
        .ok()
    };
    fs::write(dir.path().join(SNAPSHOT), "partial").unwrap();
    assert_eq!(fetch(), None);
    fs::write(dir.path().join(REVISION), "42").unwrap();
    assert_eq!(fetch(), Some(42));
}

#[test]
fn serves_only_clients_of_the_etcd_ca() {
    let (tls, dir) = (self_signed(), tempfile::tempdir().unwrap());
    fs::write(dir.path().join(SNAPSHOT), "data").unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let get = |identity: Option<&Tls>, path: &str| {
        let client = Client::new(
            Some(&tls.ca),
            identity.map(|tls| (&*tls.certificate, &*tls.key)),
        )
        .unwrap();
        let url = format!("https://{}/{path}", listener.local_addr().unwrap());
        std::thread::scope(|scope| {
            scope.spawn(|| {
                serve(
                    listener.incoming().take(1).flatten(),
                    &tls,
                    dir.path(),
                    &|| 7,
                )
            });
            let response = client.send(http::Method::GET, &url, "".into(), IO_TIMEOUT);
            response.ok()?.into_body().text().ok()
        })
    };
    assert_eq!(get(Some(&tls), "snapshot.db").unwrap(), "data");
    assert_eq!(get(Some(&tls), "revision-bump").unwrap(), "7");
    assert_eq!(get(None, "snapshot.db"), None);
    assert_eq!(get(Some(&self_signed()), "snapshot.db"), None);
}
