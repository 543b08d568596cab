//! A guest's CAs, and issuing certificates with them.

use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose, SanType,
};
use zeroize::Zeroizing;

use crate::{
    Certificate, ClientCredentials, ClientProfile, Error, PrivateKey, SecretData, SubjectAltName,
    Validity, pem,
};

/// The three CAs of a guest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum CaKind {
    /// Signs API servers, kubelets and users.
    Kubernetes,
    /// Signs etcd's servers, peers and clients.
    Etcd,
    /// Signs the API server's requests to aggregated API servers.
    FrontProxy,
}

impl CaKind {
    /// All kinds.
    pub const ALL: [Self; 3] = [Self::Kubernetes, Self::Etcd, Self::FrontProxy];

    /// Returns the common name of a generated CA.
    pub const fn common_name(self) -> &'static str {
        match self {
            Self::Kubernetes => "kubernetes-ca",
            Self::Etcd => "etcd-ca",
            Self::FrontProxy => "front-proxy-ca",
        }
    }
}

/// A CA certificate with its private key.
#[derive(Clone, Debug)]
pub struct CertificateAuthority {
    certificate: Certificate,
    key: PrivateKey,
}

impl CertificateAuthority {
    /// Generates a self-signed CA with an ECDSA P-256 key.
    pub fn generate(kind: CaKind, validity: Validity) -> Result<Self, Error> {
        let key = PrivateKey::generate_ecdsa()?;
        let mut params = params(kind.common_name(), None, validity)?;
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![
            KeyUsagePurpose::DigitalSignature,
            KeyUsagePurpose::KeyCertSign,
            KeyUsagePurpose::CrlSign,
        ];
        let signed = params
            .self_signed(&*key.key_pair()?)
            .map_err(generation_error)?;
        let certificate = Certificate::from_pem(&pem::encode("CERTIFICATE", signed.der()))?;
        Ok(Self { certificate, key })
    }

    /// Parses a CA. Fails unless the certificate is a CA and matches the key.
    pub fn from_pem(certificate: &str, key: &str) -> Result<Self, Error> {
        let certificate = Certificate::from_pem(certificate)?;
        let key = PrivateKey::from_pem(key)?;
        if !certificate.is_ca() {
            return Err(Error::NotACa);
        }
        if !certificate.matches(&key)? {
            return Err(Error::KeyMismatch("certificate"));
        }
        Ok(Self { certificate, key })
    }

    /// Parses a CA from its Secret, which may be user-provided.
    pub fn from_secret(data: &SecretData) -> Result<Self, Error> {
        let (public, private) = data.pair()?;
        Self::from_pem(public, private)
    }

    /// Returns the `data` of the CA's Secret.
    pub fn to_secret(&self) -> SecretData {
        SecretData::from_pair(self.certificate.pem(), self.key.expose_pem())
    }

    /// Returns the CA certificate.
    pub fn certificate(&self) -> &Certificate {
        &self.certificate
    }

    /// Returns the private key.
    pub fn key(&self) -> &PrivateKey {
        &self.key
    }

    /// Issues a client certificate with a new key. It expires no later than the CA.
    pub fn issue_client(
        &self,
        profile: ClientProfile,
        validity: Validity,
    ) -> Result<ClientCredentials, Error> {
        self.issue_client_in(profile.organization(), profile, validity)
    }

    /// Like [`Self::issue_client`], but in `group` instead of the profile's.
    pub fn issue_client_in(
        &self,
        group: Option<&str>,
        profile: ClientProfile,
        validity: Validity,
    ) -> Result<ClientCredentials, Error> {
        let validity = validity.until_at_most(self.certificate.not_after());
        let mut params = params(profile.common_name(), group, validity)?;
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        self.issue(params)
    }

    /// Issues a server certificate for `names` with a new key. It expires no later than the CA.
    pub fn issue_server(
        &self,
        names: &[SubjectAltName],
        validity: Validity,
    ) -> Result<ClientCredentials, Error> {
        let validity = validity.until_at_most(self.certificate.not_after());
        let mut params = params("server", None, validity)?;
        params.extended_key_usages = vec![
            ExtendedKeyUsagePurpose::ServerAuth,
            ExtendedKeyUsagePurpose::ClientAuth,
        ];
        params.subject_alt_names = names.iter().map(san).collect::<Result<_, _>>()?;
        self.issue(params)
    }

    fn issue(&self, mut params: CertificateParams) -> Result<ClientCredentials, Error> {
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.use_authority_key_identifier_extension = true;
        let key = PrivateKey::generate_ecdsa()?;
        let own_key = self.key.key_pair()?;
        let issuer = issuer(&self.certificate, &own_key)?;
        let signed = params
            .signed_by(&*key.key_pair()?, &issuer)
            .map_err(generation_error)?;
        let certificate = Certificate::from_pem(&pem::encode("CERTIFICATE", signed.der()))?;
        Ok(ClientCredentials { certificate, key })
    }
}

pub(crate) fn issuer<'a>(
    certificate: &Certificate,
    key: &'a Zeroizing<KeyPair>,
) -> Result<Issuer<'static, &'a KeyPair>, Error> {
    Issuer::from_ca_cert_pem(certificate.pem(), &**key).map_err(generation_error)
}

fn params(
    common_name: &str,
    organization: Option<&str>,
    validity: Validity,
) -> Result<CertificateParams, Error> {
    let mut params = CertificateParams::default();
    (params.not_before, params.not_after) = validity.checked()?.to_dates()?;
    params.distinguished_name = subject(common_name, organization);
    Ok(params)
}

pub(crate) fn subject(common_name: &str, organization: Option<&str>) -> DistinguishedName {
    let mut name = DistinguishedName::new();
    if let Some(organization) = organization {
        name.push(DnType::OrganizationName, organization);
    }
    name.push(DnType::CommonName, common_name);
    name
}

fn san(name: &SubjectAltName) -> Result<SanType, Error> {
    match name {
        SubjectAltName::Ip(address) => Ok(SanType::IpAddress(*address)),
        SubjectAltName::Dns(host) => host
            .as_str()
            .try_into()
            .map(SanType::DnsName)
            .map_err(generation_error),
    }
}

#[allow(clippy::needless_pass_by_value, reason = "used with map_err")]
pub(crate) fn generation_error(error: rcgen::Error) -> Error {
    Error::Generation(error.to_string())
}
