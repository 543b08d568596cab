//! The actions of a revocation and a rotation.

use serde_json::Value;

use super::object::VersionedRef;
use crate::model::access::Grants;
use crate::model::keys::Keys;

/// An action on a guest's credentials.
#[derive(Clone, Debug, PartialEq)]
pub enum CredentialsAction {
    /// Apply this ClusterRoleBinding in the guest, which unbinds every earlier group.
    BindAdmins(Value),
    /// Bring each CA and key Secret to this state, which is at most one step ahead of it.
    RotateKeys(Keys),
    /// Write the trusted CAs to the guest's `cluster-info`, which joins read.
    PublishKeys(Keys),
    /// Store the next page of the guest's Secrets again, with the current key.
    RewriteSecrets(Keys),
    /// Remove what is left of the old CAs in the guest, and record the end of the rotation.
    RetireKeys(Keys),
    /// Take the backends from the endpoint Service, or give them back. Nothing else in it changes.
    SetEndpoint {
        /// The Service.
        service: VersionedRef,
        /// The value of the endpoint label to select.
        selects: &'static str,
        /// The digest to annotate it with.
        digest: String,
    },
    /// List the guest's group bindings again, and remove from them every group but these.
    UnbindGroups(Grants),
}

impl CredentialsAction {
    pub(crate) const fn kind(&self) -> &'static str {
        guestcluster_api::variant_name! { self => BindAdmins RotateKeys PublishKeys RewriteSecrets RetireKeys SetEndpoint UnbindGroups }
    }

    pub(crate) const fn subject(&self) -> &'static str {
        match self {
            Self::BindAdmins(_) => "guest ClusterRoleBinding of the administrators",
            Self::UnbindGroups(_) => "guest ClusterRoleBindings of the groups",
            Self::SetEndpoint { .. } => "selector of the endpoint Service",
            Self::RotateKeys(_) => "CA and key Secrets",
            Self::PublishKeys(_) => "guest ConfigMap cluster-info",
            Self::RewriteSecrets(_) => "guest Secrets",
            Self::RetireKeys(_) => "guest objects that depend on the old keys",
        }
    }

    pub(crate) fn describe(&self) -> String {
        match self {
            Self::RotateKeys(keys) => {
                format!("Updated the {}: {}", self.subject(), keys.describe())
            }
            _ => format!("Updated the {}", self.subject()),
        }
    }
}
