//! Adds encryption at rest to a guest that is recreated from a backup without it, as when its class
//! has been hardened since.

use super::Restore;
use crate::facts::rotation;
use crate::lifecycle::prerequisites::first_encryption_key;
use crate::lifecycle::record;
use crate::model::action::{Action, CaKind, CredentialsAction};

impl Restore<'_> {
    /// Returns whether the restore must wait for the key.
    pub(super) fn add_encryption_key(&mut self) -> bool {
        let action = self.next_key_action();
        let must_wait = action.is_some();
        if let Some(action) = action {
            self.plan.push(action);
            self.report("adding the encryption key, which the backup predates");
        }
        must_wait
    }

    fn next_key_action(&self) -> Option<Action> {
        let (context, desired) = (self.context, self.context.desired);
        // Any other missing key has encrypted data, and must be restored.
        if self.has_guest() || !desired.control_plane.encrypts() || !record::is_unencrypted(context)
        {
            return None;
        }
        let (cluster, keys) = (&desired.identity.name, context.keys);
        let has = |kind: CaKind| context.observed.secrets.contains_key(&kind.secret(cluster));
        if !CaKind::ALL.into_iter().all(has) {
            return None;
        }
        if has(CaKind::EncryptionKey) {
            return rotation::is_torn(context, keys)
                .then_some(Action::Credentials(CredentialsAction::RotateKeys(keys)));
        }
        let name = CaKind::EncryptionKey.secret(cluster);
        (!context.observed.name_conflicts.contains_key(&name))
            .then(|| first_encryption_key(context))
    }
}
