//! Previews an edit that takes several revisions, one after the other.

use k8s_openapi::jiff::Timestamp;

use super::state::State;
use super::{Change, Preview};
use crate::facts::{Context, steps};
use crate::model::desired::Desired;
use crate::model::revision::steps::{before, describe};

/// Returns each revision that replaces machines, with the next as its candidate. The last is `goal`.
pub(super) fn of(
    change: &Change<'_>,
    goal: &Desired,
    state: &State,
    now: Timestamp,
) -> Result<Vec<Desired>, String> {
    let mut stages = vec![goal.clone()];
    let Some(current) = change.current.filter(|_| change.status.revision.is_some()) else {
        return Ok(stages);
    };
    let class = goal.source.class.as_deref();
    let route = before(
        &current.source.spec,
        &goal.source.spec,
        change.status,
        class,
    )
    .map_err(|(_, message)| message)?;
    for step in route.iter().rev() {
        stages.insert(0, goal.at_step(step, stages.first()));
    }
    // The running revision finishes first, as far as the next one needs that.
    let running = goal.at_step(&current.source.spec, stages.first());
    let context = Context::new(&running, &state.observed, &state.status, now);
    if steps::awaits_rollout(&context) {
        stages.insert(0, running);
    }
    Ok(stages)
}

impl Preview {
    pub(super) fn run_stages(
        &mut self,
        current: Option<&Desired>,
        stages: &[Desired],
        state: &mut State,
        now: Timestamp,
    ) {
        let names: Vec<_> = stages
            .iter()
            .map(|own| describe(&own.source.spec))
            .collect();
        if stages.len() > 1 {
            self.notes.push(format!(
                "The edit takes {} revisions: {}",
                names.len(),
                names.join(", then ")
            ));
        }
        for (index, stage) in stages.iter().enumerate() {
            let done = self.steps.len();
            self.run(current, stage, state, now);
            for step in self.steps[done..].iter_mut().filter(|_| stages.len() > 1) {
                step.reason = format!(
                    "{}, in revision {} of {}",
                    step.reason,
                    index + 1,
                    stages.len()
                );
            }
            let context = Context::new(stage, &state.observed, &state.status, now);
            // The other pools only wait for a later step.
            if stage.candidate().is_some() && !steps::awaits_rollout(&context) {
                self.blockers.clear();
            }
            let hold = steps::hold(&context).filter(|own| own.needs_intervention);
            self.blockers.extend(hold.map(|own| own.message));
            if !self.blockers.is_empty() {
                return;
            }
        }
    }
}
