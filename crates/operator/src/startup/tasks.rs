//! Background tasks.

use anyhow::Context as _;
use futures::FutureExt;
use futures::future::BoxFuture;
use guestcluster_runtime::queue::Queue;
use guestcluster_runtime::server::Server;
use guestcluster_runtime::shutdown::{Cause, Shutdown, Stop};
use guestcluster_runtime::store::NamespacedName;
use kube::Client;
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tracing::error;

use super::Diagnostics;
use crate::cache::capi_machines::CapiMachines;
use crate::controllers::capi::require_crds;
use crate::controllers::guest_cluster::Controller;
use crate::startup::args::Args;

/// A set of tasks. The operator shuts down when any of them ends.
pub(super) struct Tasks {
    set: JoinSet<()>,
    stop: Stop,
}

impl Tasks {
    pub fn new(stop: &Stop) -> Self {
        Self {
            set: JoinSet::new(),
            stop: stop.clone(),
        }
    }

    /// Serves health probes and metrics, and handles signals.
    pub async fn serve(
        &mut self,
        args: &Args,
        client: &Client,
        diagnostics: &Diagnostics,
        shutdown: &Shutdown,
    ) -> anyhow::Result<()> {
        self.check_provider(args, client, diagnostics);
        let listener = TcpListener::bind(args.http_address)
            .await
            .with_context(|| format!("cannot listen on {}", args.http_address))?;
        let server = Server {
            health: diagnostics.health.clone(),
            metrics: diagnostics.metrics.clone(),
        };
        let until = shutdown.clone();
        self.spawn("probe server", async move {
            server.serve(listener, &until).await
        });
        let signals = self.stop.clone();
        self.spawn("signals", async move { signals.on_signals().await });
        Ok(())
    }

    /// Keeps the Pod unready while the provider is enabled and its CRDs are missing.
    fn check_provider(&mut self, args: &Args, client: &Client, diagnostics: &Diagnostics) {
        if args.capk_provider {
            // Unlike the other tasks, this one is expected to end.
            self.set
                .spawn(require_crds(client.clone(), &diagnostics.health));
        }
    }

    /// Starts filling the key pool.
    pub fn fill_keys(&mut self, fill: impl Future<Output = ()> + Send + 'static) {
        self.spawn("keys", fill.map(Ok));
    }

    /// Starts the watches.
    pub fn watch(&mut self, feeds: Vec<BoxFuture<'static, ()>>) {
        for feed in feeds {
            self.spawn("watch", feed.map(Ok));
        }
    }

    /// Starts the N+1 analysis.
    pub fn analyze(
        &mut self,
        context: &Controller,
        queue: &Queue<NamespacedName>,
        capi_machines: &CapiMachines,
    ) {
        let (stores, capi) = (context.stores.clone(), capi_machines.clone());
        let settings = context.settings.clone();
        let work = context
            .analyzer
            .clone()
            .run_forever(stores, capi, settings, queue.clone());
        self.spawn("N+1 analysis", work.map(Ok));
    }

    /// Starts the host monitor.
    pub fn monitor_hosts(&mut self, context: &Controller, queue: &Queue<NamespacedName>) {
        let (states, queue) = (context.states.clone(), queue.clone());
        let work = context.states.hosts.clone().run_forever(move |cluster| {
            states.invalidate(&cluster);
            queue.add(cluster);
        });
        self.spawn("host monitor", work.map(Ok));
    }

    fn spawn<F>(&mut self, name: &'static str, task: F)
    where
        F: Future<Output = std::io::Result<()>> + Send + 'static,
    {
        let stop = self.stop.clone();
        self.set.spawn(async move {
            match task.await {
                Ok(()) => {}
                Err(error) => error!(task = name, %error, "background task failed"),
            }
            stop.request(Cause::Failure);
        });
    }
}
