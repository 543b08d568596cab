//! Certificates, session tokens, regions and Object Lock, against rclone and MinIO.

use std::fs;
use std::io::Read;
use std::process::Command;

use guestcluster_api::backup::Destination;
use guestcluster_backup::Store;
use guestcluster_backup::task::open_store;
use guestcluster_infra::servers::{S3Server, other_s3};

use super::{assert_fails, noise, shell};

const FILE: &str = "n/g/1.tar.gz.age";
pub const LOOPBACK: &str = "-subj /CN=s3 -addext subjectAltName=IP:127.0.0.1";

fn destination(server: &S3Server) -> Destination {
    serde_json::from_value(server.destination()).unwrap()
}

pub fn open(server: &S3Server) -> Store {
    open_store(&destination(server), server.dir()).unwrap()
}

/// Returns a certificate from `openssl req -x509`, which marks it as a CA, and its key.
fn openssl_certificate(flags: &str) -> (String, String) {
    let dir = tempfile::tempdir().unwrap();
    let command = "openssl req -x509 -newkey rsa:2048 -nodes -keyout key -out crt";
    shell(dir.path(), &format!("{command} {flags}"));
    let read = |name| fs::read_to_string(dir.path().join(name)).unwrap();
    (read("crt"), read("key"))
}

pub fn rclone(flags: &str) -> S3Server {
    let (certificate, key) = openssl_certificate(flags);
    other_s3::rclone(&certificate, &key).unwrap()
}

/// Writes, lists, reads and deletes a file of two parts.
#[track_caller]
pub fn assert_round_trip(store: &Store) {
    let (data, mut read) = (noise(9 << 20), Vec::new());
    store.put(FILE, |file| Ok(file.write_all(&data)?)).unwrap();
    let files = store.list("n/g").unwrap();
    assert_eq!((files.len(), &*files[0].file), (1, FILE));
    assert_eq!(files[0].size, 9 << 20);
    store.get(FILE).unwrap().read_to_end(&mut read).unwrap();
    assert!(read == data);
    store.delete(FILE).unwrap();
    store.delete(FILE).unwrap();
    assert_eq!(store.list("").unwrap(), []);
}

fn curl_accepts(server: &S3Server) -> bool {
    server.curl("").output().unwrap().status.success()
}

#[test]
#[ignore = "needs S3 servers"]
fn self_signed_certificate_works_as_with_curl() {
    for flags in [LOOPBACK, "-subj /CN=127.0.0.1"] {
        let server = rclone(flags);
        assert!(curl_accepts(&server));
        assert_round_trip(&open(&server));
    }
}

#[test]
#[ignore = "needs S3 servers"]
fn self_signed_certificate_must_name_the_endpoint() {
    for flags in [
        "-subj /CN=other",
        "-subj /CN=127.0.0.1 -addext subjectAltName=DNS:other",
    ] {
        let server = rclone(flags);
        assert!(!curl_accepts(&server));
        assert_fails(open(&server).list(""), "not valid for name");
    }
}

#[test]
#[ignore = "needs S3 servers"]
fn self_signed_certificate_must_be_current() {
    for (from, to, error) in [(2001, 2002, "Expired"), (2998, 2999, "NotValidYet")] {
        let mut params = rcgen::CertificateParams::new(["127.0.0.1".to_owned()]).unwrap();
        params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
        params.not_before = rcgen::date_time_ymd(from, 1, 1);
        params.not_after = rcgen::date_time_ymd(to, 1, 1);
        let key = rcgen::KeyPair::generate().unwrap();
        let certificate = params.self_signed(&key).unwrap().pem();
        let server = other_s3::rclone(&certificate, &key.serialize_pem()).unwrap();
        assert!(!curl_accepts(&server));
        assert_fails(open(&server).list(""), error);
    }
}

#[test]
#[ignore = "needs S3 servers"]
fn another_self_signed_certificate_is_refused() {
    let server = rclone(LOOPBACK);
    fs::write(server.dir().join("ca.crt"), openssl_certificate(LOOPBACK).0).unwrap();
    assert!(!curl_accepts(&server));
    assert_fails(open(&server).list(""), "add the server's certificate");
}

#[test]
#[ignore = "needs S3 servers"]
fn temporary_credentials_need_their_session_token() {
    let server = other_s3::minio().unwrap();
    let path = |key| server.dir().join(key);
    let user = ["accessKeyId", "secretKey"].map(|key| fs::read_to_string(path(key)).unwrap());
    let output = Command::new("curl")
        .args("-fsS --noproxy * --aws-sigv4 aws:amz:us-east-1:sts".split(' '))
        .args(["-d", "Action=AssumeRole&Version=2011-06-15"])
        .args(["-u", &user.join(":"), &format!("{}/", server.endpoint)])
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    let response = String::from_utf8(output.stdout).unwrap();
    let store = |key, element: &str| {
        let (_, rest) = response.split_once(&format!("<{element}>")).unwrap();
        fs::write(path(key), format!("{}\n", rest.split('<').next().unwrap())).unwrap();
    };
    store("accessKeyId", "AccessKeyId");
    store("secretKey", "SecretAccessKey");
    let without_token = open(&server).list("");
    store("sessionToken", "SessionToken");
    assert_round_trip(&open(&server));
    assert_fails(without_token, "sessionToken");
}

#[test]
#[ignore = "needs S3 servers"]
fn wrong_region_is_explained() {
    let server = other_s3::minio().unwrap();
    let mut destination = destination(&server);
    destination.s3.as_mut().unwrap().region = "eu-west-1".to_owned();
    let store = open_store(&destination, server.dir()).unwrap();
    assert_fails(store.list(""), "set region to the bucket's region");
}

#[test]
#[ignore = "needs S3 servers"]
fn locked_backup_is_pruned_but_keeps_its_version() {
    let server = other_s3::minio().unwrap();
    let rule = "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule>\
        <DefaultRetention><Mode>COMPLIANCE</Mode><Days>1</Days></DefaultRetention>\
        </Rule></ObjectLockConfiguration>";
    let mut lock = server.curl("?object-lock=");
    let output = lock.args(["-XPUT", "-d", rule]).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    assert_round_trip(&open(&server));
    let versions = server.curl("?versions=").output().unwrap().stdout;
    let versions = String::from_utf8(versions).unwrap();
    assert!(versions.contains("<Size>9437184</Size>"), "{versions}");
}
