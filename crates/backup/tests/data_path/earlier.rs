//! A GuestClusterBackup that was recreated without its status.

use guestcluster_api::backup::{BackupResult, Earlier, EarlierFile};
use guestcluster_backup::{Store, earlier};
use serde_json::from_value;

use super::version_1::{FILE, SHA256};
use super::{assert_fails, keys};

#[test]
fn finds_the_named_file_or_else_the_newest_of_the_same_name() {
    let dir = tempfile::tempdir().unwrap();
    let store = Store::directory(dir.path());
    let path = |stem: &str| format!("n/g/{stem}.tar.gz.age");
    let put = |stem, bytes: &[u8]| {
        store
            .put(&path(stem), |file| Ok(file.write_all(bytes)?))
            .unwrap();
    };
    let find = |stem| earlier::find(&store, &keys(), &path(stem), Earlier::Newest);
    assert_eq!(find("9Z-weekly").unwrap(), None);
    for (stem, bytes) in [
        ("1Z-weekly", &[][..]),
        ("2Z-weekly", FILE),
        ("3Z-bi-weekly", &[]),
    ] {
        put(stem, bytes);
    }
    let found = find("9Z-weekly").unwrap().unwrap();
    let result: BackupResult = from_value(found.clone()).unwrap();
    assert_eq!((&*result.sha256, result.revision), (SHA256, 559));
    let file: EarlierFile = from_value(found).unwrap();
    assert_eq!(file.file, path("2Z-weekly"));
    assert!(file.cluster_uid.is_some());
    assert_eq!(find("3Z-bi-weekly").unwrap(), None, "its own file");
    assert_fails(find("9Z-bi-weekly"), "choose another name");

    put("4Z-weekly", &[]);
    let named = |stem| {
        earlier::find(
            &store,
            &keys(),
            &path("9Z-weekly"),
            Earlier::Named(path(stem)),
        )
    };
    assert_eq!(named("2Z-weekly").unwrap().unwrap()["sha256"], SHA256);
    assert_fails(
        named("0Z-weekly"),
        "0Z-weekly.tar.gz.age, which cannot be read",
    );
}
