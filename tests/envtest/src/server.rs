//! A test API server with its own etcd.

use std::collections::BTreeSet;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use kube::{Client, Config};
use serde_json::json;
use tokio::process::{Child, Command};

use crate::{scheduler, spawn};

/// Start-up usually takes three seconds.
const READY_TIMEOUT: Duration = Duration::from_secs(300);

const ADMIN_TOKEN: &str = "all";
/// An administrator, and a user without permissions.
const TOKENS: &str = "all,admin,1,\"system:masters\"\nnone,nobody,2,\n";

/// Gives each server in this process its own directory.
static STARTED: AtomicU32 = AtomicU32::new(0);

/// Returns the directory of the binaries, for tests marked `#[ignore = "needs tools"]`.
///
/// # Panics
/// If `GUESTCLUSTER_TOOLS` is not set.
pub fn tools() -> PathBuf {
    let dir = std::env::var_os("GUESTCLUSTER_TOOLS");
    dir.ok_or("GUESTCLUSTER_TOOLS is not set; run `cargo xtask test`")
        .unwrap()
        .into()
}

/// A running API server, whose processes are killed on drop.
///
/// There is no controller manager, so ServiceAccounts and Node taints are not reconciled.
pub struct Server {
    url: http::Uri,
    etcd_port: u16,
    tools: PathBuf,
    dir: PathBuf,
    processes: Vec<Child>,
}

impl Server {
    /// Starts etcd and the API server under `scratch`, usually `CARGO_TARGET_TMPDIR`, and waits
    /// until they are ready.
    ///
    /// # Panics
    /// If they fail to start. The logs are kept.
    pub async fn start(tools: &Path, scratch: &Path) -> Self {
        Self::start_with(tools, scratch, &[]).await
    }

    /// Like [`Self::start`], with extra flags for the API server.
    ///
    /// # Panics
    /// If it fails to start.
    pub async fn start_with(tools: &Path, scratch: &Path, flags: &[String]) -> Self {
        let number = STARTED.fetch_add(1, Ordering::Relaxed);
        let dir = scratch.join(format!("real-api-{}-{number}", std::process::id()));
        std::fs::create_dir_all(&dir).unwrap();
        let [client, peer, api] = [(); 3].map(|()| free_port());
        let etcd = etcd(tools, &dir, client, peer);
        let mut command = apiserver(tools, &dir, client, api);
        command.args(flags);
        let apiserver = spawn(command, &dir.join("kube-apiserver.log"));
        let url = format!("https://127.0.0.1:{api}").parse().unwrap();
        let server = Self {
            url,
            etcd_port: client,
            tools: tools.to_owned(),
            dir,
            processes: vec![etcd, apiserver],
        };
        server.wait_until_ready().await;
        server
    }

    /// Starts kube-scheduler, which sees all objects created so far.
    ///
    /// # Panics
    /// If it fails to start.
    pub fn run_scheduler(&mut self) {
        let scheduler = scheduler::start(&self.tools, &self.dir, &self.kubeconfig());
        self.processes.push(scheduler);
    }

    /// Writes an admin kubeconfig and returns its path.
    ///
    /// # Panics
    /// If the file cannot be written.
    pub fn kubeconfig(&self) -> PathBuf {
        let file = self.dir.join("kubeconfig.json");
        let config = json!({
            "apiVersion": "v1", "kind": "Config", "current-context": "c",
            "contexts": [{ "name": "c", "context": { "cluster": "c", "user": "u" } }],
            "clusters": [{ "name": "c", "cluster": {
                "server": self.url.to_string(), "insecure-skip-tls-verify": true,
            }}],
            "users": [{ "name": "u", "user": { "token": ADMIN_TOKEN } }],
        });
        std::fs::write(&file, config.to_string()).unwrap();
        file
    }

    /// Returns a cluster-admin client.
    pub fn admin(&self) -> Client {
        self.client(ADMIN_TOKEN)
    }

    /// Returns a client without permissions.
    pub fn unprivileged(&self) -> Client {
        self.client("none")
    }

    /// Returns a client for etcd's JSON gateway.
    ///
    /// # Panics
    /// If the client cannot be built.
    pub fn etcd(&self) -> Client {
        let url = format!("http://127.0.0.1:{}", self.etcd_port);
        Client::try_from(Config::new(url.parse().unwrap())).unwrap()
    }

    fn client(&self, token: &str) -> Client {
        let mut config = Config::new(self.url.clone());
        // The server uses a self-signed certificate.
        config.accept_invalid_certs = true;
        config.auth_info.token = Some(token.to_owned().into());
        Client::try_from(config).unwrap()
    }

    async fn wait_until_ready(&self) {
        let client = self.admin();
        let poll = async {
            let request = || http::Request::get("/readyz").body(Vec::new()).unwrap();
            while client.request_text(request()).await.is_err() {
                tokio::time::sleep(Duration::from_millis(200)).await;
            }
        };
        let ready = tokio::time::timeout(READY_TIMEOUT, poll).await;
        assert!(ready.is_ok(), "not ready; logs in {}", self.dir.display());
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            // Best effort: leftovers stay in the target directory.
            let _ = std::fs::remove_dir_all(&self.dir);
        }
    }
}

fn etcd(tools: &Path, dir: &Path, client: u16, peer: u16) -> Child {
    let url = |port| format!("http://127.0.0.1:{port}");
    let mut command = Command::new(tools.join("etcd"));
    command
        .arg("--data-dir")
        .arg(dir.join("etcd"))
        .args([
            "--listen-client-urls",
            &url(client),
            "--advertise-client-urls",
            &url(client),
        ])
        .args([
            "--listen-peer-urls",
            &url(peer),
            "--initial-advertise-peer-urls",
            &url(peer),
        ])
        .args(["--initial-cluster", &format!("default={}", url(peer))])
        .args(["--log-level", "warn", "--unsafe-no-fsync"]);
    spawn(command, &dir.join("etcd.log"))
}

fn apiserver(tools: &Path, dir: &Path, etcd: u16, port: u16) -> Command {
    let file = |name: &str, content: &str| {
        let path = dir.join(name);
        std::fs::write(&path, content).unwrap();
        path
    };
    let key = rcgen::KeyPair::generate().unwrap();
    let mut command = Command::new(tools.join("kube-apiserver"));
    command
        .args([
            "--bind-address",
            "127.0.0.1",
            "--advertise-address",
            "127.0.0.1",
        ])
        .args(["--secure-port", &port.to_string()])
        .args([
            "--endpoint-reconciler-type",
            "none",
            "--authorization-mode",
            "RBAC",
        ])
        // Nothing here would remove a new Node's not-ready taint.
        .args(["--disable-admission-plugins", "TaintNodesByCondition"])
        .arg("--enable-admission-plugins=OwnerReferencesPermissionEnforcement")
        .args(["--etcd-servers", &format!("http://127.0.0.1:{etcd}")])
        .args(["--service-cluster-ip-range", "10.98.0.0/16"])
        .args(["--service-account-issuer", "https://127.0.0.1"])
        .arg("--service-account-signing-key-file")
        .arg(file("sa.key", &key.serialize_pem()))
        .arg("--service-account-key-file")
        .arg(file("sa.pub", &key.public_key_pem()))
        .arg("--token-auth-file")
        .arg(file("tokens.csv", TOKENS))
        .arg("--cert-dir")
        .arg(dir.join("certs"));
    command
}

/// Returns a port that is free, and that no server of this process is about to bind.
fn free_port() -> u16 {
    static GIVEN: Mutex<BTreeSet<u16>> = Mutex::new(BTreeSet::new());
    loop {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        if GIVEN.lock().unwrap().insert(port) {
            return port;
        }
    }
}
