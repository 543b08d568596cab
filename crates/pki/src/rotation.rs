//! Two generations of a CA or key in one Secret, and cross-signing between them.
//!
//! The usual entries always hold the generation that signs. The other one has the same entries with
//! a prefix.

use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, DnValue, IsCa, KeyIdMethod,
    KeyUsagePurpose,
};
use sha2::{Digest as _, Sha256};
use x509_parser::asn1_rs::Tag;
use x509_parser::prelude::{FromDer as _, ParsedExtension, X509Certificate};
use zeroize::Zeroizing;

use crate::ca::{generation_error, issuer};
use crate::encryption::SECRET_KEY;
use crate::{
    Certificate, CertificateAuthority, EncryptionKey, Error, SecretData, TLS_CERTIFICATE_KEY,
    TLS_PRIVATE_KEY_KEY, Validity, pem,
};

const OTHER: &str = "other.";
const RETIRED: &str = "retired";
const ENTRIES: [&str; 3] = [TLS_CERTIFICATE_KEY, TLS_PRIVATE_KEY_KEY, SECRET_KEY];

impl SecretData {
    /// Returns the generation that does not sign, in the format of the one that does.
    pub fn other(&self) -> Option<Self> {
        let entries = self
            .iter()
            .filter_map(|(key, value)| Some((key.strip_prefix(OTHER)?, value)));
        Some(entries.collect::<Self>()).filter(|other| other.iter().next().is_some())
    }

    /// Adds a generation that does not sign.
    #[must_use]
    pub fn with_other(&self, other: &Self) -> Self {
        let own = self.iter().map(|(key, value)| (key.to_owned(), value));
        own.chain(
            other
                .iter()
                .map(|(key, value)| (format!("{OTHER}{key}"), value)),
        )
        .collect()
    }

    /// Makes the other generation sign.
    #[must_use]
    pub fn swapped(&self) -> Self {
        let rename = |key: &str| match key.strip_prefix(OTHER) {
            Some(key) => key.to_owned(),
            None if ENTRIES.contains(&key) => format!("{OTHER}{key}"),
            None => key.to_owned(),
        };
        self.iter()
            .map(|(key, value)| (rename(key), value))
            .collect()
    }

    /// Removes the other generation, but for what its backups need: see [`Self::retired`].
    #[must_use]
    pub fn without_other(&self) -> Self {
        let other = self.other().unwrap_or_default();
        let mut retired = Zeroizing::new(self.get(RETIRED).unwrap_or_default().to_vec());
        retired.extend(other.get(SECRET_KEY).unwrap_or_default());
        retired.extend(
            other
                .get(TLS_PRIVATE_KEY_KEY)
                .into_iter()
                .flat_map(Sha256::digest),
        );
        let kept = self.iter().filter(|(key, _)| !key.starts_with(OTHER));
        kept.chain((!retired.is_empty()).then_some((RETIRED, retired.as_slice())))
            .collect()
    }

    /// Returns each removed encryption key, or the SHA-256 of each removed private key.
    pub fn retired(&self) -> impl Iterator<Item = &[u8]> {
        let all = self.get(RETIRED).unwrap_or_default();
        let (keys, _) = all.as_chunks::<{ EncryptionKey::LENGTH }>();
        keys.iter().map(|key| &key[..])
    }
}

impl EncryptionKey {
    /// Returns the keys in the Secret that only decrypt.
    pub fn others(data: &SecretData) -> Result<Vec<Self>, Error> {
        let retired = data
            .retired()
            .map(|key| SecretData::from_iter([(SECRET_KEY, key)]));
        data.other()
            .into_iter()
            .chain(retired)
            .map(|data| Self::from_secret(&data))
            .collect()
    }
}

impl CertificateAuthority {
    /// Certifies another CA. A server that presents the result is accepted by clients of either.
    pub fn cross_sign(&self, other: &Self, now: i64) -> Result<Certificate, Error> {
        self.certify(other, Vec::new(), now)
    }

    /// Like [`Self::cross_sign`], but no client certificate of `other` is accepted through the result.
    pub fn cross_sign_for_servers(&self, other: &Self, now: i64) -> Result<Certificate, Error> {
        self.certify(other, vec![rcgen::ExtendedKeyUsagePurpose::ServerAuth], now)
    }

    /// Returns whether the CA has `pathlen:0`, as those of Cluster API do.
    pub fn signs_only_leaves(&self) -> Result<bool, Error> {
        let block = pem::single(
            self.certificate().pem(),
            "the certificate",
            &["CERTIFICATE"],
        )?;
        let certificate = parse(&block.der)?;
        let constraints = certificate.basic_constraints().ok().flatten();
        Ok(constraints.is_some_and(|found| found.value.path_len_constraint == Some(0)))
    }

    fn certify(
        &self,
        other: &Self,
        usages: Vec<rcgen::ExtendedKeyUsagePurpose>,
        now: i64,
    ) -> Result<Certificate, Error> {
        let der =
            |ca: &Self| pem::single(ca.certificate().pem(), "the certificate", &["CERTIFICATE"]);
        let (own_der, other_der) = (der(self)?, der(other)?);
        let (own, subject) = (parse(&own_der.der)?, parse(&other_der.der)?);
        if self.signs_only_leaves()? {
            return Err(Error::Generation(
                "the CA has pathlen:0, so it cannot certify another".to_owned(),
            ));
        }
        let validity = Validity::starting(now, i64::MAX)
            .until_at_most(self.certificate().not_after())
            .until_at_most(other.certificate().not_after());
        let mut params = CertificateParams::default();
        (params.not_before, params.not_after) = validity.checked()?.to_dates()?;
        params.serial_number = Some(now.unsigned_abs().into());
        params.distinguished_name = name(&subject)?;
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![
            KeyUsagePurpose::DigitalSignature,
            KeyUsagePurpose::KeyCertSign,
        ];
        params.extended_key_usages = usages;
        params.use_authority_key_identifier_extension = true;
        for extension in subject.extensions() {
            if let ParsedExtension::SubjectKeyIdentifier(id) = extension.parsed_extension() {
                params.key_identifier_method = KeyIdMethod::PreSpecified(id.0.to_vec());
            }
        }
        let key = self.key().key_pair()?;
        let signed = params.signed_by(
            &*other.key().key_pair()?,
            &issuer(self.certificate(), &key)?,
        );
        let signed = signed.map_err(generation_error)?;
        // Clients compare names byte by byte.
        let result = parse(signed.der())?;
        if result.subject().as_raw() != subject.subject().as_raw()
            || result.issuer().as_raw() != own.subject().as_raw()
        {
            return Err(unsupported_name());
        }
        Certificate::from_der(signed.der())
    }
}

fn parse(der: &[u8]) -> Result<X509Certificate<'_>, Error> {
    let parsed = X509Certificate::from_der(der);
    Ok(parsed
        .map_err(|error| Error::DamagedCertificate(error.to_string()))?
        .1)
}

fn name(certificate: &X509Certificate<'_>) -> Result<DistinguishedName, Error> {
    let mut name = DistinguishedName::new();
    for attribute in certificate.subject().iter_attributes() {
        let oid: Vec<u64> = attribute.attr_type().iter().into_iter().flatten().collect();
        let text = attribute.as_str().map_err(|_| unsupported_name())?;
        let value = match attribute.attr_value().tag() {
            Tag::PrintableString => {
                DnValue::PrintableString(text.try_into().map_err(generation_error)?)
            }
            Tag::Ia5String => DnValue::Ia5String(text.try_into().map_err(generation_error)?),
            _ => DnValue::Utf8String(text.to_owned()),
        };
        name.push(DnType::from_oid(&oid), value);
    }
    Ok(name)
}

fn unsupported_name() -> Error {
    Error::Generation("a CA's subject has repeated or unusually encoded attributes".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_encryption_keys_outlive_their_rotations() {
        let key = |byte| EncryptionKey::from_entropy([byte; EncryptionKey::LENGTH].into());
        let rotate = |data: SecretData, byte| data.with_other(&key(byte).to_secret()).swapped();
        let data = rotate(rotate(key(1).to_secret(), 2).without_other(), 3);
        let mut keys = EncryptionKey::others(&data).unwrap();
        keys.push(EncryptionKey::from_secret(&data).unwrap());
        let keys: Vec<_> = keys.iter().map(EncryptionKey::expose_base64).collect();
        assert_eq!(keys, [2, 1, 3].map(|byte| key(byte).expose_base64()));
    }

    #[test]
    fn dropped_private_key_leaves_only_its_digest() {
        let data = SecretData::from_pair("old.crt", "old.key");
        let data = data.with_other(&SecretData::from_pair("new.crt", "new.key"));
        let data = data.swapped().without_other();
        assert_eq!(data.pair().unwrap(), ("new.crt", "new.key"));
        assert!(data.other().is_none());
        assert_eq!(
            data.retired().collect::<Vec<_>>(),
            [&Sha256::digest("old.key")[..]]
        );
    }
}
