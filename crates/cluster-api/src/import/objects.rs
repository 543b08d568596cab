//! Looks up the manifests to import.

use serde_json::Value;

/// An import failure.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ImportError {
    /// A referenced object is missing.
    #[error("{kind} {name} not found: pass all objects of one Cluster")]
    Missing {
        /// The kind.
        kind: &'static str,
        /// The referenced name.
        name: String,
    },
    /// The input does not contain exactly one Cluster.
    #[error("found {0} Clusters: pass the objects of exactly one")]
    NotOne(usize),
    /// The export annotation is malformed.
    #[error(
        "cannot parse the Cluster's annotation guestcluster.dev/kept-by-export ({0}): remove it, \
         or export again"
    )]
    Annotation(String),
    /// The objects do not convert to a spec.
    #[error("cannot convert the objects to a GuestCluster: {0}")]
    Spec(String),
}

/// The manifests of one cluster.
pub(super) struct Objects<'a>(pub &'a [Value]);

impl<'a> Objects<'a> {
    pub(crate) fn of_kind(&self, kind: &str) -> impl Iterator<Item = &'a Value> {
        self.0.iter().filter(move |object| object["kind"] == kind)
    }

    pub fn named(&self, kind: &'static str, name: &str) -> Result<&'a Value, ImportError> {
        let mut found = self.of_kind(kind);
        found
            .find(|object| object["metadata"]["name"] == name)
            .ok_or_else(|| ImportError::Missing {
                kind,
                name: name.to_owned(),
            })
    }
}
