//! The PKI that control-plane machines share.

use crate::{CaKind, CertificateAuthority, Error, ServiceAccountKeys, SigningAlgorithm, Validity};

/// The key material of one guest cluster.
#[derive(Clone, Debug)]
pub struct ClusterPki {
    /// `<cluster>-ca`.
    pub kubernetes: CertificateAuthority,
    /// `<cluster>-etcd`.
    pub etcd: CertificateAuthority,
    /// `<cluster>-proxy`.
    pub front_proxy: CertificateAuthority,
    /// `<cluster>-sa`.
    pub service_account: ServiceAccountKeys,
}

impl ClusterPki {
    /// Generates all keys. `tokens` is the signing algorithm of service-account tokens.
    pub fn generate(validity: Validity, tokens: SigningAlgorithm) -> Result<Self, Error> {
        Ok(Self {
            kubernetes: CertificateAuthority::generate(CaKind::Kubernetes, validity)?,
            etcd: CertificateAuthority::generate(CaKind::Etcd, validity)?,
            front_proxy: CertificateAuthority::generate(CaKind::FrontProxy, validity)?,
            service_account: ServiceAccountKeys::generate(tokens)?,
        })
    }
}
