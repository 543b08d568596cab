//! A network namespace on the infrastructure's bridge that holds the fake machines' IPs, so they
//! are reachable directly and through Services. It ends with the process.

use std::io::Write as _;
use std::net::{Ipv4Addr, TcpListener};
use std::process::{Command, Stdio};
use std::sync::mpsc;

use anyhow::Context as _;
use guestcluster_infra::addresses::ROUTER;
use nix::sched::{CloneFlags, unshare};
use nix::sys::socket::{self, Backlog};
use nix::unistd::{getpid, gettid};
use tokio::sync::oneshot;

use crate::world::{API_PORT, ETCD_PORT};

/// A permanent address outside the machine range: an interface without addresses loses its routes.
const ANCHOR: Ipv4Addr = Ipv4Addr::new(10, 244, 255, 254);
/// The bridge end of the veth pair.
const BRIDGE_PORT: &str = "paper0";

/// The namespace, managed by a thread inside it.
#[derive(Debug)]
pub struct Network {
    work: mpsc::Sender<Work>,
}

type Work = (String, oneshot::Sender<anyhow::Result<()>>);

/// Listens on every address of the namespace.
#[derive(Debug)]
pub struct Listeners {
    /// For API servers.
    pub api: TcpListener,
    /// For etcd.
    pub etcd: TcpListener,
}

impl Network {
    /// Creates the namespace and connects it to the bridge. Needs root in the infrastructure's
    /// network namespace.
    pub async fn open() -> anyhow::Result<(Self, Listeners)> {
        let (work, requests) = mpsc::channel();
        let (ready, netns) = oneshot::channel();
        std::thread::Builder::new()
            .name("paper-network".to_owned())
            .spawn(move || {
                // The receiver may have been dropped.
                let entered = enter();
                let is_ok = entered.is_ok();
                let _ = ready.send(entered);
                if is_ok {
                    serve(&requests);
                }
            })?;
        let (netns, listeners) = netns.await??;
        let veth = format!(
            "link add {BRIDGE_PORT} type veth peer name eth0 netns {netns}\n\
             link set {BRIDGE_PORT} master br0 up\n\
             link set {BRIDGE_PORT} type bridge_slave hairpin on\n"
        );
        tokio::task::spawn_blocking(move || {
            // The veth pair of a previous run can briefly outlive its process.
            let _ = batch(&format!("link del {BRIDGE_PORT}\n"));
            batch(&veth)
        })
        .await??;
        let network = Self { work };
        let setup = format!(
            "link set lo up\nlink set eth0 up\naddr add {ANCHOR}/32 dev eth0\nroute add {ROUTER} dev eth0 scope link\n\
             route add default via {ROUTER} dev eth0\n"
        );
        network.run(setup).await?;
        Ok((network, listeners))
    }

    /// Adds a machine's address.
    pub async fn add(&self, address: Ipv4Addr) -> anyhow::Result<()> {
        self.run(format!("addr replace {address}/32 dev eth0\n"))
            .await
    }

    /// Removes an address, so that packets to it are dropped.
    pub async fn remove(&self, address: Ipv4Addr) -> anyhow::Result<()> {
        self.run(format!("addr del {address}/32 dev eth0\n")).await
    }

    async fn run(&self, script: String) -> anyhow::Result<()> {
        let (done, result) = oneshot::channel();
        let sent = self.work.send((script, done));
        sent.ok().context("the network thread has exited")?;
        result.await?
    }
}

/// Moves this thread into a new network namespace and returns its path.
fn enter() -> anyhow::Result<(String, Listeners)> {
    unshare(CloneFlags::CLONE_NEWNET).context("cannot create a network namespace (needs root)")?;
    let listen = |port| {
        let listener = TcpListener::bind((Ipv4Addr::UNSPECIFIED, port))?;
        // One listener stands for every machine, so the default backlog would drop connections.
        socket::listen(&listener, Backlog::MAXCONN)?;
        listener.set_nonblocking(true)?;
        anyhow::Ok(listener)
    };
    let listeners = Listeners {
        api: listen(API_PORT)?,
        etcd: listen(ETCD_PORT)?,
    };
    let netns = format!("/proc/{}/task/{}/ns/net", getpid(), gettid());
    Ok((netns, listeners))
}

fn serve(requests: &mpsc::Receiver<Work>) {
    while let Ok((script, done)) = requests.recv() {
        // The receiver may have been dropped.
        let _ = done.send(batch(&script));
    }
}

/// Runs `ip` commands in this thread's network namespace.
fn batch(script: &str) -> anyhow::Result<()> {
    let mut child = Command::new("ip")
        .args(["-batch", "-"])
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()
        .context("cannot start ip")?;
    if let Some(mut stdin) = child.stdin.take() {
        stdin.write_all(script.as_bytes())?;
    }
    let output = child.wait_with_output()?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    anyhow::ensure!(output.status.success(), "ip: {script}: {stderr}");
    Ok(())
}
