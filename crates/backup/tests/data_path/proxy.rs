//! Backups through a real HTTP proxy.

use std::fs;
use std::path::Path;
use std::process::Command;

use guestcluster_backup::task::{Source, open_store};
use guestcluster_infra::servers::proxy::Proxy;
use guestcluster_infra::servers::{EtcdServer, S3Server, other_s3};
use serde_json::{Value, json};

use super::s3_servers::{LOOPBACK, assert_round_trip, open, rclone};
use super::{assert_fails, header, keys, tools};

/// Linux connects this address to loopback, but the variables exempt only loopback's own addresses.
const THIS_HOST: &str = "0.0.0.0";

fn port(server: &S3Server) -> u16 {
    server.endpoint.rsplit(':').next().unwrap().parse().unwrap()
}

fn set_proxy(server: &S3Server, url: &str) {
    fs::write(server.dir().join("proxy"), format!("{url}\n")).unwrap();
}

#[track_caller]
fn assert_only_tunnels(proxy: &Proxy, host: &str, server: &S3Server) {
    let mut requests = proxy.requests().unwrap();
    requests.dedup();
    let tunnel = format!("CONNECT {host}:{} HTTP/1.1", port(server));
    assert_eq!(requests, [tunnel]);
}

#[test]
#[ignore = "needs S3 servers"]
fn https_is_tunnelled() {
    let server = rclone(LOOPBACK);
    let proxy = Proxy::start(port(&server)).unwrap();
    set_proxy(&server, &proxy.url());
    assert_round_trip(&open(&server));
    assert_only_tunnels(&proxy, "127.0.0.1", &server);

    set_proxy(&server, &proxy.url().replace("secret", "wrong-password"));
    let message = open(&server).list("").unwrap_err().to_string();
    let through = format!("through the proxy {}", proxy.address);
    assert!(message.contains(&through), "{message}");
    assert!(!message.contains("wrong-password"), "{message}");
}

#[test]
#[ignore = "needs S3 servers"]
fn http_is_forwarded_without_a_tunnel() {
    let (server, proxy) = (other_s3::minio().unwrap(), Proxy::start(443).unwrap());
    set_proxy(&server, &proxy.url());
    assert_round_trip(&open(&server));
    let (requests, upload) = (
        proxy.requests().unwrap(),
        format!("PUT {}/", server.endpoint),
    );
    let parts = requests.iter().filter(|line| line.starts_with(&upload));
    assert_eq!(parts.count(), 2);

    set_proxy(&server, &proxy.address);
    assert_fails(open(&server).list(""), "add USER:PASSWORD@");
}

#[test]
fn unusable_proxy_is_not_ignored() {
    let dir = tempfile::tempdir().unwrap();
    let s3 = json!({ "endpoint": "https://127.0.0.1", "bucket": "b", "credentialsSecret": "s" });
    let destination = serde_json::from_value(json!({ "s3": s3 })).unwrap();
    for url in ["ftp://127.0.0.1", "not a URL"] {
        for key in ["accessKeyId", "secretKey", "proxy"] {
            fs::write(dir.path().join(key), url).unwrap();
        }
        assert_fails(open_store(&destination, dir.path()), "http://HOST:PORT");
    }
}

/// Only a new process can have other variables, so the test runs itself again for each backup.
#[test]
#[ignore = "needs S3 servers"]
#[allow(clippy::disallowed_methods, reason = "the parent passes the job")]
fn variables_apply_to_s3_but_not_to_etcd() {
    match std::env::var("BACKUP_JOB") {
        Ok(job) => back_up(&serde_json::from_str(&job).unwrap()),
        Err(_) => back_up_with_each_setting(),
    }
}

fn back_up(job: &Value) {
    let text = |key: &str| job[key].as_str().unwrap();
    let destination = serde_json::from_value(job["destination"].clone()).unwrap();
    let store = open_store(&destination, Path::new(text("secret"))).unwrap();
    let source = Source {
        members: vec![("g-cp-1".to_owned(), text("etcd").to_owned())],
        tls: None,
        allow_unhealthy: false,
    };
    source
        .save(header(), &keys(), &store, text("file"))
        .unwrap();
}

fn back_up_with_each_setting() {
    let etcd = EtcdServer::start(&tools(), None).unwrap();
    let server = rclone(&format!("{LOOPBACK},IP:{THIS_HOST}"));
    let direct = open(&server);
    let [site, own] = [(); 2].map(|()| Proxy::start(port(&server)).unwrap());
    let run = |name: &str, host: &str, no_proxy: &str| {
        let job = json!({
            "destination": server.destination(), "secret": server.dir(),
            "etcd": etcd.plain_url, "file": format!("{name}.tar.gz.age"),
        });
        let output = Command::new(std::env::current_exe().unwrap())
            .args(["--ignored", "variables_apply_to_s3_but_not_to_etcd"])
            .env("BACKUP_JOB", job.to_string().replace("127.0.0.1", host))
            .envs([("HTTPS_PROXY", site.url()), ("HTTP_PROXY", site.url())])
            .env("NO_PROXY", no_proxy)
            .output()
            .unwrap();
        assert!(output.status.success(), "{output:?}");
    };
    run("empty-key", THIS_HOST, "");
    set_proxy(&server, &own.url());
    run("own-proxy", THIS_HOST, THIS_HOST);
    assert_only_tunnels(&own, THIS_HOST, &server);
    fs::remove_file(server.dir().join("proxy")).unwrap();
    run("exempt", THIS_HOST, ".svc,0.0.0.0/8");
    run(
        "exempt-port",
        THIS_HOST,
        &format!("{THIS_HOST}:{}", port(&server)),
    );
    run("loopback", "127.0.0.1", "");
    assert_eq!(site.requests().unwrap(), [""; 0]);
    run("site-proxy", THIS_HOST, ".svc");
    assert_only_tunnels(&site, THIS_HOST, &server);
    assert_eq!(direct.list("").unwrap().len(), 6);
}
