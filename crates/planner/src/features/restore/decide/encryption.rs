//! Adds encryption at rest to a guest that is recreated from a backup without it, as when its class
//! has been hardened since.

use guestcluster_api::labels::secret_purpose;

use super::Restore;
use crate::facts::rotation;
use crate::lifecycle::record;
use crate::manifests;
use crate::model::action::{Action, CaKind, CredentialsAction};
use crate::model::keys::Keys;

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

    /// The key arrives as the last step of a rotation. That step rewrites the guest's Secrets, and
    /// does so again whenever an older backup is restored.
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
        // A rotation in progress has yet to take that step.
        let serial = keys.serial.saturating_add(keys.other.is_none().into());
        let name = CaKind::EncryptionKey.secret(cluster);
        let metadata = manifests::secret_metadata(desired, &name, secret_purpose::AUTHORITY);
        (!context.observed.name_conflicts.contains_key(&name)).then(|| Action::MintAuthority {
            ca: CaKind::EncryptionKey,
            metadata: rotation::label(Keys { serial, ..keys }, metadata),
        })
    }
}
