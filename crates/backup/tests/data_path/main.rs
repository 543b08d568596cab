//! Tests of the file format, and of faults between a real etcd and real destinations.

#![cfg(test)]

mod earlier;
mod faults;
mod format;
mod proxy;
mod s3_dialects;
mod s3_servers;
mod version_1;

use std::path::{Path, PathBuf};
use std::process::Command;

use guestcluster_backup::archive::{FORMAT_VERSION, Header, Manifest};
use guestcluster_backup::{Error, Keys};
use serde_json::json;

const IDENTITY: &str = include_str!("../fixtures/identity.txt");

fn keys() -> Keys {
    Keys::parse(IDENTITY).unwrap()
}

fn header() -> Header {
    Header {
        manifest: Manifest {
            format_version: FORMAT_VERSION,
            ..Manifest::default()
        },
        resources: vec![json!({ "kind": "Secret", "metadata": { "name": "g-ca" } })],
    }
}

/// Returns bytes that do not compress.
fn noise(size: usize) -> Vec<u8> {
    let mut bytes = vec![0; size];
    ring::rand::SecureRandom::fill(&ring::rand::SystemRandom::new(), &mut bytes).unwrap();
    bytes
}

#[track_caller]
fn assert_fails<T>(result: Result<T, Error>, fragment: &str) {
    let message = result.map(drop).unwrap_err().to_string();
    assert!(
        message.contains(fragment) && !message.contains("X-Amz"),
        "{message}"
    );
}

#[allow(clippy::disallowed_methods, reason = "xtask passes the directory")]
fn tools() -> PathBuf {
    std::env::var_os("GUESTCLUSTER_TOOLS").unwrap().into()
}

fn shell(dir: &Path, script: &str) {
    let script = format!("set -eo pipefail; PATH=$GUESTCLUSTER_TOOLS:$PATH; {script}");
    let output = Command::new("bash")
        .args(["-c", &script])
        .current_dir(dir)
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
}
