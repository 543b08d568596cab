//! A backup of a throwaway guest in format version 1. Never regenerate it.

use guestcluster_api::spec::GuestCluster;
use guestcluster_backup::{archive, rehearsal};
use guestcluster_infra::servers::EtcdServer;

use super::{assert_fails, keys, shell, tools};

pub(super) const FILE: &[u8] = include_bytes!("../fixtures/v1.tar.gz.age");
pub(super) const SHA256: &str = "96dc294630eeff5bb175ad83144abfdcc314a45d6a5c64996ca9de9ce9d858f4";

#[test]
fn reads_format_version_1() {
    let header = archive::extract(FILE, &keys(), Some(SHA256), &mut std::io::sink())
        .unwrap()
        .header;
    assert_eq!(
        (
            &*header.manifest.kubernetes_version,
            header.manifest.revision
        ),
        ("v1.36.3", 559)
    );
    let guest = header.object("GuestCluster", "backup").unwrap().clone();
    let guest: GuestCluster = serde_json::from_value(guest).unwrap();
    assert_eq!(guest.status.unwrap().control_plane.last_ordinal, 1);
    assert!(header.object("Secret", "backup-encryption").is_some());
}

#[test]
#[ignore = "needs tools"]
fn rehearsal_accepts_only_the_saved_cluster() {
    let dir = tempfile::tempdir().unwrap();
    rehearsal::fetch(FILE, &keys(), SHA256, dir.path()).unwrap();
    shell(
        dir.path(),
        "etcdutl snapshot restore snapshot.db --data-dir data",
    );
    let verify = |etcd: &EtcdServer| rehearsal::verify(&etcd.plain_url, dir.path());
    let restored = EtcdServer::start(&tools(), Some(&dir.path().join("data"))).unwrap();
    // Leases may expire at any time, so the numbers can vary.
    assert!(verify(&restored).unwrap().starts_with("Restored 38"));
    restored
        .put(
            "/registry/configmaps/kube-system/extension-apiserver-authentication",
            b"other",
        )
        .unwrap();
    assert_fails(verify(&restored), "does not trust the saved CA");
    assert_fails(
        verify(&EtcdServer::start(&tools(), None).unwrap()),
        "revision 1, not 559",
    );
}
