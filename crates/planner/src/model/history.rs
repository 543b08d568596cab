//! The format of a guest's ControllerRevisions (ADR 29).

use std::collections::BTreeMap;

use guestcluster_api::spec::GuestClusterSpec;
use serde::{Deserialize, Serialize};

/// The annotation with the digest of a revision's content.
pub const DIGEST: &str = "guestcluster.dev/digest";
/// The annotation with the field manager that last edited the machines' half.
pub const FIELD_MANAGER: &str = "guestcluster.dev/field-manager";
/// The annotation that is copied from the GuestCluster, as Deployments do.
pub const CHANGE_CAUSE: &str = "kubernetes.io/change-cause";

/// The `data` of a ControllerRevision.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Content {
    /// The machines' half of the effective spec.
    pub spec: GuestClusterSpec,
    /// The live half is included, because status has no room for the spec.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_whole: bool,
    /// With a class: the machines' half as the tenant wrote it, unless a later edit had replaced it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub requested: Option<GuestClusterSpec>,
    /// With a class: its name and revision, as `NAME/REVISION`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub class: Option<String>,
    /// The baked node image, and the default images of components.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub images: BTreeMap<String, String>,
}

/// A ControllerRevision of the guest.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoredRevision {
    /// Its name.
    pub name: String,
    /// Its UID.
    pub uid: String,
    /// Its number.
    pub number: i64,
    /// The value of [`DIGEST`].
    pub digest: String,
    /// It has lost its owner, as after orphaning.
    pub is_ownerless: bool,
}
