//! Reconciles a KubevirtMachine.

mod running;

use guestcluster_external_apis::kubevirt::VirtualMachine;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;

use super::action::{Action, Owner, Plan};
use super::condition::{Severity, Verdict};
use super::observed::{Infra, Machine, Observed, Schema, infra_secret};
use super::readiness::is_started;
use super::secret::{self, bootstrap};
use super::status::{Report, set_status};
use super::{condition, diagnosis, eviction, paused_vm, virtual_machine};
use crate::capi;
use crate::serve::observed::Target;

/// The name is used as a label value.
const MAX_NAME: usize = 63;

/// Plans the actions and status of one machine.
pub(super) fn plan(observed: &Observed, machine: &Machine, now: Timestamp, plan: &mut Plan) {
    let finalizers = machine.object.finalizers();
    let has_finalizer = finalizers.iter().any(|f| f == capi::MACHINE_FINALIZER);
    if observed.is_paused() || machine.is_paused() {
        pause(observed, machine, now, plan);
        return;
    }
    if let Infra::Unknown(message) = &machine.infra_cluster {
        if has_finalizer || !machine.is_deleting() {
            infra_unreachable(observed, machine, message, now, plan);
        }
        return;
    }
    if machine.is_deleting() {
        if has_finalizer && !observed.is_moved(&machine.object) {
            let pending = reconcile_delete(observed, machine, now, plan);
            if let Some(verdict) = pending {
                set_status(observed, machine, &Report::not_running(verdict), now, plan);
            }
        }
        return;
    }
    if machine.owner.is_none() || observed.infra.is_none() {
        return;
    }
    if !has_finalizer {
        initialize(observed, machine, plan);
    } else if let Some(secret) = inherit_infra_secret(observed, machine) {
        plan.actions.push(secret);
        return;
    }
    let mut report = reconcile_normal(observed, machine, now, plan);
    if let Some(verdict) = paused_vm::verdict(machine).filter(|_| report.failure.is_none()) {
        (report.is_ready, report.provisioned) = (false, verdict);
    }
    paused_vm::plan(observed, machine, now, plan);
    set_status(observed, machine, &report, now, plan);
}

/// Deletes the VM, then the user-data, then the finalizer. The Node may be alive until the VMI is
/// gone, so Cluster API must wait for that.
fn reconcile_delete(
    observed: &Observed,
    machine: &Machine,
    now: Timestamp,
    plan: &mut Plan,
) -> Option<Verdict> {
    let deleting = |message: String| Some(Verdict::fails("Deleting", Severity::Info, message));
    if let Some(vm) = machine.vm.as_ref().filter(|vm| owns_vm(machine, vm)) {
        if vm.metadata.deletion_timestamp.is_some() {
            return deleting("the VM is shutting down".to_owned());
        }
        let refused = machine.refused.as_ref();
        if !plan.back_off(refused, now) {
            plan.actions.push(Action::DeleteVm(Target::of(vm)));
        }
        let Some(refused) = refused else {
            return deleting("the VM is shutting down".to_owned());
        };
        let message = format!("cannot delete the VM: {}", refused.why);
        return Some(Verdict::fails("Deleting", Severity::Error, message));
    }
    if machine.vmi.is_some() && machine.vm.is_none() {
        return deleting("the VMI is shutting down".to_owned());
    }
    plan.actions.extend(secret::delete(observed, machine));
    plan.actions.push(Action::RemoveFinalizer(Owner::Machine(
        machine.name().to_owned(),
    )));
    None
}

/// Pins the machine's infrastructure cluster and adds the finalizer.
fn initialize(observed: &Observed, machine: &Machine, plan: &mut Plan) {
    let name = machine.name().to_owned();
    let own = &machine.object.spec.infra_cluster_secret_ref;
    let inherited = infra_secret(observed.infra.as_ref(), &machine.object);
    if let Some(secret) = inherited.filter(|_| own.is_none()) {
        plan.actions.push(Action::SetInfraSecret {
            machine: name.clone(),
            secret: secret.clone(),
        });
    }
    plan.actions
        .push(Action::AddFinalizer(Owner::Machine(name)));
}

/// CAPK adds its finalizer before it sets `infraClusterSecretRef`. A machine taken over in between
/// has no VM yet and still inherits the reference.
fn inherit_infra_secret(observed: &Observed, machine: &Machine) -> Option<Action> {
    let spec = &machine.object.spec;
    let is_placed = machine.vm.is_some()
        || machine.vmi.is_some()
        || spec.provider_id.is_some()
        || spec.infra_cluster_secret_ref.is_some();
    let infra = observed.infra.as_ref().filter(|_| !is_placed)?;
    let secret = infra.spec.infra_cluster_secret_ref.as_ref()?;
    Some(Action::SetInfraSecret {
        machine: machine.name().to_owned(),
        secret: secret.clone(),
    })
}

fn pause(observed: &Observed, machine: &Machine, now: Timestamp, plan: &mut Plan) {
    if observed.schema != Schema::V1Beta2 {
        return;
    }
    let mut status = machine.object.status.clone().unwrap_or_default();
    let (before, generation) = (&status.conditions, machine.object.metadata.generation);
    status.conditions = condition::paused(before, generation, now);
    plan.machines.insert(machine.name().to_owned(), status);
}

/// Reports the outage and keeps the rest of the status.
fn infra_unreachable(
    observed: &Observed,
    machine: &Machine,
    message: &str,
    now: Timestamp,
    plan: &mut Plan,
) {
    let mut status = machine.object.status.clone().unwrap_or_default();
    let (before, generation) = (&status.conditions, machine.object.metadata.generation);
    status.conditions =
        condition::infra_unreachable(observed.schema, before, generation, message, now);
    plan.machines.insert(machine.name().to_owned(), status);
}

fn reconcile_normal(
    observed: &Observed,
    machine: &Machine,
    now: Timestamp,
    plan: &mut Plan,
) -> Report {
    if let Err(verdict) = check_prerequisites(observed, machine) {
        return Report::not_running(verdict);
    }
    let Some(vm) = &machine.vm else {
        return create(observed, machine, now, plan);
    };
    if !owns_vm(machine, vm) {
        let message = format!(
            "VM {} already exists in namespace {} and belongs to another owner",
            machine.name(),
            machine.vm_namespace()
        );
        return Report::not_running(Verdict::fails("VMCreateFailed", Severity::Error, message));
    }
    if let Some(failure) = diagnosis::terminal_failure(machine, vm) {
        return Report::failed(&failure);
    }
    let vmi = machine.vmi.as_ref().filter(|i| is_started(machine, i));
    secret::scrub(observed, machine, vmi, now, plan);
    secret::restore(observed, machine, now, plan);
    if let Some(vmi) = vmi {
        return running::plan(observed, machine, vmi, now, plan);
    }
    if !diagnosis::pending_disks(machine).is_empty() {
        plan.requeue_at(now + diagnosis::DISK_POLL);
    }
    let stopped = Report::not_running(diagnosis::why_not_running(machine, vm));
    // Unready machines are evicted too.
    let existing = machine.vmi.as_ref();
    let Some(vmi) = existing.filter(|_| eviction::needs_eviction(observed, machine)) else {
        return stopped;
    };
    stopped.with_eviction(eviction::plan(observed, machine, vmi, now, plan))
}

fn check_prerequisites(observed: &Observed, machine: &Machine) -> Result<(), Verdict> {
    let info = |reason: &str, message: &str| Err(Verdict::fails(reason, Severity::Info, message));
    let error = |message: String| Err(Verdict::fails("VMCreateFailed", Severity::Error, message));
    if machine.vm.is_some() {
        return Ok(());
    }
    if machine.name().len() > MAX_NAME {
        return error(format!(
            "machine name {} exceeds the {MAX_NAME}-character limit of label values: use a \
             shorter MachineDeployment or control plane name",
            machine.name()
        ));
    }
    let status = observed.cluster.as_ref().and_then(|c| c.status.as_ref());
    let initialization = status.map_or_default(|s| s.initialization.clone());
    if !initialization.infrastructure_provisioned {
        return info(
            "WaitingForClusterInfrastructure",
            "the Cluster has no endpoint yet",
        );
    }
    if bootstrap(machine).is_none() {
        return if machine.is_control_plane() || initialization.control_plane_initialized {
            info("WaitingForBootstrapData", "waiting for the bootstrap data")
        } else {
            info(
                "WaitingForControlPlaneAvailable",
                "waiting for the control plane to be initialized",
            )
        };
    }
    Ok(())
}

/// Never recreates a deleted VM: without its disks and a valid token it could not join.
fn create(observed: &Observed, machine: &Machine, now: Timestamp, plan: &mut Plan) -> Report {
    if machine.object.spec.provider_id.is_some() {
        let message = "the VM and its disks were deleted: delete the Machine, or let a MachineHealthCheck \
             remediate it";
        return Report::failed(message);
    }
    if machine.vmi.is_some() {
        let message = "a VMI with the same name is still shutting down";
        return Report::not_running(Verdict::fails("VMNotReady", Severity::Info, message));
    }
    let Some(bootstrap) = bootstrap(machine) else {
        return Report::not_running(Verdict::holds());
    };
    let refused = machine.refused.as_ref();
    let verdict = match refused {
        Some(refused) => Verdict::fails("VMCreateFailed", Severity::Error, &refused.why),
        None => Verdict::fails("VMNotReady", Severity::Info, "creating the VM"),
    };
    if plan.back_off(refused, now) {
        return Report::not_running(verdict);
    }
    plan.actions
        .push(secret::write(observed, machine, bootstrap));
    plan.actions.push(Action::CreateVm {
        machine: machine.name().to_owned(),
        body: virtual_machine::render(observed, machine, &capi::user_data_secret(bootstrap)),
    });
    Report::not_running(verdict)
}

pub(super) fn owns_vm(machine: &Machine, vm: &VirtualMachine) -> bool {
    let namespace = machine.object.metadata.namespace.as_deref();
    vm.labels().get(capi::MACHINE_NAME).map(String::as_str) == Some(machine.name())
        && vm.labels().get(capi::MACHINE_NAMESPACE).map(String::as_str) == namespace
}
