//! Looks for a guest that the manifest would update, without depending on a cluster.

use std::time::Duration;

use anyhow::{Context as _, Result};
use guestcluster_api::spec::GuestCluster;
use guestcluster_planner::model::resolved::ResolvedGuest;
use guestcluster_runtime::store::NamespacedName;
use kube::{Api, Client, Config};
use serde_json::Value;

use crate::connection::{Connection, forbid_prompts, interactive_client, server_error};
use crate::output::warn;
use crate::plan::{cost, dry_run};

const LOOKUP_TIMEOUT: Duration = Duration::from_secs(3);

/// Returns the guest with its spec in force. A cluster that cannot be read only causes a note.
pub(super) async fn read(
    connection: &Connection,
    namespace: Option<&str>,
    name: &str,
) -> Option<ResolvedGuest> {
    let mut config = connection.config().await.ok()?;
    if let Some(namespace) = namespace {
        namespace.clone_into(&mut config.default_namespace);
    }
    let own = name.to_owned();
    let get = async move |client| match Api::<GuestCluster>::default_namespaced(client)
        .get(&own)
        .await
    {
        // Also without the CRD.
        Err(kube::Error::Api(status)) if status.code == 404 => Ok(None),
        result => result.map(Some).map_err(server_error),
    };
    let guest = ask(config, get).unwrap_or_else(|error| {
        eprintln!("note: cannot tell whether {name} exists ({error}). If it does and is not hardened, add --no-hardening");
        None
    })?;
    let guest = ResolvedGuest::new(guest);
    guest.metadata.deletion_timestamp.is_none().then_some(guest)
}

/// Shows what `kubectl apply` of the manifest would cost.
pub(super) async fn show_cost(connection: &Connection, guest: ResolvedGuest, manifest: Value) {
    let cost = async move |client: Client| {
        let key = NamespacedName::of(&guest);
        let (_, proposal) = dry_run::apply(&client, &key, manifest, None).await?;
        Ok(cost::text(&client, Some(&guest), &proposal).await)
    };
    let text = connection
        .config()
        .await
        .and_then(|config| ask(config, cost));
    warn(&text.unwrap_or_else(|error| {
        format!("note: cannot tell what applying it would delete: {error}\n")
    }));
}

/// A login or a DNS lookup may never end, so it runs on a thread that is left behind.
fn ask<T: Send + 'static>(
    config: Config,
    call: impl AsyncFnOnce(Client) -> Result<T> + Send + 'static,
) -> Result<T> {
    forbid_prompts();
    let run = move || {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        runtime.block_on(async {
            call(interactive_client(config).context("cannot use the kubeconfig")?).await
        })
    };
    let (sender, receiver) = std::sync::mpsc::channel();
    std::thread::spawn(move || drop(sender.send(run())));
    let answer = receiver.recv_timeout(LOOKUP_TIMEOUT);
    answer.context("the cluster does not answer").flatten()
}
