//! Replies of hosted S3 services that no local server gives, played by a fake.

use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, TcpListener};
use std::sync::atomic::{AtomicBool, Ordering};

use guestcluster_backup::Store;
use guestcluster_backup::task::open_store;
use serde_json::json;

use super::assert_fails;

const FILE: &str = "n/g/1.tar.gz.age";
const DATE: &str = "Mon, 01 Jan 2024 00:00:00 GMT";
const AMAZON: &str = r#" xmlns="http://s3.amazonaws.com/doc/2006-03-01/""#;
const GOOGLE: &str = " xmlns='http://doc.s3.amazonaws.com/2006-03-01'";

/// Opens a bucket whose server answers each request's line and headers with a status and a body.
fn store(reply: impl Fn(&str) -> (u16, String) + Send + 'static) -> Store {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
    let endpoint = format!("http://{}", listener.local_addr().unwrap());
    std::thread::spawn(move || {
        for stream in listener.incoming() {
            let mut stream = BufReader::new(stream.unwrap());
            let mut head = String::new();
            while stream.read_line(&mut head).unwrap() > 2 {}
            let length = head
                .lines()
                .find_map(|line| line.strip_prefix("content-length: "));
            let mut body = vec![0; length.map_or(0, |length| length.parse().unwrap())];
            stream.read_exact(&mut body).unwrap();
            let (status, body) = reply(&head);
            let response =
                format!("HTTP/1.0 {status} X\r\nETag: \"e\"\r\nDate: {DATE}\r\n\r\n{body}");
            stream.get_mut().write_all(response.as_bytes()).unwrap();
        }
    });
    let dir = tempfile::tempdir().unwrap();
    for (key, value) in [("accessKeyId", "a"), ("secretKey", "s"), ("proxy", "")] {
        fs::write(dir.path().join(key), value).unwrap();
    }
    let s3 = json!({ "endpoint": endpoint, "bucket": "b", "credentialsSecret": "s" });
    let destination = serde_json::from_value(json!({ "s3": s3 })).unwrap();
    open_store(&destination, dir.path()).unwrap()
}

fn error(status: u16, code: &str) -> (u16, String) {
    (status, format!("<Error><Code>{code}</Code></Error>"))
}

fn upload(head: &str, namespace: &str) -> (u16, String) {
    let root = if head.contains("uploads=") {
        "InitiateMultipartUploadResult"
    } else {
        "CompleteMultipartUploadResult"
    };
    let body = format!("<{root}{namespace}><UploadId>u</UploadId></{root}>");
    (200, body)
}

#[test]
fn parts_have_the_checksum_that_object_lock_requires() {
    let store = store(|head| {
        // The MD5 of "abc" from RFC 1321.
        if head.starts_with("PUT") && !head.contains("content-md5: kAFQmDzST7DWlj99KOF/cg==") {
            return error(400, "InvalidRequest");
        }
        upload(head, AMAZON)
    });
    store.put(FILE, |file| Ok(file.write_all(b"abc")?)).unwrap();
}

#[test]
fn xml_namespace_is_ignored() {
    for namespace in [AMAZON, GOOGLE, ""] {
        let store = store(move |head| {
            if !head.starts_with("GET") {
                return upload(head, namespace);
            }
            let page = format!(
                "<?xml version='1.0' encoding='UTF-8'?><ListBucketResult{namespace}>\
                 <Name>b</Name><Prefix/><KeyCount>1</KeyCount><IsTruncated>false</IsTruncated>\
                 <Contents><Key>{FILE}</Key><Generation>1</Generation>\
                 <MetaGeneration>1</MetaGeneration><Size>3</Size></Contents></ListBucketResult>"
            );
            (200, page)
        });
        let files = store.list("").unwrap();
        assert_eq!((&*files[0].file, files[0].size), (FILE, 3));
        store.put(FILE, |file| Ok(file.write_all(b"abc")?)).unwrap();
    }
    let web_page = store(|_| (200, "<html></html>".to_owned()));
    assert_fails(web_page.list(""), "not valid S3");
}

#[test]
fn only_a_missing_key_counts_as_deleted() {
    store(|_| error(404, "NoSuchKey")).delete(FILE).unwrap();
    let no_bucket = store(|_| error(404, "NoSuchBucket"));
    assert_fails(no_bucket.delete(FILE), "NoSuchBucket");
    let ingress = store(|_| (404, "default backend".to_owned()));
    assert_fails(ingress.delete(FILE), "404");
}

#[test]
fn expired_token_is_explained() {
    let store = store(|_| error(400, "ExpiredToken"));
    assert_fails(store.list(""), "sessionToken");
}

#[test]
fn replies_that_aws_asks_to_retry_are_retried() {
    for (method, status, code) in [
        ("POST", 200, "InternalError"),
        ("PUT", 400, "RequestTimeout"),
    ] {
        let has_failed = AtomicBool::new(false);
        let store = store(move |head| {
            let is_hit = head.starts_with(method) && head.contains("uploadId=");
            if is_hit && !has_failed.swap(true, Ordering::Relaxed) {
                return error(status, code);
            }
            upload(head, AMAZON)
        });
        store.put(FILE, |file| Ok(file.write_all(b"abc")?)).unwrap();
    }
}

#[test]
fn wrong_clock_is_explained() {
    let store = store(|_| error(403, "AccessDenied"));
    assert_fails(store.list(""), "clocks");
}
