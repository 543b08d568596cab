//! The observed NetworkPolicy.

use super::Meta;
use crate::model::action::Object;
use crate::model::digest::RENDER;
use crate::model::isolation::Direction;

/// A managed NetworkPolicy.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct NetworkPolicy {
    /// Identity.
    pub meta: Meta,
    /// Digest of the last applied manifest.
    pub manifest_digest: Option<String>,
}

impl NetworkPolicy {
    /// Returns whether it keeps anyone from connecting to the machines.
    pub fn restricts_ingress(&self) -> bool {
        self.restricts(Direction::Ingress)
    }

    pub(crate) fn restricts(&self, direction: Direction) -> bool {
        let mut parts = self
            .manifest_digest
            .iter()
            .flat_map(|render| render.split('-'));
        parts.any(|part| part == direction.as_str())
    }

    pub(crate) fn was_applied_from(&self, manifest: &Object) -> bool {
        self.manifest_digest.as_deref() == manifest.body["metadata"]["annotations"][RENDER].as_str()
    }
}
