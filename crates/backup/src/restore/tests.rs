use std::net::TcpListener;

use super::*;
use crate::archive::Manifest;
use crate::transport::direct_client;

fn error_after(edit: impl FnOnce(&mut Header)) -> String {
    error_with(&["prod-ca"], edit)
}

fn error_with(secrets: &[&str], edit: impl FnOnce(&mut Header)) -> String {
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
    let keys = BTreeMap::from([("tls.key".to_owned(), key_digest(b"key"))]);
    let digests = secrets
        .iter()
        .map(|name| ((*name).to_owned(), keys.clone()));
    check(&header, &task, &digests.collect())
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
fn only_an_unencrypted_backup_may_lack_the_encryption_key() {
    let secrets = ["prod-ca", "prod-encryption"];
    assert_eq!(error_with(&secrets, |_| {}), "");
    let error = error_with(&secrets, |h| {
        h.resources[0]["spec"]["security"] = json!({ "hardened": true });
    });
    assert!(error.contains("Secret prod-encryption"), "{error}");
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
    let pair =
        rcgen::generate_simple_self_signed(["127.0.0.1", "snapshot"].map(str::to_owned)).unwrap();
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
        let client = direct_client(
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
            client.get(&url).send().ok()?.text().ok()
        })
    };
    assert_eq!(get(Some(&tls), "snapshot.db").unwrap(), "data");
    assert_eq!(get(Some(&tls), "revision-bump").unwrap(), "7");
    assert_eq!(get(None, "snapshot.db"), None);
    assert_eq!(get(Some(&self_signed()), "snapshot.db"), None);
}

/// Runs the machines' transfer script on an image that has only `client`.
fn transfer(client: &str, method: &str, file: &Path, port: u16, tls: &Tls) -> bool {
    let root = tempfile::tempdir().unwrap();
    for (name, pem) in [
        ("ca.crt", &tls.ca),
        ("healthcheck-client.crt", &tls.certificate),
        ("healthcheck-client.key", &tls.key),
    ] {
        fs::write(root.path().join(name), pem).unwrap();
    }
    std::os::unix::fs::symlink(format!("/usr/bin/{client}"), root.path().join(client)).unwrap();
    let script = include_str!("../../../bootstrap/src/scripts/transfer.sh")
        .replace("/etc/kubernetes/pki/etcd", root.path().to_str().unwrap())
        .replace("$(seq 30)", "1");
    let mut shell = std::process::Command::new("/bin/sh");
    shell.args(["-c", &script, "transfer", method]).arg(file);
    shell.args(["127.0.0.1", &port.to_string()]);
    shell
        .env("PATH", root.path())
        .output()
        .unwrap()
        .status
        .success()
}

#[test]
#[ignore = "needs tools"]
fn machines_send_and_fetch_a_database_with_either_client() {
    let mut database = vec![7; 1 << 20];
    database[16..20].copy_from_slice(&[0xED, 0xDA, 0x0C, 0xED]);
    let digest = ring::digest::digest(&ring::digest::SHA256, &database);
    for client in ["curl", "python3"] {
        let [pod, machine] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let [db, snapshot] = ["db", SNAPSHOT].map(|name| machine.path().join(name));
        fs::write(&db, &database).unwrap();
        let (tls, listener) = (self_signed(), TcpListener::bind("127.0.0.1:0").unwrap());
        let port = listener.local_addr().unwrap().port();
        let server = {
            let copy = Tls {
                ca: tls.ca.clone(),
                certificate: tls.certificate.clone(),
                key: tls.key.clone(),
            };
            std::thread::spawn(move || {
                let connections = |count| listener.incoming().take(count).flatten();
                let revision = receive(connections(2), &copy, pod.path()).unwrap();
                serve(connections(1), &copy, pod.path(), &|| 0).unwrap();
                revision
            })
        };
        let stranger = Tls {
            ca: tls.ca.clone(),
            ..self_signed()
        };
        assert!(!transfer(client, "PUT", &db, port, &stranger));
        assert!(transfer(client, "PUT", &db, port, &tls));
        assert!(transfer(client, "GET", &snapshot, port, &tls));
        assert!(fs::read(snapshot).unwrap() == [&database, digest.as_ref()].concat());
        assert_eq!(revision_bump(server.join().unwrap(), 2), -200_000);
    }
}

#[test]
fn a_member_that_hangs_up_has_its_own_exit_code() {
    let (dir, member) = (
        tempfile::tempdir().unwrap(),
        TcpListener::bind("127.0.0.1:0").unwrap(),
    );
    let task = SnapshotTask {
        member_url: Some(format!("https://{}", member.local_addr().unwrap())),
        ..SnapshotTask::default()
    };
    std::thread::spawn(move || member.incoming().for_each(drop));
    let error = fetch(&task, &KeyDigests::new(), &self_signed(), dir.path()).unwrap_err();
    assert_eq!(error.failure(), guestcluster_api::PodFailure::NoAnswer);
}
