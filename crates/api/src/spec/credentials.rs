//! Revocation and rotation of a guest's credentials.

use kube::core::Rule;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::schema::is_default;

/// Revocation of kubeconfigs, and rotation of the CAs and keys.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq)]
#[serde(rename_all = "camelCase")]
pub struct Credentials {
    /// Any change revokes the administrator kubeconfigs issued so far, and renews the one in the
    /// Secret `<cluster>-kubeconfig`. No machine is replaced.
    #[serde(default, skip_serializing_if = "is_default")]
    #[schemars(range(max = 1_000_000))]
    pub kubeconfig_generation: u32,
    /// Rotate the CAs, the service account key and the encryption key.
    /// `kubectl guestcluster rotate` sets this.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rotation: Option<Rotation>,
}

/// How far to rotate the CAs and keys.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rotation {
    /// Generation of the new CAs and keys. A guest starts with generation 1.
    #[schemars(range(min = 2, max = 1000))]
    pub generation: u32,
    /// `Trust`: also accept the new generation. `Sign`: issue everything with it. `Drop`: refuse the
    /// old one, which cannot be undone.
    pub step: RotationStep,
}

impl Rotation {
    /// Returns the request for one step.
    pub const fn new(generation: u32, step: RotationStep) -> Self {
        Self { generation, step }
    }
}

/// The steps of a rotation, in order.
#[derive(
    Serialize, Deserialize, JsonSchema, Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord,
)]
pub enum RotationStep {
    /// Also accept the new generation.
    Trust,
    /// Issue everything with the new generation.
    Sign,
    /// Refuse the old generation.
    Drop,
}

/// The operator never skips a step. This keeps a single edit from locking out every client.
pub(super) fn no_skipped_step() -> Rule {
    let is_set =
        |spec: &str| format!("has({spec}.credentials) && has({spec}.credentials.rotation)");
    let (new, old) = ("self.credentials.rotation", "oldSelf.credentials.rotation");
    Rule::new(format!(
        "!({}) || {new}.step != 'Drop' || ({} && ({new}.generation < {old}.generation || \
         ({new}.generation == {old}.generation && {old}.step != 'Trust')))",
        is_set("self"),
        is_set("oldSelf")
    ))
    .message(
        "credentials.rotation.step Drop must follow Sign of the same generation: set step: Sign, and \
         renew your kubeconfigs and tokens first",
    )
}
