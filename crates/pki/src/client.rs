//! Identities of client certificates.

use rcgen::CertificateParams;

use crate::ca::{generation_error, subject};
use crate::{Certificate, Error, PrivateKey, pem};

/// The identity in a client certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ClientProfile {
    /// An administrator. The default group is that of kubeadm's `admin.conf`, which cannot be revoked:
    /// without its ClusterRoleBinding, control-plane joins fail.
    Admin,
    /// The operator's guest API client. It needs `system:masters` to work while RBAC is missing or
    /// broken. The certificate stays in memory and lasts for [`crate::OPERATOR_LIFETIME`].
    Operator,
    /// The operator's etcd client. etcd accepts any client certificate from the etcd CA.
    Etcd,
    /// The CSI controller, whose user is bound to a ClusterRole for storage objects.
    Csi,
    /// The Cluster Autoscaler, whose user is bound to a ClusterRole of its own.
    Autoscaler,
}

impl ClientProfile {
    /// Returns the user name.
    pub const fn common_name(self) -> &'static str {
        match self {
            Self::Admin => "kubernetes-admin",
            Self::Operator => "guestcluster-operator",
            Self::Etcd => "guestcluster-operator-etcd",
            Self::Csi => "guestcluster-csi-controller",
            Self::Autoscaler => "guestcluster-autoscaler",
        }
    }

    /// Returns the group.
    pub const fn organization(self) -> Option<&'static str> {
        match self {
            Self::Admin => Some("kubeadm:cluster-admins"),
            Self::Operator => Some("system:masters"),
            Self::Etcd | Self::Csi | Self::Autoscaler => None,
        }
    }

    /// Returns a new key, and the PEM request of a certificate for this user in `group`.
    pub fn request(self, group: Option<&str>) -> Result<(PrivateKey, String), Error> {
        let (key, mut params) = (PrivateKey::generate_ecdsa()?, CertificateParams::default());
        params.distinguished_name = subject(self.common_name(), group);
        let request = params.serialize_request(&*key.key_pair()?);
        let request = pem::encode(
            "CERTIFICATE REQUEST",
            request.map_err(generation_error)?.der(),
        );
        Ok((key, request.to_string()))
    }
}

/// A certificate with its key.
#[derive(Clone, Debug)]
pub struct ClientCredentials {
    /// The certificate.
    pub certificate: Certificate,
    /// The private key.
    pub key: PrivateKey,
}
