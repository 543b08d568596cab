//! MinIO and rclone on loopback: two more implementations of S3.

use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::process::Command;

use anyhow::Result;

use super::{ACCESS_KEY_ID, NO_PROXY, Process, S3Server, SECRET_KEY, free_ports};
use crate::build_command::child_command;
use crate::conda;
use crate::host_packages::{self, Marker, package};
use crate::progress::Progress;

/// Installs the servers, and OpenSSL for their certificates.
pub fn install(progress: &Progress) -> Result<()> {
    host_packages::install(&[package("openssl", Marker::Binary("openssl"))], progress)?;
    minio_binary(progress)?;
    rclone_binary(progress).map(drop)
}

fn minio_binary(progress: &Progress) -> Result<PathBuf> {
    conda::binary("minio-server=2025.01.20.14.49.07", "minio", progress)
}

pub(super) fn rclone_binary(progress: &Progress) -> Result<PathBuf> {
    conda::binary("rclone=1.73.3", "rclone", progress)
}

/// Starts MinIO without TLS, in the region us-east-1. Its bucket has Object Lock enabled.
pub fn minio() -> Result<S3Server> {
    let address = format!("127.0.0.1:{}", free_ports(1)?[0]);
    let mut minio = child_command(minio_binary(&Progress::detect())?);
    minio.args(["server", "--quiet", "--certs-dir=certs", "--address"]);
    minio.args([&address, "data"]).envs([
        ("MINIO_ROOT_USER", ACCESS_KEY_ID),
        ("MINIO_ROOT_PASSWORD", SECRET_KEY),
        ("MINIO_SITE_REGION", "us-east-1"),
        ("MINIO_BROWSER", "off"),
        // MinIO would ask its vendor for a newer release.
        ("MINIO_UPDATE", "off"),
    ]);
    start(&mut minio, format!("http://{address}"), &[])
}

/// Starts `rclone serve s3` with a certificate, which is also `ca.crt`, and its key in PEM.
pub fn rclone(certificate: &str, key: &str) -> Result<S3Server> {
    let address = format!("127.0.0.1:{}", free_ports(1)?[0]);
    let mut rclone = child_command(rclone_binary(&Progress::detect())?);
    rclone.args("serve s3 . --config= --cache-dir=cache --cert=tls.crt --key=tls.key".split(' '));
    rclone.arg(format!("--addr={address}"));
    rclone.arg(format!("--auth-key={ACCESS_KEY_ID},{SECRET_KEY}"));
    let files = [
        ("ca.crt", certificate),
        ("tls.crt", certificate),
        ("tls.key", key),
    ];
    start(&mut rclone, format!("https://{address}"), &files)
}

fn start(command: &mut Command, endpoint: String, files: &[(&str, &str)]) -> Result<S3Server> {
    let secret = [
        ("accessKeyId", ACCESS_KEY_ID),
        ("secretKey", SECRET_KEY),
        NO_PROXY,
    ];
    let process = Process::start(command, Ipv4Addr::LOCALHOST, &[&secret, files].concat())?;
    let mut server = S3Server { process, endpoint };
    let mut create_bucket = server.curl("");
    // Tests start servers with invalid certificates too.
    create_bucket.args(["--insecure", "-XPUT", "-H"]);
    create_bucket.arg("x-amz-bucket-object-lock-enabled: true");
    server.process.wait_for(&mut create_bucket)?;
    Ok(server)
}
