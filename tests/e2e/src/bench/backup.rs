//! Time and memory of a backup Pod's process, against the same backup with stock tools.

use std::fmt::Write as _;
use std::fs;
use std::net::Ipv4Addr;
use std::path::Path;
use std::process::Command;
use std::time::Instant;

use anyhow::{Result, ensure};
use guestcluster_infra::progress::Progress;
use guestcluster_infra::servers::{EtcdServer, S3Server};
use guestcluster_infra::tools;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use serde_json::json;

use super::Results;
use super::results::median;

pub(super) const SIZES_MIB: [usize; 2] = [100, 1024];

/// Backs up a standalone etcd to S3, both on loopback with TLS.
pub fn run(operator: &Path, rounds: usize) -> Result<Results> {
    let etcd = EtcdServer::start(&tools::ensure(&Progress::detect())?.binaries.bin, None)?;
    let operator = operator.canonicalize()?;
    seconds(
        Command::new("age-keygen")
            .arg("-o")
            .arg(etcd.dir().join("identity")),
    )?;
    fs::write(etcd.dir().join("resources.json"), "[]")?;
    let (mut results, mut random, mut filled) = (Results::default(), StdRng::seed_from_u64(1), 0);
    for size in SIZES_MIB {
        for key in filled..size {
            etcd.put(
                &format!("/registry/{key}"),
                mebibyte(&mut random)?.as_bytes(),
            )?;
        }
        filled = size;
        let s3 = S3Server::start(Ipv4Addr::LOCALHOST)?;
        let (mut ours, mut baseline, mut peak_kib) = (Vec::new(), Vec::new(), 0.0_f64);
        for _ in 0..rounds {
            baseline.push(by_hand(&etcd, &s3)?);
            ours.push(save(&operator, &etcd, &s3)?);
            peak_kib = peak_kib.max(
                fs::read_to_string(etcd.dir().join("peak"))?
                    .trim()
                    .parse()?,
            );
        }
        results.add_median(&format!("backup_{size}mib_seconds"), &ours);
        results.add_median(&format!("backup_{size}mib_by_hand_seconds"), &baseline);
        results.add(
            &format!("backup_{size}mib_to_by_hand_ratio"),
            median(&ours) / median(&baseline),
        );
        results.add(&format!("backup_{size}mib_peak_rss_mib"), peak_kib / 1024.0);
    }
    Ok(results)
}

/// Returns text that mixes repeated field names with random IDs, as Kubernetes objects do.
fn mebibyte(random: &mut StdRng) -> Result<String> {
    let mut text = String::new();
    while text.len() < 1 << 20 {
        let (name, uid, version): (u32, u128, u32) = random.random();
        write!(
            text,
            "apiVersion: v1\nkind: Pod\nmetadata:\n  name: web-{name:x}\n  namespace: default\n  \
             uid: {uid:x}\n  resourceVersion: {version}\nspec:\n  restartPolicy: Always\n  \
             containers:\n  - name: web\n    image: registry.example.com/web:1\n"
        )?;
    }
    Ok(text)
}

fn by_hand(etcd: &EtcdServer, s3: &S3Server) -> Result<f64> {
    let pack = "set -o pipefail; gzip -1 <snapshot.db | age -e -i identity >backup.age";
    let total = seconds(etcd.etcdctl().args(["snapshot", "save", "snapshot.db"]))?
        + seconds(
            Command::new("bash")
                .args(["-c", pack])
                .current_dir(etcd.dir()),
        )?
        + seconds(
            s3.curl("/by-hand")
                .arg("-T")
                .arg(etcd.dir().join("backup.age")),
        )?;
    fs::remove_file(etcd.dir().join("snapshot.db"))?;
    Ok(total)
}

fn save(operator: &Path, etcd: &EtcdServer, s3: &S3Server) -> Result<f64> {
    let location = json!({ "destination": s3.destination(), "keySecret": "", "file": "ours" });
    let manifest = json!({
        "formatVersion": 1, "cluster": "", "namespace": "", "createdAt": "",
        "kubernetesVersion": "", "etcdVersion": "", "revision": 0, "machine": "",
    });
    let mut command = Command::new("time");
    command
        .current_dir(etcd.dir())
        .args(["--format=%M", "--output=peak"])
        .arg(operator);
    command
        .args([
            "backup-save",
            "--input-dir=.",
            "--key-dir=.",
            "--destination-dir",
        ])
        .arg(s3.dir());
    command.args([
        format!("--location={location}"),
        format!("--manifest={manifest}"),
    ]);
    seconds(command.arg(format!("--member={}", json!(["bench", etcd.url]))))
}

fn seconds(command: &mut Command) -> Result<f64> {
    let started = Instant::now();
    let output = command.output()?;
    ensure!(output.status.success(), "{command:?}: {output:?}");
    Ok(started.elapsed().as_secs_f64())
}
