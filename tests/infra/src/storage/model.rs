//! Models of production drivers, from `sites/storage.yaml`.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use serde::Deserialize;

#[allow(clippy::unwrap_used, reason = "a test parses the file")]
pub(super) static MODELS: LazyLock<BTreeMap<String, Model>> =
    LazyLock::new(|| serde_saphyr::from_str(include_str!("../../sites/storage.yaml")).unwrap());

/// A driver with one of its classes. Modes are pairs of an access mode and a volume mode.
#[derive(Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub struct Model {
    pub(super) provisioner: String,
    pub(super) parameters: BTreeMap<String, String>,
    /// The modes that CDI assumes, its default first. Empty without CSI.
    pub(super) profile: Vec<(String, String)>,
    pub(super) also_accepts: Vec<(String, String)>,
    /// An access mode of the profile for which the driver provisions nothing.
    pub(super) refuses: Option<String>,
    pub(super) host_local: bool,
    /// A clone binds at once, and stays empty if its source is deleted soon after.
    pub(super) fills_clones_later: bool,
    /// CDI's Pods make every clone.
    pub(super) always_copies: bool,
    pub(super) shared_readers: Option<Readers>,
}

/// How many of CDI's Pods can read a ReadWriteMany Block volume, and what more of them do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) enum Readers {
    Queue(usize),
    Deadlock(usize),
}

impl Readers {
    /// Returns whether the reader at `place` among `count` can attach the volume.
    pub(super) const fn admits(self, place: usize, count: usize) -> bool {
        match self {
            Self::Queue(limit) => place < limit,
            Self::Deadlock(limit) => count <= limit,
        }
    }
}
