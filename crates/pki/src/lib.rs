//! Certificates, kubeconfigs and bootstrap tokens for guest clusters.
//!
//! Each guest has three CAs and a service-account key pair ([`ClusterPki`]). They are stored in
//! Secrets with Cluster API's names and formats, so other tools find them and users can provide
//! their own. Client certificates, [`Kubeconfig`]s and [`BootstrapToken`]s are issued on demand.
//!
//! # Guarantees
//! - No function reads a clock. Times are arguments, in Unix seconds.
//! - Private keys are zeroized on drop and redacted in `Debug`.
//! - Invalid or mismatched material is rejected with an [`Error`].
//!
//! # Caveats
//! The `generate` and `issue` functions use the OS random number generator, because rcgen accepts
//! no other. Their output differs on every call, so compare decoded fields.

mod ca;
mod certificate;
mod client;
mod cluster;
mod encryption;
mod error;
mod kubeconfig;
mod pem;
mod private_key;
mod request;
mod rotation;
mod secret;
mod service_account;
mod token;
mod validity;

pub use ca::{CaKind, CertificateAuthority};
pub use certificate::{Certificate, Digest, Subject, SubjectAltName};
pub use client::{ClientCredentials, ClientProfile};
pub use cluster::ClusterPki;
pub use encryption::EncryptionKey;
pub use error::Error;
pub use kubeconfig::{Kubeconfig, KubeconfigDocument, KubeconfigFacts};
pub use private_key::PrivateKey;
pub use request::RequestedIdentity;
pub use secret::{
    BOOTSTRAP_TOKEN_SECRET_TYPE, CLUSTER_SECRET_TYPE, KUBECONFIG_KEY, SecretData,
    TLS_CERTIFICATE_KEY, TLS_PRIVATE_KEY_KEY,
};
pub use service_account::{ServiceAccountKeys, SigningAlgorithm};
pub use token::{BOOTSTRAP_TOKEN_NAMESPACE, BootstrapToken};
pub use validity::{ADMIN_LIFETIME, BACKDATE, CA_LIFETIME, OPERATOR_LIFETIME, Validity, renew_at};
