use std::io::{self, Read};

use age::secrecy::ExposeSecret;
use guestcluster_backup::archive::{self, Header};
use guestcluster_backup::{Error, Keys};
use ring::digest::{SHA256, digest};

use super::{IDENTITY, assert_fails, header, keys, noise};

fn snapshot() -> Vec<u8> {
    let database = noise(70_000);
    [&database, digest(&SHA256, &database).as_ref()].concat()
}

fn pack(header: &Header, snapshot: &[u8]) -> Vec<u8> {
    let mut file = Vec::new();
    archive::write(
        &mut file,
        &keys(),
        header,
        (snapshot, snapshot.len() as u64),
    )
    .unwrap();
    file
}

fn unpack(file: impl Read) -> Result<Vec<u8>, Error> {
    let mut snapshot = Vec::new();
    archive::extract(file, &keys(), None, &mut snapshot).map(|_| snapshot)
}

#[test]
fn detects_truncated_and_altered_backups() {
    let snapshot = snapshot();
    let file = pack(&header(), &snapshot);
    assert_eq!(unpack(&*file).unwrap(), snapshot);
    for at in [0, 10, 1000, 67_000, file.len() - 17, file.len() - 1] {
        assert_fails(unpack(&file[..at]), "is damaged");
        let mut altered = file.clone();
        altered[at] ^= 1;
        assert_fails(unpack(&*altered), "is damaged");
    }
    assert_fails(unpack(file.chain(&b"x"[..])), "is damaged");
    assert_fails(unpack(&*pack(&header(), &snapshot[1..])), "etcd's digest");
    assert_fails(
        archive::extract(&*file, &keys(), Some("other"), &mut io::sink()),
        "SHA-256",
    );
}

#[test]
fn io_failures_are_not_reported_as_damage() {
    let file = pack(&header(), &snapshot());
    let unreadable = std::fs::File::open("/").unwrap();
    assert!(matches!(
        unpack(file[..1000].chain(unreadable)),
        Err(Error::Io(_))
    ));
    let mut full = std::fs::File::options()
        .write(true)
        .open("/dev/full")
        .unwrap();
    assert_fails(
        archive::extract(&*file, &keys(), None, &mut full),
        "cannot write the snapshot",
    );
}

#[test]
fn needs_the_right_key_among_the_identities() {
    let file = pack(&header(), &snapshot());
    let other = age::pq::Identity::generate().to_string();
    let open = |text: &str| archive::read_header(&*file, &Keys::parse(text)?);
    assert_fails(open(other.expose_secret()), "another key");
    assert_fails(open("# nothing"), "age-keygen");
    assert_fails(open("hunter2"), "age-keygen");
    let rotated = open(&format!("{}\r\n{IDENTITY}", other.expose_secret())).unwrap();
    assert!(rotated.object("Secret", "g-ca").is_some());
    let (both, mut newer) = (format!("{}\n{IDENTITY}", other.expose_secret()), Vec::new());
    let both = Keys::parse(&both).unwrap();
    archive::write(&mut newer, &both, &header(), (io::empty(), 0)).unwrap();
    assert!(archive::read_header(&*newer, &both).is_ok());
    assert_fails(archive::read_header(&*newer, &keys()), "another key");
}

#[test]
fn rejects_newer_format() {
    let mut header = header();
    header.manifest.format_version += 1;
    assert_fails(unpack(&*pack(&header, &snapshot())), "newer release");
}
