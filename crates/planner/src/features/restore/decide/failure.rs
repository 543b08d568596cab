//! Reports a restore that cannot finish, and leaves the guest as it was.

use guestcluster_api::conditions::Reason;
use guestcluster_api::quoted::quote;
use guestcluster_api::restore::{Edit, RestorePhase, RestoreStatus};
use guestcluster_bootstrap::console::{Boot, mark_cause};
use k8s_openapi::jiff::SignedDuration;

use super::Restore;
use crate::facts::machines::{MachineView, Phase};
use crate::lifecycle::Flow;
use crate::model::restore;

const MAX_MESSAGE_CHARS: usize = 1000;
/// How long the first machine may report a problem before it has booted.
const START_TIMEOUT: SignedDuration = SignedDuration::from_mins(5);

impl Restore<'_> {
    /// Returns to the old control plane if it worked and the first new machine has failed.
    pub(super) fn roll_back_after(&mut self, machine: &MachineView<'_>) -> Option<Flow> {
        let boot = machine.boot();
        // The first machine may have restarted long before the old ones stopped, and is then replaced.
        if self.status.first_machine.as_ref() == Some(&machine.name) && boot.was_interrupted() {
            return None;
        }
        let (true, Boot::Failed { step, output }) = (self.status.can_roll_back, boot) else {
            return None;
        };
        let message = format!(
            "bootstrap of {} failed ({}), so the old control plane was started again: {}",
            machine.name,
            mark_cause(&step),
            output
                .last()
                .map_or_else(|| "no output".to_owned(), |line| quote(line))
        );
        Some(self.fail_in(RestorePhase::Cancelling, &message))
    }

    /// The API is down, so a machine that cannot start needs a decision.
    pub(super) fn report_stall(&mut self, first: Option<&MachineView<'_>>) {
        let is_stuck = |m: &&MachineView<'_>| {
            let created = m.vm.and_then(|vm| vm.meta.created);
            m.phase() == Phase::Creating
                && m.problem().is_some()
                && created.is_some_and(|at| self.context.now.duration_since(at) > START_TIMEOUT)
        };
        let rejection = self.context.observed.rejections.values().next().cloned();
        if let Some(cause) = first.filter(is_stuck).map(MachineView::state).or(rejection) {
            let message = format!(
                "Restore {} has not started a machine: {cause}. Fix that, or return to the old \
                 machines with {}",
                self.status.request.id,
                self.cancel_command()
            );
            self.plan.block_on_user(Reason::Restoring, message);
        }
    }

    fn cancel_command(&self) -> String {
        let command = restore::command(self.context.desired);
        format!("{} --cancel`", command.trim_end_matches('`'))
    }

    /// Asks the user to decide on the edit that came with the request, or on creating an empty guest.
    pub(super) fn after_failure(&mut self) -> Flow {
        let advice = match (self.has_guest(), &self.context.desired.restore) {
            (true, _) if self.has_pending_edit() => format!(
                "The edit that came with it is not in force. Run {} to revert the edit, or remove spec.restore to keep it",
                self.cancel_command()
            ),
            (false, Some(_)) => format!(
                "Run {} again, or remove spec.restore to create an empty guest",
                restore::command(self.context.desired)
            ),
            _ => return Flow::Next,
        };
        let message = format!(
            "Restore {} did not complete: {}. {advice}",
            self.status.request.id,
            self.status.message.as_deref().unwrap_or("it was cancelled"),
        );
        if self.has_guest() && self.context.desired.source.is_earlier {
            self.plan.block(Reason::RestoreFailed, message);
        } else {
            self.plan.block_on_user(Reason::RestoreFailed, message);
        }
        Flow::Next
    }

    /// Returns whether the spec was edited for the restored guest, not for the running one.
    pub(super) fn has_pending_edit(&self) -> bool {
        let mut requests = self.context.desired.restore.iter();
        self.context.desired.source.edit == Edit::Held
            && requests.any(|request| request.revert_patch.is_some())
    }

    pub(super) fn fail(&mut self, error: &str) -> Flow {
        self.fail_in(RestorePhase::Failed, error)
    }

    fn fail_in(&mut self, phase: RestorePhase, error: &str) -> Flow {
        let message = Some(error.chars().take(MAX_MESSAGE_CHARS).collect());
        self.record(RestoreStatus {
            phase,
            message,
            ..self.status.clone()
        })
    }
}
