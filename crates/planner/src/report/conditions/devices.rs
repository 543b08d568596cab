//! Reports how host devices affect migration and scheduling.

use guestcluster_api::conditions::Reason;
use guestcluster_capacity::Quantity;

use crate::facts::machines::MachineView;
use crate::facts::verdict::{Facts, Status, Verdict, no};
use crate::model::desired::Pool;

/// Combines the LiveMigratable result of the other pools with the device pools, which never
/// migrate.
pub(super) fn with_device_pools(facts: &Facts<'_>, others: Verdict) -> Verdict {
    let has_devices = |pool: &&Pool| pool.has_devices() && pool.replicas > 0;
    let all = facts.desired.pools.iter().filter(has_devices);
    let pools = all.map(describe_pool).collect::<Vec<_>>();
    if pools.is_empty() {
        return others;
    }
    let rest = match others.0 {
        Status::True => ". Other machines can live-migrate".to_owned(),
        Status::False => format!(". {}", others.2),
        Status::Unknown => String::new(),
    };
    let noun = if pools.len() == 1 { "pool" } else { "pools" };
    no(
        Reason::NotMigratable,
        format!(
            "Machines in {noun} {} use host devices and cannot live-migrate. A host drain \
             restarts them on another host with free devices{rest}",
            pools.join(", ")
        ),
    )
}

/// Formats a pool as `gpu (nvidia.com/GA102GL_A10)`.
fn describe_pool(pool: &Pool) -> String {
    let devices = pool.devices.iter().map(|device| &*device.device_name);
    let devices = devices.collect::<Vec<_>>();
    format!("{} ({})", pool.name, devices.join(", "))
}

/// Returns a hint if no host offers one of the machine's devices.
pub(super) fn missing_device_hint(facts: &Facts<'_>, machine: &MachineView<'_>) -> Option<String> {
    let pool = facts.desired.pool(&machine.pool)?;
    let hosts = &facts.observed.infra.hosts;
    let offers = |name: &String| {
        let offered = hosts.iter().filter_map(|host| host.allocatable.get(name));
        offered
            .max()
            .is_some_and(|most| *most > Quantity::default())
    };
    let mut names = pool.devices.iter().map(|device| &device.device_name);
    let name = names.find(|name| !offers(name))?;
    Some(format!(
        "no host offers {name}: list it in permittedHostDevices of the KubeVirt object, or add a host \
         that has it"
    ))
}
