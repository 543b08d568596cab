//! The order in which a plan's actions run. The operator and the simulator share it.

use super::{Action, Plan};

/// What an attempt means for the rest of the plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The action succeeded.
    Done,
    /// It failed. The actions that do not depend on it still run.
    Failed,
    /// No further action may run.
    Stop,
}

/// Makes the writes of a plan.
pub trait Executor {
    /// Returns whether the rest of the plan should be left to the next reconcile.
    fn is_late(&self) -> bool;
    /// Returns whether this action must wait, which counts as a failure. Called once for each.
    fn postpones(&mut self, action: &Action) -> bool;
    /// Attempts the action.
    fn execute(&mut self, action: &Action) -> impl Future<Output = Outcome>;
}

impl Plan {
    /// Runs the actions in order, except those that depend on a failed one. Returns those that
    /// succeeded. A late plan still runs until one has.
    pub async fn execute(&self, executor: &mut impl Executor) -> Vec<&Action> {
        let (mut done, mut failed) = (Vec::new(), Vec::<&Action>::new());
        for action in &self.actions {
            if executor.is_late() && !done.is_empty() {
                break;
            }
            if executor.postpones(action) || failed.iter().any(|first| action.depends_on(first)) {
                failed.push(action);
                continue;
            }
            match executor.execute(action).await {
                Outcome::Done => done.push(action),
                Outcome::Failed => failed.push(action),
                Outcome::Stop => break,
            }
        }
        done
    }
}
