//! Records a machine's secondary NICs before its VM is created.

use guestcluster_api::{labels, names};

use super::PlanBuilder;
use crate::facts::Context;
use crate::facts::networks::{allocation, checks};
use crate::model::action::{Action, Blocker, Kind, VersionedRef};
use crate::model::desired::Pool;
use crate::model::networks::NicRecord;

/// Returns the NICs of a machine without a VM, or `None` if it must wait. A machine that has
/// user-data keeps its recorded NICs, which its disk may be configured for.
pub(crate) fn nics(
    context: &Context<'_>,
    plan: &mut PlanBuilder,
    pool: &Pool,
    name: &str,
) -> Option<NicRecord> {
    resolve(context, plan, pool, name).unwrap_or_else(|blocker| {
        plan.block_once(blocker);
        None
    })
}

fn resolve(
    context: &Context<'_>,
    plan: &mut PlanBuilder,
    pool: &Pool,
    name: &str,
) -> Result<Option<NicRecord>, Blocker> {
    let Some(secret) = context
        .machines
        .get(name)
        .and_then(|machine| machine.user_data)
    else {
        return allocation::allocate(context, pool, name, &planned_records(plan)).map(Some);
    };
    if let Some(conflict) = checks::vip_conflict(context) {
        return Err(conflict);
    }
    if !allocation::has_lost_conflict(context, name, &secret.networks) {
        return Ok(Some(secret.networks.clone()));
    }
    let record = allocation::allocate(context, pool, name, &planned_records(plan))?;
    plan.push(Action::Annotate {
        object: VersionedRef::new(Kind::Secret, &names::user_data_secret(name), &secret.meta),
        annotations: [(labels::NETWORKS, record.annotation())].into(),
    });
    Ok(None)
}

fn planned_records(plan: &PlanBuilder) -> Vec<NicRecord> {
    let record = |action: &Action| match action {
        Action::WriteUserData(data) => {
            NicRecord::parse(data.metadata["annotations"][labels::NETWORKS].as_str()?)
        }
        Action::Annotate { annotations, .. } => {
            NicRecord::parse(annotations.get(labels::NETWORKS)?)
        }
        _ => None,
    };
    plan.inner.actions.iter().filter_map(record).collect()
}
