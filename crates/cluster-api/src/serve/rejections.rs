//! Reports rejected writes that no other condition covers.

use k8s_openapi::jiff::Timestamp;

use super::action::Plan;
use super::condition::{Conditions, Severity, Verdict, find};
use super::observed::Observed;

/// Present only while it is false. Does not affect `Ready`.
const WRITES_ACCEPTED: &str = "WritesAccepted";

/// Sets the condition on the affected KubevirtMachine, or else on the KubevirtCluster.
pub(super) fn report(observed: &Observed, now: Timestamp, plan: &mut Plan) {
    // In reverse, so that an object's first rejection wins.
    for action in plan.actions.iter().rev() {
        let Some(error) = observed.rejections.get(&action.id()) else {
            continue;
        };
        let machine = action
            .machine()
            .and_then(|name| observed.machines.get(name));
        let (meta, stored, planned) = if let Some(machine) = machine {
            let stored = machine.object.status.clone().unwrap_or_default();
            let planned = plan
                .machines
                .entry(machine.name().to_owned())
                .or_insert_with(|| stored.clone());
            (
                &machine.object.metadata,
                stored.conditions,
                &mut planned.conditions,
            )
        } else if let Some(infra) = &observed.infra {
            let stored = infra.status.clone().unwrap_or_default();
            let planned = plan.cluster.get_or_insert_with(|| stored.clone());
            (&infra.metadata, stored.conditions, &mut planned.conditions)
        } else {
            continue;
        };
        // The stored condition supplies the transition time, and is then replaced.
        planned.extend(find(&stored, WRITES_ACCEPTED).cloned());
        let mut conditions =
            Conditions::from_previous(observed.schema, planned, meta.generation, now);
        conditions.set(
            WRITES_ACCEPTED,
            &Verdict::fails("WriteRejected", Severity::Error, error),
        );
        *planned = conditions.merge_with_previous();
    }
}
