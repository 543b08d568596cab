//! Group `hosts`: features that span hosts and guests. Covers admission policies, resource
//! accounting, N+1 analysis, co-location and host maintenance.

pub(crate) mod admission;
mod colocation;
mod host_labels;
pub(crate) mod live_migration;
pub(crate) mod maintenance;
pub(crate) mod masquerade;
mod n_plus_one;
mod resources;
mod storage;
mod vm_migration;

use crate::env::TestEnv;
use crate::scenario;
use crate::suite::Scenario;

/// The scenarios, in order.
pub fn scenarios() -> Vec<Scenario> {
    vec![
        scenario!(admission::admission_policies),
        scenario!(admission::admission_exempts_existing_vms),
        scenario!(resources::launcher_pod_requests),
        scenario!(resources::node_allocatable),
        scenario!(n_plus_one::capacity_policy),
        scenario!(colocation::separates_colocated_members, faults),
        scenario!(storage::shared_storage_host, long),
        scenario!(maintenance::maintenance_drains_host),
        scenario!(maintenance::maintenance_cancelled_or_blocked),
        scenario!(live_migration::maintenance_live_migrates, faults),
    ]
}

/// Group `live-migration`: live migration of plain VMs, and a migratable guest.
pub fn migration_scenarios() -> Vec<Scenario> {
    vec![
        scenario!(vm_migration::migrate_vm, faults),
        scenario!(vm_migration::failed_migration, faults),
        scenario!(live_migration::queued_migration, faults),
        scenario!(masquerade::masquerade_guest, faults),
    ]
}

/// Lists the hosts that can run VMs, sorted by name.
async fn hosts(env: &TestEnv) -> anyhow::Result<Vec<String>> {
    let arguments = [
        "get",
        "nodes",
        "-l",
        "kubevirt.io/schedulable=true",
        "-o",
        "jsonpath={.items[*].metadata.name}",
    ];
    let names = env.kubectl(&arguments).await?;
    let mut names: Vec<String> = names.split_whitespace().map(str::to_owned).collect();
    names.sort();
    Ok(names)
}
