//! The observed NetworkPolicy.

use super::Meta;
use crate::model::action::Object;
use crate::model::digest::RENDER;

/// A managed NetworkPolicy.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct NetworkPolicy {
    /// Identity.
    pub meta: Meta,
    /// Digest of the last applied manifest.
    pub render: Option<String>,
}

impl NetworkPolicy {
    pub(crate) fn was_applied_from(&self, manifest: &Object) -> bool {
        self.render.as_deref() == manifest.body["metadata"]["annotations"][RENDER].as_str()
    }
}
