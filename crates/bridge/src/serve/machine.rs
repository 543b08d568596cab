//! One machine of a Cluster, from its KubevirtMachine to a Node and back.

mod running;

use guestcluster_foreign::kubevirt::VirtualMachine;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use kube::ResourceExt;

use super::action::{Action, Owner, Plan, Target};
use super::condition::{Severity, Verdict};
use super::readiness::is_on;
use super::report::{Report, say};
use super::secret::{self, bootstrap};
use super::seen::{Dialect, Infra, Machine, Refusal, Seen, infra_secret};
use super::{condition, eviction, trouble, virtual_machine};
use crate::capi;

/// The longest name of a machine: it is the value of labels.
const NAME: usize = 63;
/// How long an object that was refused is left alone before it is tried again.
pub const REFUSED: SignedDuration = SignedDuration::from_secs(30);

/// Plans for one machine.
pub(super) fn plan(seen: &Seen, machine: &Machine, now: Timestamp, plan: &mut Plan) {
    let is_ours = machine
        .object
        .finalizers()
        .iter()
        .any(|f| f == capi::MACHINE_FINALIZER);
    if seen.is_paused() || machine.object.annotations().contains_key(capi::PAUSED) {
        pause(seen, machine, now, plan);
        return;
    }
    if let Infra::Unknown(why) = &machine.place {
        if is_ours || !machine.is_deleting() {
            cut_off(seen, (machine, why), now, plan);
        }
        return;
    }
    if machine.is_deleting() {
        if is_ours && !super::is_moved(seen, &machine.object) {
            let stays = leave(seen, machine, now, plan);
            if let Some(verdict) = stays {
                say(seen, machine, (&Report::off(verdict), now), plan);
            }
        }
        return;
    }
    if machine.owner.is_none() || seen.infra.is_none() {
        return;
    }
    if !is_ours {
        begin(seen, machine, plan);
    } else if let Some(secret) = late_directions(seen, machine) {
        plan.actions.push(secret);
        return;
    }
    let report = live(seen, machine, now, plan);
    say(seen, machine, (&report, now), plan);
}

/// The virtual machine goes, then its first-boot document, then our hold on the object. Until the
/// instance is gone the guest's Node may still be alive, and Cluster API must not take it for dead.
fn leave(seen: &Seen, machine: &Machine, now: Timestamp, plan: &mut Plan) -> Option<Verdict> {
    let waits = |message: String| Some(Verdict::fails("Deleting", Severity::Info, message));
    if let Some(vm) = machine.vm.as_ref().filter(|vm| is_of(machine, vm)) {
        if vm.metadata.deletion_timestamp.is_some() {
            return waits("the virtual machine shuts down".to_owned());
        }
        let refused = machine.refused.as_ref();
        if !is_held_off(refused, now, plan) {
            plan.actions.push(Action::DeleteVm(Target::of(vm)));
        }
        let Some(refused) = refused else {
            return waits("the virtual machine shuts down".to_owned());
        };
        let message = format!("the virtual machine cannot be deleted: {}", refused.why);
        return Some(Verdict::fails("Deleting", Severity::Error, message));
    }
    if machine.instance.is_some() && machine.vm.is_none() {
        return waits("the instance of the virtual machine shuts down".to_owned());
    }
    plan.actions.extend(secret::delete(seen, machine));
    plan.actions.push(Action::RemoveFinalizer(Owner::Machine(
        machine.name().to_owned(),
    )));
    None
}

/// From now on the object is held, and says itself where its machine runs.
fn begin(seen: &Seen, machine: &Machine, plan: &mut Plan) {
    let name = machine.name().to_owned();
    let own = &machine.object.spec.infra_cluster_secret_ref;
    let inherited = infra_secret(seen.infra.as_ref(), &machine.object);
    if let Some(secret) = inherited.filter(|_| own.is_none()) {
        plan.actions.push(Action::SetInfraSecret {
            machine: name.clone(),
            secret: secret.clone(),
        });
    }
    plan.actions
        .push(Action::AddFinalizer(Owner::Machine(name)));
}

/// CAPK holds an object before it writes down where its machine runs. One that the operator has taken over in
/// between has no machine yet, and gets it where its Cluster says.
fn late_directions(seen: &Seen, machine: &Machine) -> Option<Action> {
    let spec = &machine.object.spec;
    let is_somewhere = machine.vm.is_some()
        || machine.instance.is_some()
        || spec.provider_id.is_some()
        || spec.infra_cluster_secret_ref.is_some();
    let infra = seen.infra.as_ref().filter(|_| !is_somewhere)?;
    let secret = infra.spec.infra_cluster_secret_ref.as_ref()?;
    Some(Action::SetInfraSecret {
        machine: machine.name().to_owned(),
        secret: secret.clone(),
    })
}

/// Whether a write that was refused is to wait before it is tried again.
pub(super) fn is_held_off(refused: Option<&Refusal>, now: Timestamp, plan: &mut Plan) -> bool {
    let Some(refused) = refused else {
        return false;
    };
    plan.look_again_at(now + REFUSED);
    !refused.is_due
}

fn pause(seen: &Seen, machine: &Machine, now: Timestamp, plan: &mut Plan) {
    if seen.dialect != Dialect::V1Beta2 {
        return;
    }
    let mut status = machine.object.status.clone().unwrap_or_default();
    let before = (&*status.conditions, machine.object.metadata.generation);
    status.conditions = condition::paused(before, now);
    plan.machines.insert(machine.name().to_owned(), status);
}

/// Nothing is done, and what was said stays true for all that is known.
fn cut_off(seen: &Seen, (machine, why): (&Machine, &str), now: Timestamp, plan: &mut Plan) {
    let mut status = machine.object.status.clone().unwrap_or_default();
    let before = (&*status.conditions, machine.object.metadata.generation);
    status.conditions = condition::cut_off(seen.dialect, before, (why, now));
    plan.machines.insert(machine.name().to_owned(), status);
}

/// A machine that is to be there.
fn live(seen: &Seen, machine: &Machine, now: Timestamp, plan: &mut Plan) -> Report {
    if let Err(verdict) = may_begin(seen, machine) {
        return Report::off(verdict);
    }
    let Some(vm) = &machine.vm else {
        return create(seen, machine, now, plan);
    };
    if !is_of(machine, vm) {
        let message = format!(
            "a virtual machine {} that is not this machine's is in namespace {}",
            machine.name(),
            machine.vm_namespace()
        );
        return Report::off(Verdict::fails("VMCreateFailed", Severity::Error, message));
    }
    if let Some(failure) = trouble::terminal(machine, vm) {
        let verdict = Verdict::fails("VMNotReady", Severity::Error, failure.clone());
        return Report {
            failure: Some(failure),
            ..Report::off(verdict)
        };
    }
    let instance = machine.instance.as_ref().filter(|i| is_on(machine, i));
    secret::scrub(seen, (machine, instance), now, plan);
    secret::restore(seen, machine, now, plan);
    if let Some(instance) = instance {
        return running::plan(seen, (machine, instance), now, plan);
    }
    if !trouble::pending_disks(machine).is_empty() {
        plan.look_again_at(now + trouble::DISK_POLL);
    }
    let off = Report::off(trouble::why_off(machine, vm));
    // One that does not serve must leave its host like any other.
    let stands = machine.instance.as_ref();
    let Some(instance) = stands.filter(|_| eviction::must_leave(seen, machine)) else {
        return off;
    };
    let node = seen.node(machine);
    off.that_leaves(eviction::plan(seen, (machine, instance, node), now, plan))
}

/// Whether all is there that a machine needs before it is made.
fn may_begin(seen: &Seen, machine: &Machine) -> Result<(), Verdict> {
    let info = |reason: &str, message: &str| Err(Verdict::fails(reason, Severity::Info, message));
    let error = |message: String| Err(Verdict::fails("VMCreateFailed", Severity::Error, message));
    if machine.vm.is_some() {
        return Ok(());
    }
    if machine.name().len() > NAME {
        return error(format!(
            "the name {} has more than {NAME} characters, which a virtual machine's labels cannot \
             hold: choose a shorter name for its MachineDeployment or control plane",
            machine.name()
        ));
    }
    let started = seen
        .cluster
        .as_ref()
        .and_then(|cluster| cluster.status.as_ref());
    let started = started
        .map(|status| status.initialization.clone())
        .unwrap_or_default();
    if !started.infrastructure_provisioned {
        return info(
            "WaitingForClusterInfrastructure",
            "the Cluster has no endpoint yet",
        );
    }
    if bootstrap(machine).is_none() {
        return if machine.is_control_plane() || started.control_plane_initialized {
            info(
                "WaitingForBootstrapData",
                "the first-boot document is not there yet",
            )
        } else {
            info(
                "WaitingForControlPlaneAvailable",
                "the control plane does not answer yet",
            )
        };
    }
    Ok(())
}

/// A machine that was there once has lost its disks with its virtual machine, and its token is spent:
/// another one of that name would never join.
fn create(seen: &Seen, machine: &Machine, now: Timestamp, plan: &mut Plan) -> Report {
    if machine.object.spec.provider_id.is_some() {
        let why = "its virtual machine was deleted, and its disks with it: delete the Machine, or let a \
                   MachineHealthCheck do so";
        let verdict = Verdict::fails("VMNotReady", Severity::Error, why);
        return Report {
            failure: Some(why.to_owned()),
            ..Report::off(verdict)
        };
    }
    if machine.instance.is_some() {
        let why = "an instance of that name is still shutting down";
        return Report::off(Verdict::fails("VMNotReady", Severity::Info, why));
    }
    let Some(bootstrap) = bootstrap(machine) else {
        return Report::off(Verdict::holds());
    };
    let refused = machine.refused.as_ref();
    let told = refused.map(|refused| {
        let why = refused.why.clone();
        Verdict::fails("VMCreateFailed", Severity::Error, why)
    });
    let is_made = "the virtual machine is being made";
    let told = told.unwrap_or_else(|| Verdict::fails("VMNotReady", Severity::Info, is_made));
    if is_held_off(refused, now, plan) {
        return Report::off(told);
    }
    plan.actions.push(secret::write(seen, machine, bootstrap));
    plan.actions.push(Action::CreateVm {
        machine: machine.name().to_owned(),
        body: virtual_machine::render(seen, machine, &capi::user_data_secret(bootstrap)),
    });
    Report::off(told)
}

/// Whether a virtual machine says that it belongs to this KubevirtMachine.
fn is_of(machine: &Machine, vm: &VirtualMachine) -> bool {
    let namespace = machine.object.metadata.namespace.as_deref();
    vm.labels().get(capi::MACHINE_NAME).map(String::as_str) == Some(machine.name())
        && vm.labels().get(capi::MACHINE_NAMESPACE).map(String::as_str) == namespace
}
