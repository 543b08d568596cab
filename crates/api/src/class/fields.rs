//! The parts of a class that a GuestCluster contains.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::spec::schema::OBJECT_NAME;

pub(super) const AMOUNT: &str = "^[0-9]{1,15}([.][0-9]{1,3})?([KMGT]i|[mkMGT])?$";
pub(super) const FIELD_PATH: &str = r"^[a-z][A-Za-z0-9]*((\[[-a-z0-9]*\])?[.][a-z][A-Za-z0-9]*)*$";

/// Declares the fields that a class's template lacks. Those with a Rust name are operations.
macro_rules! unmerged {
    ($($name:literal $(: $operation:ident)?,)+) => {
        /// Fields that are not merged with a class: they select from it, or belong to the tenant alone.
        pub const UNMERGED_FIELDS: [&str; 9] = [$($name,)+];

        impl crate::spec::GuestClusterSpec {
            /// Copies the fields that take effect even while the rest of a spec is rejected.
            #[must_use]
            pub fn with_operations_of(mut self, other: &Self) -> Self {
                $($(self.$operation.clone_from(&other.$operation);)?)+
                self
            }

            /// Resets those fields to the values that stored digests and revisions have.
            #[must_use]
            pub fn without_operations(self) -> Self {
                self.with_operations_of(&Self {
                    deletion: crate::spec::Deletion::DISPOSABLE,
                    ..Self::default()
                })
            }
        }
    };
}

unmerged! {
    "classRef",
    "deletion": deletion,
    "image",
    "paused": paused,
    "restore": restore,
    "rolloutAfter": rollout_after,
    "tenant",
    "version",
    "workers",
}

/// The class of a guest.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
pub struct ClassRef {
    /// Name of a GuestClusterClass that the namespace's annotation `guestcluster.dev/classes` lists.
    #[schemars(length(max = 253), pattern(OBJECT_NAME))]
    pub name: String,
    /// Fields that override the class although they have their default value, such as
    /// `workers[general].machine.cpu`. Any other default value counts as omitted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(max = 200), pattern(FIELD_PATH)))]
    pub explicit: Vec<String>,
}

/// Limits on a tenant's guests of one class.
#[derive(Serialize, Deserialize, JsonSchema, Clone, Debug, Default, PartialEq, Eq)]
pub struct Quota {
    /// Number of guests.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(max = 1_000_000))]
    pub guests: Option<u32>,
    /// vCPUs of all machines.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(max = 1_000_000))]
    pub cpu: Option<u32>,
    /// Memory of all machines, such as `256Gi`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 20), pattern(AMOUNT))]
    pub memory: Option<String>,
}
