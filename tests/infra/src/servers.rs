//! Standalone S3, etcd, Argo CD, Prometheus, registry and WebDriver servers for tests and benchmarks.

pub mod argocd;
pub mod browser;
pub mod gateway;
pub mod haproxy;
pub mod mirror;
pub mod nfs;
pub mod other_s3;
pub mod prometheus;
pub mod proxy;
pub mod registry;

use std::fs::{self, File};
use std::net::{Ipv4Addr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::time::Duration;

use anyhow::{Result, bail};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::build_command::{child_command, run};
use crate::conda;
use crate::host_packages::{self, Marker, package};
use crate::progress::Progress;

const ACCESS_KEY_ID: &str = "test";
const SECRET_KEY: &str = "test-secret-key";
/// The key of the S3 Secret that keeps test traffic away from the developer's own proxy.
const NO_PROXY: (&str, &str) = ("proxy", "");

/// Installs SeaweedFS and the stock tools that open a backup. Returns the path of `weed`.
pub fn install(progress: &Progress) -> Result<PathBuf> {
    let packages = ["age", "curl", "time"].map(|name| package(name, Marker::Binary(name)));
    host_packages::install(&packages, progress)?;
    conda::binary("seaweedfs=4.18", "weed", progress)
}

/// A process with its own directory and certificate. Dropping it kills the process.
struct Process {
    child: Child,
    dir: TempDir,
}

impl Process {
    /// Writes a self-signed certificate as `ca.crt`, `tls.crt` and `tls.key`, and runs `command` there.
    fn start(command: &mut Command, address: Ipv4Addr, files: &[(&str, &str)]) -> Result<Self> {
        let dir = tempfile::tempdir()?;
        let pair = rcgen::generate_simple_self_signed([address.to_string()])?;
        let (certificate, key) = (pair.cert.pem(), pair.signing_key.serialize_pem());
        let tls = [
            ("ca.crt", &*certificate),
            ("tls.crt", &*certificate),
            ("tls.key", &*key),
        ];
        for (name, content) in tls.iter().chain(files) {
            fs::write(dir.path().join(name), content)?;
        }
        let log = File::create(dir.path().join("log"))?;
        let child = command
            .current_dir(&dir)
            .stdout(log.try_clone()?)
            .stderr(log)
            .spawn()?;
        Ok(Self { child, dir })
    }

    fn wait_for(&mut self, probe: &mut Command) -> Result<()> {
        let mut attempts = 0..240;
        while let Err(error) = run(probe) {
            if attempts.next().is_none() || self.child.try_wait()?.is_some() {
                bail!(
                    "the server did not start: {error:#}\n{}",
                    fs::read_to_string(self.dir.path().join("log"))?
                );
            }
            std::thread::sleep(Duration::from_millis(500));
        }
        Ok(())
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // It may have exited already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn free_ports(count: usize) -> Result<Vec<u16>> {
    let bind = |_| TcpListener::bind((Ipv4Addr::LOCALHOST, 0));
    let listeners = (0..count).map(bind).collect::<Result<Vec<_>, _>>()?;
    listeners
        .iter()
        .map(|listener| Ok(listener.local_addr()?.port()))
        .collect()
}

/// An S3 server with signature checks and the bucket `backups`.
pub struct S3Server {
    process: Process,
    /// The server's URL.
    pub endpoint: String,
}

impl S3Server {
    /// Starts SeaweedFS with TLS on `address`. It also ends with the calling thread.
    pub fn start(address: Ipv4Addr) -> Result<Self> {
        let mut weed = child_command(install(&Progress::detect())?);
        let flags = "server -dir=. -ip=127.0.0.1 -master.peers=none -master.telemetry=false \
             -master.volumeSizeLimitMB=1024 -volume.max=32 -filer.localSocket=filer.sock -s3 \
             -s3.config=s3.json -s3.cert.file=tls.crt -s3.key.file=tls.key -s3.port.iceberg=0 \
             -s3.localSocket=s3.sock";
        weed.args(flags.split(' '))
            .arg(format!("-s3.ip.bind={address}"));
        let ports = free_ports(8)?;
        for (name, pair) in ["s3", "master", "volume", "filer"]
            .iter()
            .zip(ports.chunks(2))
        {
            weed.args([
                format!("-{name}.port={}", pair[0]),
                format!("-{name}.port.grpc={}", pair[1]),
            ]);
        }
        let config = json!({ "identities": [{
            "name": "test",
            "credentials": [{ "accessKey": ACCESS_KEY_ID, "secretKey": SECRET_KEY }],
            "actions": ["Admin", "Read", "Write", "List"],
        }] })
        .to_string();
        let files = [
            ("s3.json", &*config),
            ("accessKeyId", ACCESS_KEY_ID),
            ("secretKey", SECRET_KEY),
            NO_PROXY,
        ];
        let mut server = Self {
            process: Process::start(&mut weed, address, &files)?,
            endpoint: format!("https://{address}:{}", ports[0]),
        };
        let (mut create_bucket, mut write) = (server.curl(""), server.curl("/probe"));
        server.process.wait_for(create_bucket.arg("-XPUT"))?;
        server.process.wait_for(write.args(["-T", "ca.crt"]))?;
        Ok(server)
    }

    /// Returns the directory with the keys of the S3 Secret.
    pub fn dir(&self) -> &Path {
        self.process.dir.path()
    }

    /// Returns a `spec.backup.destination` that uses the Secret `backup-s3`.
    pub fn destination(&self) -> Value {
        json!({ "s3": {
            "endpoint": self.endpoint, "bucket": "backups", "prefix": "guests",
            "credentialsSecret": "backup-s3",
        } })
    }

    /// Returns a curl command that signs a request for `path` in the bucket.
    pub fn curl(&self, path: &str) -> Command {
        let mut curl = Command::new("curl");
        let flags = "-fsS -m 600 --noproxy * --cacert ca.crt --aws-sigv4 aws:amz:us-east-1:s3";
        curl.current_dir(self.dir()).args(flags.split(' '));
        curl.args(["-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD"]);
        curl.args(["-u", &format!("{ACCESS_KEY_ID}:{SECRET_KEY}")]);
        curl.arg(format!("{}/backups{path}", self.endpoint));
        curl
    }
}

/// A single etcd member on loopback.
pub struct EtcdServer {
    process: Process,
    tools: PathBuf,
    /// The client URL that requires mutual TLS.
    pub url: String,
    /// The client URL without TLS.
    pub plain_url: String,
}

impl EtcdServer {
    /// Starts the etcd in `tools`, empty or on a data directory.
    pub fn start(tools: &Path, data: Option<&Path>) -> Result<Self> {
        let ports = free_ports(3)?;
        let url = format!("https://127.0.0.1:{}", ports[0]);
        let [plain_url, peer] = [ports[1], ports[2]].map(|port| format!("http://127.0.0.1:{port}"));
        let flags = format!(
            "--listen-client-urls={url},{plain_url} --advertise-client-urls={url} \
             --listen-peer-urls={peer} --initial-advertise-peer-urls={peer} \
             --initial-cluster=default={peer} --cert-file=tls.crt --key-file=tls.key \
             --client-cert-auth --trusted-ca-file=ca.crt --snapshot-count=100 --data-dir"
        );
        let mut etcd = child_command(tools.join("etcd"));
        etcd.args(flags.split(' '))
            .arg(data.unwrap_or(Path::new("data")));
        let process = Process::start(&mut etcd, Ipv4Addr::LOCALHOST, &[])?;
        let mut server = Self {
            process,
            tools: tools.to_owned(),
            url,
            plain_url,
        };
        let mut health = server.etcdctl();
        server
            .process
            .wait_for(health.args(["endpoint", "health"]))?;
        Ok(server)
    }

    /// Returns the directory with the client credentials.
    pub fn dir(&self) -> &Path {
        self.process.dir.path()
    }

    /// Returns an etcdctl command for this member.
    pub fn etcdctl(&self) -> Command {
        let mut command = Command::new(self.tools.join("etcdctl"));
        command.current_dir(self.dir()).args([
            "--cacert=ca.crt",
            "--cert=tls.crt",
            "--key=tls.key",
        ]);
        command.args([
            "--command-timeout=10m",
            "--dial-timeout=10s",
            "--endpoints",
            &self.url,
        ]);
        command
    }

    /// Writes a key.
    pub fn put(&self, key: &str, value: &[u8]) -> Result<()> {
        let file = self.dir().join("value");
        fs::write(&file, value)?;
        let output = self
            .etcdctl()
            .args(["put", key])
            .stdin(File::open(file)?)
            .output()?;
        anyhow::ensure!(
            output.status.success(),
            "{}",
            String::from_utf8_lossy(&output.stderr)
        );
        Ok(())
    }
}
