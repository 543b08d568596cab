//! Maintains the KubeVirt MigrationPolicy of clusters that can live-migrate.

use guestcluster_api::names;

use super::{Flow, PlanBuilder};
use crate::facts::Context;
use crate::manifests;
use crate::model::action::{Action, Kind};

/// Never stops the plan: without a policy, KubeVirt's cluster-wide limits apply.
pub(crate) fn step(context: &Context<'_>, plan: &mut PlanBuilder) -> Flow {
    let (desired, observed) = (context.desired, context.observed);
    let Some(policies) = &observed.migration_policies else {
        return Flow::Next;
    };
    let mut pools = desired.pools.iter();
    if !pools.any(|pool| manifests::can_migrate(desired, pool)) {
        // Machines of an earlier spec may still migrate.
        let is_old = |machine| context.matches_template(machine) != Some(true);
        if policies.is_empty() || context.machines.values().any(is_old) {
            return Flow::Next;
        }
        for (name, policy) in policies {
            let reason = "no pool is live-migratable";
            plan.delete(Kind::MigrationPolicy, name, &policy.meta, reason);
        }
        return Flow::Next;
    }
    let identity = &desired.identity;
    let name = names::migration_policy(&identity.namespace, &identity.name);
    if plan.block_if_taken(context, &name) {
        return Flow::Next;
    }
    let policy = policies.get(&name);
    let digest = manifests::migration_policy_digest(desired);
    if policy.and_then(|policy| policy.manifest_digest.as_ref()) != Some(&digest) {
        plan.push(Action::Apply(manifests::migration_policy(desired)));
    }
    Flow::Next
}
