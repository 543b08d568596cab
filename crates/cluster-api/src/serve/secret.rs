//! Lifecycle of the user-data Secret.
//!
//! Machines with the same `bootstrap.dataSecretName` share one Secret. While it is shared it is neither
//! scrubbed nor deleted, and joins are recorded on the KubevirtMachines instead of on the Secret.

use guestcluster_external_apis::kubevirt::VirtualMachineInstance;
use k8s_openapi::jiff::Timestamp;

use super::action::{Action, Plan};
use super::address;
use super::condition::{Severity, Verdict};
use super::join::{Join, join_on_machine, recorded_join};
use super::observed::{Machine, Observed, UserData};
use crate::capi;
use crate::serve::observed::Target;

/// Name of the machine's bootstrap Secret.
pub(super) fn bootstrap(machine: &Machine) -> Option<&str> {
    let name = &machine.owner.as_ref()?.spec.bootstrap.data_secret_name;
    name.as_deref().filter(|name| !name.is_empty())
}

/// Copies the bootstrap Secret. An SSH user is added only if the KubevirtCluster names a key.
pub(super) fn write(observed: &Observed, machine: &Machine, bootstrap: &str) -> Action {
    let infra = observed.infra.as_ref();
    let keys = infra.and_then(|infra| infra.spec.ssh_keys.data_secret_name.clone());
    Action::WriteUserData {
        machine: machine.name().to_owned(),
        namespace: machine.vm_namespace().to_owned(),
        bootstrap: bootstrap.to_owned(),
        ssh_keys: keys.filter(|name| !name.is_empty()),
    }
}

/// Records the join and scrubs the Secret once the Machine has a Node. A Secret that was scrubbed
/// incorrectly is fixed even without a VMI, since it may be why the VM does not start.
pub(super) fn scrub(
    observed: &Observed,
    machine: &Machine,
    vmi: Option<&VirtualMachineInstance>,
    now: Timestamp,
    plan: &mut Plan,
) {
    let recorded = recorded_join(machine).map(|join| join.vmi);
    let vmi = recorded.or_else(|| vmi?.metadata.uid.as_deref());
    let Some(vmi) = vmi.filter(|_| machine.node_ref().is_some()) else {
        return;
    };
    let address = address::to_record(observed, machine, now);
    let is_shared = is_shared(observed, machine);
    if join_on_machine(machine).map_or(is_shared, |old| old.address != address) {
        plan.actions.push(Action::RecordJoin {
            machine: machine.name().to_owned(),
            joined: vmi.to_owned(),
            address,
        });
    }
    let is_recorded = recorded_join(machine) == Some(Join { vmi, address });
    if let Some(secret) = machine.user_data.as_ref().filter(|_| !is_shared)
        && !(is_scrubbed(secret) && is_recorded)
    {
        plan.actions.push(Action::ScrubUserData {
            machine: machine.name().to_owned(),
            secret: target(machine, secret),
            joined: vmi.to_owned(),
            address,
        });
    }
}

/// Rewrites the Secret of an existing VM if it is missing, or shared and scrubbed.
pub(super) fn restore(observed: &Observed, machine: &Machine, now: Timestamp, plan: &mut Plan) {
    let Some(source) = bootstrap(machine).filter(|_| needs_restore(observed, machine)) else {
        return;
    };
    let is_planned = plan.actions.iter().any(
        |action| matches!(action, Action::WriteUserData { bootstrap, .. } if bootstrap == source),
    );
    if !is_planned && !plan.back_off(machine.restore_refused.as_ref(), now) {
        plan.actions.push(write(observed, machine, source));
    }
}

/// Why the Secret could not be restored.
pub(super) fn restore_failure(observed: &Observed, machine: &Machine) -> Option<Verdict> {
    let refused = machine
        .restore_refused
        .as_ref()
        .filter(|_| needs_restore(observed, machine))?;
    let message = format!(
        "cannot restore the user-data Secret, which the VM needs to start: {}",
        refused.why
    );
    Some(Verdict::fails("RestoreFailed", Severity::Warning, message))
}

/// Deletes the Secret with its last user.
pub(super) fn delete(observed: &Observed, machine: &Machine) -> Option<Action> {
    let secret = machine.user_data.as_ref()?;
    (!is_shared(observed, machine)).then(|| Action::DeleteUserData {
        machine: machine.name().to_owned(),
        secret: target(machine, secret),
    })
}

fn needs_restore(observed: &Observed, machine: &Machine) -> bool {
    let secret = machine.user_data.as_ref();
    secret.is_none_or(|secret| is_scrubbed(secret) && is_shared(observed, machine))
}

/// CAPK restores the data but keeps our annotations, so the content must agree with them.
fn is_scrubbed(secret: &UserData) -> bool {
    secret.is_scrubbed && secret.content.is_none_or(|content| content.is_scrubbed)
}

/// Returns whether another machine still needs the same Secret.
fn is_shared(observed: &Observed, machine: &Machine) -> bool {
    fn source(machine: &Machine) -> Option<&str> {
        let secret = machine.user_data.as_ref();
        bootstrap(machine).or_else(|| secret?.name.strip_suffix(capi::USER_DATA))
    }
    let Some(own) = source(machine) else {
        return false;
    };
    observed.machines.values().any(|other| {
        source(other) == Some(own)
            && other.name() != machine.name()
            && other.vm_namespace() == machine.vm_namespace()
            && (!other.is_deleting() || other.vm.is_some())
    })
}

fn target(machine: &Machine, secret: &UserData) -> Target {
    Target {
        namespace: machine.vm_namespace().to_owned(),
        name: secret.name.clone(),
        uid: secret.uid.clone(),
        resource_version: secret.resource_version.clone(),
    }
}
