//! Checks whether a GuestCluster accepts an imported value.

use guestcluster_api::spec::{ControlPlane, GuestCluster, GuestClusterSpec};
use guestcluster_planner::model::desired::{Desired, Settings};

/// Whether the operator accepts a setting. One that it reserves is skipped and reported as unread.
pub(super) fn is_valid(set: impl FnOnce(&mut ControlPlane)) -> bool {
    let parse = |cluster: &GuestCluster| Desired::parse(cluster, &Settings::default()).err();
    let mut cluster = GuestCluster::new("import", GuestClusterSpec::default());
    let before = parse(&cluster);
    set(&mut cluster.spec.control_plane);
    parse(&cluster) == before
}

/// Returns whether the text is a DNS-1035 label, as the GuestCluster CRD requires.
pub(crate) fn is_valid_name(text: &str, max_len: usize) -> bool {
    let allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    text.len() <= max_len
        && text.starts_with(|c: char| c.is_ascii_lowercase())
        && !text.ends_with('-')
        && text.chars().all(allowed)
}
