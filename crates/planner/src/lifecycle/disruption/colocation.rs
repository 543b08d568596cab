//! Separates control-plane machines that share a host, one at a time. This can happen when a Pod is
//! bound by hand, bypassing the scheduler.

use guestcluster_api::conditions::Reason;
use guestcluster_api::labels::Role;
use guestcluster_api::spec::CoLocation;
use guestcluster_placement::{Rollout, reasons};

use super::{disruptable, has_started};
use crate::facts::machines::MachineView;
use crate::facts::{Context, capacity, eviction};
use crate::lifecycle::PlanBuilder;

/// Selects a co-located machine that fits on another host, or reports why none moves. Prefers a
/// move in progress, then an etcd follower, then the newest.
pub(super) fn next_to_move<'c, 'a>(
    context: &'c Context<'a>,
    plan: &mut PlanBuilder,
    role: Role,
) -> Option<&'c MachineView<'a>> {
    if role != Role::ControlPlane {
        return None;
    }
    let hosts = eviction::shared_hosts(context);
    let (host, sharing) = hosts.first_key_value()?;
    let summary = format!(
        "Control-plane machines {} share host {host}",
        sharing.join(" and ")
    );
    if context.desired.co_location == CoLocation::Report {
        plan.block(
            Reason::HostShared,
            format!(
                "{summary} and would fail together. They are not moved because \
                 spec.repair.coLocation is Report"
            ),
        );
        return None;
    }
    let is_adopted = |name: &&str| context.machines.get(*name).is_some_and(|m| m.adopted);
    if sharing.iter().any(is_adopted) {
        // The adopted machine is replaced, so the others can stay.
        return None;
    }
    let leader = context.observed.etcd.known().and_then(|etcd| etcd.leader);
    let is_leader = |m: &MachineView<'_>| m.member.is_some_and(|member| Some(member.id) == leader);
    let candidates = disruptable(context, role)
        .filter(|m| sharing.contains(&&*m.name) && m.joined_before() && !m.is_held_by_user());
    let chosen = candidates.min_by_key(|m| {
        (
            !has_started(context, m),
            is_leader(m),
            std::cmp::Reverse(m.ordinal),
        )
    })?;
    let pool = &capacity::pool_with_disks(context, chosen)?;
    // A migrating machine has a target host already, which its own Pod now occupies.
    if !context.is_migrating(chosen)
        && let Rollout::DeleteFirst { why, .. } | Rollout::Neither { why } =
            capacity::fit(context, pool, &context.observed.infra.hosts, &chosen.name)
    {
        let reason = reasons(&why);
        plan.block(
            Reason::HostShared,
            format!(
                "{summary} and would fail together. {} fits on no other host ({reason}): add a \
                 host or free up capacity",
                chosen.name
            ),
        );
        return None;
    }
    Some(chosen)
}
