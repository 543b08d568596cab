//! X.509 certificate parsing.

use std::{fmt, net::IpAddr, str::FromStr};

use sha2::{Digest as _, Sha256};
use x509_parser::{extensions::GeneralName, prelude::*};

use crate::{Error, PrivateKey, Validity, pem};

/// A SHA-256 digest, written `sha256:<64 hex digits>`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Digest([u8; 32]);

impl Digest {
    /// Hashes `bytes`.
    pub fn of(bytes: &[u8]) -> Self {
        Self(Sha256::digest(bytes).into())
    }
}

impl fmt::Display for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("sha256:")?;
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl fmt::Debug for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl serde::Serialize for Digest {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

/// The subject of a certificate.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Subject {
    /// Common name: the user, for a client of the Kubernetes API.
    pub common_name: String,
    /// Organizations: the groups, for a client of the Kubernetes API.
    pub organizations: Vec<String>,
}

/// A subject alternative name (SAN).
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SubjectAltName {
    /// A DNS name.
    Dns(String),
    /// An IP address.
    Ip(IpAddr),
}

impl FromStr for SubjectAltName {
    type Err = std::convert::Infallible;

    /// Treats anything that is not an IP address as a DNS name.
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        Ok(text
            .parse()
            .map_or_else(|_| Self::Dns(text.to_owned()), Self::Ip))
    }
}

/// A parsed X.509 certificate. Safe to log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Certificate {
    pem: String,
    digest: Digest,
    public_key: Vec<u8>,
    subject: Subject,
    validity: Validity,
    names: Vec<SubjectAltName>,
    is_ca: bool,
}

impl Certificate {
    /// Parses exactly one certificate.
    pub fn from_pem(text: &str) -> Result<Self, Error> {
        let block = pem::single(text, "the certificate", &["CERTIFICATE"])?;
        let invalid = |error: &dyn fmt::Display| Error::DamagedCertificate(error.to_string());
        let (rest, x509) =
            X509Certificate::from_der(&block.der).map_err(|error| invalid(&error))?;
        if !rest.is_empty() {
            return Err(invalid(&"trailing data"));
        }
        Ok(Self {
            pem: text.to_owned(),
            digest: Digest::of(&block.der),
            public_key: x509.public_key().raw.to_vec(),
            subject: subject(&x509),
            validity: Validity {
                not_before: x509.validity().not_before.timestamp(),
                not_after: x509.validity().not_after.timestamp(),
            },
            names: names(&x509).map_err(|error| invalid(&error))?,
            is_ca: x509.is_ca(),
        })
    }

    /// Parses a bundle of one or more certificates.
    pub fn from_pem_bundle(text: &str) -> Result<Vec<Self>, Error> {
        let parts = text.split_inclusive("-----END CERTIFICATE-----");
        let blocks = parts.filter(|part| part.contains("-----"));
        let certificates: Vec<Self> = blocks.map(Self::from_pem).collect::<Result<_, _>>()?;
        if certificates.is_empty() {
            return Err(Error::NotPem {
                item: "the certificate",
                expected: "CERTIFICATE",
            });
        }
        Ok(certificates)
    }

    /// Parses a DER certificate, as sent in a TLS handshake.
    pub fn from_der(der: &[u8]) -> Result<Self, Error> {
        Self::from_pem(&pem::encode("CERTIFICATE", der))
    }

    /// Returns the original PEM text.
    pub fn pem(&self) -> &str {
        &self.pem
    }

    /// Returns the certificate's fingerprint.
    pub fn digest(&self) -> Digest {
        self.digest
    }

    /// Returns the SubjectPublicKeyInfo hash for kubeadm's `caCertHashes`.
    pub fn public_key_hash(&self) -> Digest {
        Digest::of(&self.public_key)
    }

    /// Returns the subject.
    pub fn subject(&self) -> &Subject {
        &self.subject
    }

    /// Returns the validity period.
    pub fn validity(&self) -> Validity {
        self.validity
    }

    /// Returns the expiry time in Unix seconds.
    pub fn not_after(&self) -> i64 {
        self.validity.not_after
    }

    /// Returns the renewal time in Unix seconds. See [`crate::renew_at`].
    pub fn renew_at(&self) -> i64 {
        self.validity.renew_at()
    }

    /// Returns the SANs in certificate order.
    pub fn subject_alt_names(&self) -> &[SubjectAltName] {
        &self.names
    }

    /// Returns true for a CA certificate.
    pub fn is_ca(&self) -> bool {
        self.is_ca
    }

    /// Returns true if `key` is this certificate's private key.
    pub fn matches(&self, key: &PrivateKey) -> Result<bool, Error> {
        Ok(key.public_key_der()? == self.public_key)
    }
}

fn subject(x509: &X509Certificate<'_>) -> Subject {
    let text =
        |attribute: &AttributeTypeAndValue<'_>| attribute.as_str().unwrap_or_default().to_owned();
    Subject {
        common_name: x509
            .subject()
            .iter_common_name()
            .next()
            .map_or_default(text),
        organizations: x509.subject().iter_organization().map(text).collect(),
    }
}

fn names(x509: &X509Certificate<'_>) -> Result<Vec<SubjectAltName>, X509Error> {
    let Some(extension) = x509.subject_alternative_name()? else {
        return Ok(Vec::new());
    };
    Ok(extension
        .value
        .general_names
        .iter()
        .filter_map(alt_name)
        .collect())
}

fn alt_name(name: &GeneralName<'_>) -> Option<SubjectAltName> {
    match name {
        GeneralName::DNSName(host) => Some(SubjectAltName::Dns((*host).to_owned())),
        GeneralName::IPAddress(bytes) => <[u8; 4]>::try_from(*bytes)
            .map(IpAddr::from)
            .or_else(|_| <[u8; 16]>::try_from(*bytes).map(IpAddr::from))
            .ok()
            .map(SubjectAltName::Ip),
        _ => None,
    }
}
