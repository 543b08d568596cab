//! Runs the servers, watches and clock of the fake guests.

use std::collections::{BTreeMap, HashMap};
use std::io::Write as _;
use std::net::Ipv4Addr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use guestcluster_infra::run_dir::RunDir;
use kube::Client;
use tokio::task::JoinSet;

use crate::interceptor::Interceptor;
use crate::network::Network;
use crate::server;
use crate::timing::Timing;
use crate::tls::TlsConfigs;
use crate::watch;
use crate::world::{API_PORT, ETCD_PORT, Key, World};

const TICK: Duration = Duration::from_millis(20);
const MAX_TICK: Duration = Duration::from_secs(1);

/// Running fake guests. They stop on drop.
pub struct FakeGuests {
    shared: Arc<Shared>,
    /// Aborted on drop.
    _tasks: JoinSet<()>,
}

/// Edits the text of a response.
pub type Rewrite = Arc<dyn Fn(&str) -> String + Send + Sync>;

/// What the servers have received.
#[derive(Debug, Default)]
pub struct Traffic {
    /// Completed TLS handshakes.
    pub handshakes: u32,
    /// Requests, by method and path.
    pub requests: BTreeMap<String, u32>,
}

/// State shared by all tasks.
pub struct Shared {
    world: Mutex<World>,
    serving: Mutex<HashMap<Ipv4Addr, TlsConfigs>>,
    aliases: Mutex<HashMap<Ipv4Addr, (Ipv4Addr, Rewrite)>>,
    traffic: Mutex<Traffic>,
    pub(crate) network: Network,
    pub(crate) interceptor: Arc<dyn Interceptor>,
    pub(crate) client: Client,
    run: RunDir,
}

impl FakeGuests {
    /// Starts fake guests for all fake VMs. Needs an admin `client`, and must run inside the
    /// infrastructure's network namespace.
    pub async fn start(
        client: Client,
        run: RunDir,
        timing: Timing,
        interceptor: Arc<dyn Interceptor>,
    ) -> anyhow::Result<Self> {
        let (network, listeners) = Network::open().await?;
        let shared = Arc::new(Shared {
            world: Mutex::new(World::new(timing, Instant::now())),
            serving: Mutex::default(),
            aliases: Mutex::default(),
            traffic: Mutex::default(),
            network,
            interceptor,
            client,
            run,
        });
        let mut tasks = JoinSet::new();
        tasks.spawn(server::serve(listeners.api, API_PORT, shared.clone()));
        tasks.spawn(server::serve(listeners.etcd, ETCD_PORT, shared.clone()));
        tasks.spawn(watch::vmis(shared.clone()));
        tasks.spawn(watch::slices(shared.clone()));
        tasks.spawn(watch::endpoints(shared.clone()));
        tasks.spawn(run_clock(shared.clone()));
        Ok(Self {
            shared,
            _tasks: tasks,
        })
    }

    /// Also serves the machine at `address` at `alias`, where its responses are rewritten.
    pub async fn add_alias(
        &self,
        alias: Ipv4Addr,
        address: Ipv4Addr,
        rewrite: Rewrite,
    ) -> anyhow::Result<()> {
        self.shared.aliases().insert(alias, (address, rewrite));
        self.shared.network.add(alias).await
    }

    /// Returns the traffic since the last call.
    pub fn take_traffic(&self) -> Traffic {
        std::mem::take(&mut self.shared.traffic())
    }

    /// Locks the simulation state.
    pub fn world(&self) -> MutexGuard<'_, World> {
        self.shared.world()
    }
}

impl Shared {
    /// Locks the simulation state, ignoring poisoning.
    pub fn world(&self) -> MutexGuard<'_, World> {
        self.world.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn aliases(&self) -> MutexGuard<'_, HashMap<Ipv4Addr, (Ipv4Addr, Rewrite)>> {
        self.aliases.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn traffic(&self) -> MutexGuard<'_, Traffic> {
        self.traffic.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn serving(&self, address: Ipv4Addr) -> Option<TlsConfigs> {
        self.tls_configs().get(&address).cloned()
    }

    pub(crate) fn serve(&self, address: Ipv4Addr, serving: TlsConfigs) {
        self.tls_configs().insert(address, serving);
    }

    pub(crate) fn stop_serving(&self, address: Ipv4Addr) {
        self.tls_configs().remove(&address);
    }

    fn tls_configs(&self) -> MutexGuard<'_, HashMap<Ipv4Addr, TlsConfigs>> {
        self.serving.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Appends machine output to the console logs that the kubelets serve.
    fn write_consoles(&self) {
        let output: Vec<(Key, String, Vec<String>)> = {
            let mut world = self.world();
            let with_output = world
                .running
                .iter_mut()
                .filter(|(_, run)| !run.console.is_empty());
            with_output
                .map(|(key, run)| {
                    (
                        key.clone(),
                        run.vmi_uid.clone(),
                        std::mem::take(&mut run.console),
                    )
                })
                .collect()
        };
        for ((namespace, name), vmi, lines) in output {
            let dir = self.run.machine(&namespace, &name, &vmi);
            let written = std::fs::create_dir_all(&dir).and_then(|()| {
                let file = dir.join("console.log");
                let mut options = std::fs::OpenOptions::new();
                let mut file = options.create(true).append(true).open(file)?;
                lines.iter().try_for_each(|line| writeln!(file, "{line}"))
            });
            // Like a real VM, the machine keeps running without a console.
            let _ = written;
        }
    }
}

async fn run_clock(shared: Arc<Shared>) {
    loop {
        let started = Instant::now();
        shared.world().step(started);
        shared.write_consoles();
        // A large fleet must leave CPU time for the operator.
        tokio::time::sleep(TICK.max((started.elapsed() * 19).min(MAX_TICK))).await;
    }
}
