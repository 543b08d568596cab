use std::fs;
use std::io::{self, Read};
use std::net::Ipv4Addr;

use guestcluster_api::backup::BackupResult;
use guestcluster_backup::etcd::{Member, Tls};
use guestcluster_backup::task::{Source, open_store};
use guestcluster_backup::{Error, Store, archive};
use guestcluster_infra::servers::{EtcdServer, S3Server};

use super::{IDENTITY, assert_fails, header, keys, noise, shell, tools};

const GOOD: &str = "n/g/1.tar.gz.age";
const NEXT: &str = "n/g/2.tar.gz.age";

fn etcd() -> EtcdServer {
    let etcd = EtcdServer::start(&tools(), None).unwrap();
    etcd.put("greeting", b"hello").unwrap();
    etcd.put("noise", &noise(200_000)).unwrap();
    etcd
}

fn source(etcd: &EtcdServer) -> Source {
    let members = [
        ("broken", format!("{}/broken", etcd.url)),
        ("g-cp-1", etcd.url.clone()),
    ];
    Source {
        members: members.map(|(name, url)| (name.to_owned(), url)).into(),
        tls: Some(Tls::read(etcd.dir()).unwrap()),
        allow_unhealthy: false,
    }
}

fn save(etcd: &EtcdServer, store: &Store, file: &str) -> Result<BackupResult, Error> {
    source(etcd).save(header(), &keys(), store, file)
}

#[track_caller]
fn assert_only_good(store: &Store, good: &BackupResult) {
    let files = store.list("").unwrap();
    let files: Vec<_> = files
        .iter()
        .map(|stored| (&*stored.file, stored.size.cast_signed()))
        .collect();
    assert_eq!(files, [(GOOD, good.size)]);
    archive::extract(
        store.get(GOOD).unwrap(),
        &keys(),
        Some(&good.sha256),
        &mut io::sink(),
    )
    .unwrap();
}

#[test]
#[ignore = "needs backup tools"]
fn stock_tools_restore_a_backup() {
    let (etcd, dir) = (etcd(), tempfile::tempdir().unwrap());
    let result = save(&etcd, &Store::directory(dir.path()), GOOD).unwrap();
    assert_eq!((&*result.machine, result.revision), ("g-cp-1", 3));
    fs::write(dir.path().join("key.txt"), IDENTITY).unwrap();
    shell(
        dir.path(),
        &format!("sha256sum {GOOD} | grep {}", result.sha256),
    );
    shell(dir.path(), &format!("age -d -i key.txt {GOOD} | tar -xz"));
    shell(
        dir.path(),
        "etcdutl snapshot restore snapshot.db --data-dir restored",
    );
    let restored = EtcdServer::start(&tools(), Some(&dir.path().join("restored"))).unwrap();
    let output = restored
        .etcdctl()
        .args(["get", "greeting"])
        .output()
        .unwrap();
    assert_eq!(output.stdout, b"greeting\nhello\n");
}

#[test]
#[ignore = "needs tools"]
fn etcd_failure_leaves_no_file() {
    let (etcd, dir) = (etcd(), tempfile::tempdir().unwrap());
    let store = Store::directory(dir.path());
    let good = save(&etcd, &store, GOOD).unwrap();
    fs::write(dir.path().join("n/g/killed.tar.gz.age.partial"), "x").unwrap();
    // More than the socket buffers hold.
    for key in 0..24 {
        etcd.put(&key.to_string(), &noise(1 << 20)).unwrap();
    }
    let mut snapshot = Member::new(&etcd.plain_url, None)
        .unwrap()
        .snapshot()
        .unwrap();
    drop(etcd);
    assert_fails(
        store.put(NEXT, |file| Ok(io::copy(&mut snapshot, file)?)),
        "cannot read the snapshot",
    );
    assert_only_good(&store, &good);
    assert_eq!(fs::read_dir(dir.path().join("n/g")).unwrap().count(), 1);
    assert_fails(store.get("n/../../x"), "outside the destination");
}

#[test]
#[ignore = "needs tools"]
fn leaderless_member_is_used_only_on_request() {
    let (etcd, dir) = (etcd(), tempfile::tempdir().unwrap());
    let silent = std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let peer = format!("--peer-urls=http://{}", silent.local_addr().unwrap());
    assert!(
        etcd.etcdctl()
            .args(["member", "add", "absent", &peer])
            .output()
            .unwrap()
            .status
            .success()
    );
    let member = Member::new(&etcd.plain_url, None).unwrap();
    for _ in (0..600).take_while(|_| member.status().unwrap().problem.is_none()) {
        std::thread::sleep(std::time::Duration::from_millis(100));
    }
    let store = Store::directory(dir.path());
    assert_fails(save(&etcd, &store, NEXT), "g-cp-1: it has no leader");
    let survivor = Source {
        allow_unhealthy: true,
        ..source(&etcd)
    };
    assert_only_good(
        &store,
        &survivor.save(header(), &keys(), &store, GOOD).unwrap(),
    );
}

#[test]
#[ignore = "needs backup tools"]
fn full_volume_keeps_older_backup() {
    let (etcd, dir) = (etcd(), tempfile::tempdir().unwrap());
    shell(
        dir.path(),
        "mkdir volume; mount -t tmpfs -o size=300k tmpfs volume",
    );
    let store = Store::directory(dir.path().join("volume"));
    let (good, next) = (save(&etcd, &store, GOOD), save(&etcd, &store, NEXT));
    shell(
        dir.path(),
        "cp -r volume copy; umount -l volume; test $(find copy -type f | wc -l) = 1",
    );
    assert_fails(next, "cannot write to the backup volume: No space left");
    assert_only_good(&Store::directory(dir.path().join("copy")), &good.unwrap());
}

#[test]
#[ignore = "needs backup tools"]
fn s3_faults_are_explained_and_lose_nothing() {
    let (etcd, server) = (etcd(), S3Server::start(Ipv4Addr::LOCALHOST).unwrap());
    let destination = serde_json::from_value(server.destination()).unwrap();
    let open = || open_store(&destination, server.dir()).unwrap();
    let store = open();
    let good = save(&etcd, &store, GOOD).unwrap();
    assert_eq!(store.list("n/other").unwrap(), []);

    let (parts, mut read) = (noise(17 << 20), Vec::new());
    store.put(NEXT, |file| Ok(file.write_all(&parts)?)).unwrap();
    store.get(NEXT).unwrap().read_to_end(&mut read).unwrap();
    assert!(read == parts);
    store.delete(NEXT).unwrap();
    store.delete(NEXT).unwrap();
    assert_fails(store.get(NEXT), "NoSuchKey");

    let has_upload = || {
        let output = server.curl("?uploads=").output().unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8_lossy(&output.stdout).contains("<Upload>")
    };
    let interrupted = store.put::<()>(GOOD, |file| {
        file.write_all(&parts)?;
        assert!(has_upload());
        Err(io::Error::other("interrupted").into())
    });
    assert_fails(interrupted, "interrupted");
    assert!(!has_upload());

    fs::write(server.dir().join("secretKey"), "wrong").unwrap();
    assert_fails(
        save(&etcd, &open(), NEXT),
        "SignatureDoesNotMatch: check the credentials",
    );
    fs::remove_file(server.dir().join("ca.crt")).unwrap();
    assert_fails(save(&etcd, &open(), NEXT), "invalid peer certificate");
    assert_only_good(&store, &good);

    let gone = store.put(NEXT, |file| {
        file.write_all(&parts)?;
        drop(server);
        Ok(())
    });
    assert_fails(gone, "Connection refused");
}
