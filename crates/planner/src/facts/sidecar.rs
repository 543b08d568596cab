//! Determines when a controller beside the VMs needs a new kubeconfig.

use serde_json::Value;

use super::{Context, rotation};
use crate::manifests;
use crate::model::action::{Kind, VersionedRef};
use crate::model::observed::Secret;

/// Returns the metadata of the controller's kubeconfig Secret and the one it replaces, if one is due.
pub(crate) fn due_kubeconfig(
    context: &Context<'_>,
    name: &str,
    purpose: &str,
) -> Option<(Value, Option<VersionedRef>)> {
    let secret = context.unfiltered.secrets.get(name);
    let is_due = |secret: &Secret| {
        secret.renew_at.is_some_and(|at| at <= context.now)
            || secret.keys.signing != context.keys.signing
    };
    secret.is_none_or(is_due).then(|| {
        let metadata = manifests::secret_metadata(context.desired, name, purpose);
        let former = secret.map(|secret| VersionedRef::new(Kind::Secret, name, &secret.meta));
        (rotation::label(context.keys, metadata), former)
    })
}
