//! What is known about the Secrets and the PVC that `spec.backup` names.

use k8s_openapi::jiff::Timestamp;

/// The result of reading them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Storage {
    /// Why no Pod could use them.
    pub error: Option<String>,
    /// When one of them was last replaced or edited.
    pub changed: Option<Timestamp>,
    /// The guest's built-in PVC.
    pub built_in: Claim,
}

/// Whether a PVC exists.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Claim {
    /// It was not read.
    #[default]
    Unknown,
    /// It does not, or is being deleted.
    Gone,
    /// It was created at this time.
    Since(Timestamp),
}

impl Storage {
    /// Returns whether a rehearsal at `time` may have used another key, volume or credentials.
    pub(super) fn has_changed_since(&self, time: Timestamp) -> bool {
        self.changed.is_some_and(|changed| changed > time)
    }
}
