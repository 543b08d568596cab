//! The name and address of a restore's snapshot server.

use std::net::SocketAddrV4;

use guestcluster_api::names;
use guestcluster_api::restore::{GATE_PORT, RestorePhase, RestoreStatus, SNAPSHOT_PORT};
use guestcluster_bootstrap::Options;

use crate::controllers::guest_cluster::scope::Reconcile;
use crate::error::Error;

pub(crate) fn server_name(run: &Reconcile<'_>) -> String {
    let id = run
        .status
        .restore
        .as_ref()
        .map_or(0, RestoreStatus::snapshot_id);
    names::snapshot_server(&run.scope.key.name, id)
}

/// Tells a restore's first machine where to download its etcd data, and when to use it.
pub(crate) fn set_snapshot(
    options: &mut Options,
    run: &Reconcile<'_>,
    machine: &str,
) -> Result<(), Error> {
    let restore = run.status.restore.as_ref();
    let Some(restore) = restore.filter(|restore| restore.phase.needs_snapshot()) else {
        return Ok(());
    };
    let is_early = restore.first_machine.as_deref() == Some(machine);
    if is_early || restore.phase == RestorePhase::Restoring {
        options.snapshot_server = Some(server_address(run)?);
        options.snapshot_gate = is_early.then_some(GATE_PORT);
    }
    Ok(())
}

pub(crate) fn server_address(run: &Reconcile<'_>) -> Result<SocketAddrV4, Error> {
    let name = server_name(run);
    let ip = run
        .observed
        .services
        .get(&name)
        .and_then(|service| service.cluster_ip.as_ref()?.parse().ok());
    let ip = ip.ok_or_else(|| Error::Gone(format!("Service {name} has no IPv4 address")))?;
    Ok(SocketAddrV4::new(ip, SNAPSHOT_PORT))
}
