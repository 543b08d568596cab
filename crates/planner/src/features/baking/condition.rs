//! Reports whether machines can be made, and which image a rollout waits for.

use guestcluster_api::conditions::Reason;

use crate::facts::images::Images;
use crate::facts::machines::Phase;
use crate::facts::verdict::{Facts, Verdict, no, yes};
use crate::facts::{Context, baking, revision};
use crate::lifecycle::{Flow, PlanBuilder};
use crate::model::action::Blocker;

const fn images<'a>(facts: &Facts<'a>) -> Images<'a> {
    Images {
        desired: facts.desired,
        observed: facts.observed,
        initialised: facts.status.initialised,
        now: facts.now,
    }
}

fn obstacle(images: Images<'_>) -> Option<(&str, Blocker)> {
    let mut pools = images.desired.pools.iter();
    pools.find_map(|pool| Some((&*pool.name, images.obstacle(pool)?)))
}

pub(crate) fn available(facts: &Facts<'_>) -> Verdict {
    match obstacle(images(facts)) {
        None => yes(Reason::Available, "Every pool can clone its node image"),
        Some((pool, blocker)) => no(
            blocker.reason,
            format!(
                "No machine can be created or replaced in pool {pool}. {}",
                blocker.message
            ),
        ),
    }
}

/// Returns whether the condition appears. Until a guest runs, Ready reports its import.
pub(crate) fn is_in_use(facts: &Facts<'_>, is_available: bool) -> bool {
    let is_running = facts.status.initialised && !facts.desired.identity.deleting;
    facts.desired.image.is_baked() || (is_running && !is_available)
}

/// Returns why the guest has not moved to the image that its spec asks for.
fn awaited(images: Images<'_>) -> Blocker {
    let next = images.desired.with_next_image();
    let blocker = next.and_then(|next| {
        Some(
            obstacle(Images {
                desired: &next,
                ..images
            })?
            .1,
        )
    });
    let next = images.desired.candidate().unwrap_or(images.desired);
    blocker.unwrap_or_else(|| baking::progress(images.observed, &next.version))
}

fn requester(facts: &Facts<'_>) -> &'static str {
    if facts.desired.own_rollout_after() == facts.desired.rollout_after {
        "spec.rolloutAfter"
    } else {
        "The class's imageRefresh"
    }
}

/// Reports a rollout that waits for its promotion, or for a fresh image.
pub(crate) fn refresh(facts: &Facts<'_>) -> Option<Verdict> {
    if let Some(edit) = revision::subject(facts.desired) {
        if let Some(wait) = facts.desired.calendar().wait(facts.now) {
            return Some(no(Reason::AwaitingWindow, format!("{edit} waits. {wait}")));
        }
        let cause = revision::lacks(images(facts)).map(|lack| format!(". {}", lack.message));
        let (version, cause) = (&facts.desired.version, cause.unwrap_or_default());
        return Some(no(
            Reason::Outdated,
            format!("{edit} waits, and repairs use {version} as before{cause}"),
        ));
    }
    baking::awaits_fresh_image(facts.desired, facts.now).then(|| {
        let (who, cause) = (requester(facts), awaited(images(facts)).message);
        no(
            Reason::ImagePending,
            format!("{who} needs a fresh node image. {cause}"),
        )
    })
}

/// Stalls a guest that has nothing left to do but an edit whose image fails. That halts a fleet rollout.
pub(crate) fn report_failed_upgrade(context: &Context<'_>, plan: &mut PlanBuilder) -> Flow {
    let is_open = context.desired.calendar().wait(context.now).is_none();
    if context.initialised
        && (is_open || context.desired.awaited_version().is_some())
        && context.machines.values().all(|m| m.phase() == Phase::Ready)
        && let Some(blocker) = revision::lacks(context.images()).filter(|b| b.needs_intervention)
    {
        plan.block_once(blocker);
    }
    Flow::Next
}
