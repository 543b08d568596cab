//! Looks for a guest that the manifest would update, without depending on a cluster.

use std::time::Duration;

use anyhow::{Context as _, Result};
use guestcluster_api::GuestCluster;
use guestcluster_planner::desired::InForce;
use kube::config::ExecInteractiveMode;
use kube::{Api, Config};

use crate::connection::{Connection, interactive_client, server_error};

const LOOKUP_TIMEOUT: Duration = Duration::from_secs(3);

/// Returns the guest with its spec in force. A cluster that cannot be read only causes a note.
pub(super) async fn read(
    connection: &Connection,
    namespace: Option<&str>,
    name: &str,
) -> Option<InForce> {
    let mut config = connection.config().await.ok()?;
    if let Some(namespace) = namespace {
        namespace.clone_into(&mut config.default_namespace);
    }
    if let Some(plugin) = &mut config.auth_info.exec {
        plugin.interactive_mode = Some(ExecInteractiveMode::Never);
    }
    // A credential plugin blocks its thread, and may wait for a login.
    let ((sender, receiver), own) = (std::sync::mpsc::channel(), name.to_owned());
    std::thread::spawn(move || drop(sender.send(get(config, &own))));
    let answer = receiver
        .recv_timeout(LOOKUP_TIMEOUT)
        .context("the cluster does not answer");
    let guest = answer.flatten().unwrap_or_else(|error| {
        eprintln!("note: cannot tell whether {name} exists ({error}). If it does and is not hardened, add --no-hardening");
        None
    })?;
    let guest = InForce::new(guest);
    guest.metadata.deletion_timestamp.is_none().then_some(guest)
}

fn get(config: Config, name: &str) -> Result<Option<GuestCluster>> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    runtime.block_on(async {
        let client = interactive_client(config).context("cannot use the kubeconfig")?;
        match Api::default_namespaced(client).get(name).await {
            // Also without the CRD.
            Err(kube::Error::Api(status)) if status.code == 404 => Ok(None),
            result => result.map(Some).map_err(server_error),
        }
    })
}
