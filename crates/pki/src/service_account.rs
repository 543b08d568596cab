//! The key pair that signs service-account tokens.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use sha2::{Digest as _, Sha256};
use x509_parser::prelude::{FromDer as _, SubjectPublicKeyInfo};
use x509_parser::public_key::PublicKey;

use crate::{Error, PrivateKey, SecretData, pem};

/// How service-account tokens are signed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SigningAlgorithm {
    /// RSA 2048, the default of kubeadm and Cluster API. OIDC requires it, so all external
    /// verifiers accept it. Generating a key blocks for about 0.1 seconds.
    Rs256,
    /// ECDSA P-256. Fast to generate, but some clouds reject it for workload identity.
    Es256,
}

/// A guest's service-account key pair. The Secret's `tls.crt` holds a bare public key.
#[derive(Clone, Debug)]
pub struct ServiceAccountKeys {
    public: String,
    private: PrivateKey,
}

impl ServiceAccountKeys {
    /// Generates a key pair.
    pub fn generate(algorithm: SigningAlgorithm) -> Result<Self, Error> {
        let private = match algorithm {
            SigningAlgorithm::Rs256 => PrivateKey::generate_rsa()?,
            SigningAlgorithm::Es256 => PrivateKey::generate_ecdsa()?,
        };
        Ok(Self {
            public: private.public_key_pem()?,
            private,
        })
    }

    /// Parses a key pair and checks that the keys match.
    pub fn from_pem(public: &str, private: &str) -> Result<Self, Error> {
        let key = PrivateKey::from_pem(private)?;
        let block = pem::single(public, "the public key", &["PUBLIC KEY"])?;
        if *block.der != key.public_key_der()? {
            return Err(Error::KeyMismatch("public key"));
        }
        Ok(Self {
            public: public.to_owned(),
            private: key,
        })
    }

    /// Parses a key pair from its Secret, which may be user-provided.
    pub fn from_secret(data: &SecretData) -> Result<Self, Error> {
        let (public, private) = data.pair()?;
        Self::from_pem(public, private)
    }

    /// Returns the `data` of the Secret.
    pub fn to_secret(&self) -> SecretData {
        SecretData::from_pair(&self.public, self.private.expose_pem())
    }

    /// Returns the public key as PEM.
    pub fn public_pem(&self) -> &str {
        &self.public
    }

    /// Returns the public key as a JSON Web Key, with the ID that the API server puts into tokens.
    pub fn jwk(&self) -> Result<BTreeMap<&'static str, String>, Error> {
        let der = self.private.public_key_der()?;
        let (_, info) = SubjectPublicKeyInfo::from_der(&der).map_err(|_| Error::UnusableKey)?;
        let encode = |bytes: &[u8]| URL_SAFE_NO_PAD.encode(bytes);
        let unsigned = |bytes: &[u8]| encode(bytes.strip_prefix(&[0]).unwrap_or(bytes));
        let mut jwk = BTreeMap::from([
            ("use", "sig".to_owned()),
            ("kid", encode(&Sha256::digest(&der))),
        ]);
        match info.parsed() {
            Ok(PublicKey::RSA(key)) => jwk.extend([
                ("kty", "RSA".to_owned()),
                ("alg", "RS256".to_owned()),
                ("n", unsigned(key.modulus)),
                ("e", unsigned(key.exponent)),
            ]),
            Ok(PublicKey::EC(point)) => {
                let coordinates = point.data().get(1..).unwrap_or_default();
                let (x, y) = coordinates.split_at(coordinates.len() / 2);
                let bits = x.len() * 8;
                jwk.extend([
                    ("kty", "EC".to_owned()),
                    ("alg", format!("ES{bits}")),
                    ("crv", format!("P-{bits}")),
                    ("x", encode(x)),
                    ("y", encode(y)),
                ]);
            }
            _ => return Err(Error::UnusableKey),
        }
        Ok(jwk)
    }

    /// Returns the private key.
    pub fn private(&self) -> &PrivateKey {
        &self.private
    }
}
