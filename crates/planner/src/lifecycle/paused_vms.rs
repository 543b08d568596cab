//! Reports VMs that KubeVirt has paused. They are never remediated, because they resume with their data.

use guestcluster_api::conditions::Reason;

use super::{Flow, PlanBuilder};
use crate::facts::Context;
use crate::model::observed::Pause;

pub(crate) fn step(context: &Context<'_>, plan: &mut PlanBuilder) -> Flow {
    let identity = &context.desired.identity;
    let machines = context.machines.values().filter(|_| !identity.deleting);
    for machine in machines.filter(|m| !m.is_leaving()) {
        let (name, namespace) = (&machine.name, &identity.namespace);
        match machine.pause() {
            None => {}
            Some(Pause::User) => plan.block_on_user(
                Reason::MachinePaused,
                format!(
                    "{name} was paused by a user: ask an administrator to run `virtctl unpause vm {name} -n {namespace}`"
                ),
            ),
            Some(Pause::StorageError) => {
                let event = machine.vmi.and_then(|vmi| vmi.warning.as_ref());
let volume = event.map(|event| format!(" ({event})"));
                plan.block_on_user(
                    Reason::StorageError,
                    format!(
                        "KubeVirt paused {name} after an I/O error{}. Repair the storage or free \
                         space on it, and the VM resumes by itself. It is not replaced, because \
                         that would delete its disks",
                        volume.unwrap_or_default()
                    ),
                );
                // Only an event names the volume, and events are not watched.
                plan.requeue_at(context.in_seconds(10), "paused VM");
            }
        }
    }
    Flow::Next
}
