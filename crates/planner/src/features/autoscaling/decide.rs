//! Records the granted sizes, and maintains the autoscaler and what it reads.

use std::collections::BTreeMap;

use guestcluster_api::labels::{self, secret_purpose};
use guestcluster_api::names;

use super::size::{self, Grant};
use super::{controller, publish};
use crate::facts::{Context, sidecar};
use crate::lifecycle::deletion::autoscaler::delete_all;
use crate::lifecycle::{Flow, PlanBuilder};
use crate::model::action::{Action, Kind, Object, VersionedRef};
use crate::model::autoscaling::{is_enabled, pools, recorded};
use crate::model::desired::Pool;

pub(crate) fn step(context: &Context<'_>, plan: &mut PlanBuilder) -> Flow {
    let (desired, name) = (
        context.desired,
        names::autoscaler(&context.desired.identity.name),
    );
    if !is_enabled(desired) {
        let reason = "no pool is autoscaled";
        delete_all(context, plan, reason);
        if let Some(secret) = context.observed.secrets.get(&name) {
            plan.delete(Kind::Secret, &name, &secret.meta, reason);
        }
        return Flow::Next;
    }
    let mut sizes: BTreeMap<_, _> = desired
        .pools
        .iter()
        .map(|pool| (pool.name.clone(), pool.replicas))
        .collect();
    let (mut records, mut published) = (BTreeMap::new(), Vec::new());
    for (pool, range) in pools(desired) {
        let grant = size::grant(context, pool, range, &sizes);
        sizes.insert(pool.name.clone(), grant.record.replicas);
        published.extend(publish::objects(context, pool, range, &grant));
        let is_new = recorded(context.previous, &pool.name) != Some(&grant.record);
        if is_new && ensure_marked(context, plan, pool, &grant) {
            records.insert(pool.name.clone(), grant.record);
        }
    }
    // The rest of this plan would use the old sizes.
    if !records.is_empty() {
        plan.push(Action::RecordPoolSizes(records));
        return Flow::Stop;
    }
    if context.initialised && !context.observed.name_conflicts.contains_key(&name) {
        if let Some((metadata, former)) =
            sidecar::due_kubeconfig(context, &name, secret_purpose::AUTOSCALER)
        {
            plan.push(Action::IssueAutoscalerKubeconfig(metadata, former));
        }
        // The autoscaler needs its permission before it sees a Machine.
        let mut objects = controller::objects(context, &published);
        objects.extend(published);
        sync(context, plan, objects);
    }
    Flow::Next
}

/// Copies the autoscaler's marks to the VMs before the pool shrinks. Returns whether all are there.
fn ensure_marked(
    context: &Context<'_>,
    plan: &mut PlanBuilder,
    pool: &Pool,
    grant: &Grant,
) -> bool {
    let planned = plan.inner.actions.len();
    for machine in context.active_machines(&pool.name) {
        let is_chosen = grant.record.replicas < pool.replicas
            && context.observed.autoscaler.marked.contains(&machine.name)
            && !machine.is_unmanaged();
        if let Some(vm) = machine.vm.filter(|vm| is_chosen && !vm.delete_first) {
            plan.push(Action::Annotate {
                object: VersionedRef::new(Kind::VirtualMachine, &machine.name, &vm.meta),
                annotations: [(labels::DELETE_MACHINE, "autoscaler".to_owned())].into(),
            });
        }
    }
    plan.inner.actions.len() == planned
}

fn sync(context: &Context<'_>, plan: &mut PlanBuilder, wanted: Vec<Object>) {
    let state = &context.observed.autoscaler;
    let mut surplus = state.objects.clone();
    for object in wanted {
        let live = surplus.remove(&(object.kind, object.name.clone()));
        let is_out_of_range = object.kind == Kind::MachineSet
            && state
                .requested
                .get(&object.name)
                .is_some_and(|size| object.body["spec"]["replicas"] != *size);
        if is_out_of_range
            || live.is_none_or(|live| live.manifest_digest.as_deref() != object.digest())
        {
            plan.push(Action::Apply(object));
        }
    }
    for ((kind, name), live) in &surplus {
        plan.delete(*kind, name, &live.meta, "the autoscaler no longer needs it");
    }
}
