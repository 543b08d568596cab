//! Reads a certificate signing request.

use std::net::IpAddr;

use x509_parser::prelude::{
    AttributeTypeAndValue, FromDer as _, GeneralName, ParsedExtension, X509CertificationRequest,
};

use crate::{Error, Subject, SubjectAltName, pem};

/// The identity that a request asks for. Its signature is left to the signer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RequestedIdentity {
    /// The subject.
    pub subject: Subject,
    /// All SANs.
    pub names: Vec<SubjectAltName>,
}

impl RequestedIdentity {
    /// Combines a subject and its SANs.
    pub const fn new(subject: Subject, names: Vec<SubjectAltName>) -> Self {
        Self { subject, names }
    }

    /// Parses a request. Refuses anything in which a signer could find a name that is not listed here.
    pub fn from_pem(text: &str) -> Result<Self, Error> {
        let block = pem::single(text, "the request", &["CERTIFICATE REQUEST"])?;
        let (_, request) = X509CertificationRequest::from_der(&block.der)
            .map_err(|error| refuse(&error.to_string()))?;
        let info = &request.certification_request_info;
        let Ok([common_name]) = <[String; 1]>::try_from(texts(info.subject.iter_common_name())?)
        else {
            return Err(refuse("it must have one common name"));
        };
        let extensions: Vec<_> = request
            .requested_extensions()
            .into_iter()
            .flatten()
            .collect();
        let ([ParsedExtension::SubjectAlternativeName(sans)], [_]) =
            (&*extensions, info.attributes())
        else {
            return Err(refuse("its only extension must be a list of SANs"));
        };
        let names = sans.general_names.iter().map(san).collect::<Option<_>>();
        Ok(Self {
            subject: Subject {
                common_name,
                organizations: texts(info.subject.iter_organization())?,
            },
            names: names.ok_or_else(|| refuse("a SAN is neither a DNS name nor an IP address"))?,
        })
    }
}

fn refuse(cause: &str) -> Error {
    Error::DamagedCertificate(cause.to_owned())
}

fn texts<'a>(
    values: impl Iterator<Item = &'a AttributeTypeAndValue<'a>>,
) -> Result<Vec<String>, Error> {
    let texts: Result<_, _> = values
        .map(|value| value.as_str().map(str::to_owned))
        .collect();
    texts.map_err(|_| refuse("its subject is not text"))
}

fn san(name: &GeneralName<'_>) -> Option<SubjectAltName> {
    match *name {
        GeneralName::DNSName(host) => Some(SubjectAltName::Dns(host.to_owned())),
        GeneralName::IPAddress(bytes) => {
            let v4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
            v4.or(<[u8; 16]>::try_from(bytes).map(IpAddr::from))
                .ok()
                .map(SubjectAltName::Ip)
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, DnType, KeyPair, SanType};

    use super::*;

    #[test]
    fn reads_every_name_or_refuses() {
        let names = ["node-1", "192.0.2.1", "2001:db8::1"];
        let mut params = CertificateParams::new(names.map(str::to_owned)).unwrap();
        params
            .distinguished_name
            .push(DnType::CommonName, "system:node:node-1");
        let text = |params: &CertificateParams| {
            let request = params
                .serialize_request(&KeyPair::generate().unwrap())
                .unwrap();
            pem::encode("CERTIFICATE REQUEST", request.der()).to_string()
        };
        let identity = RequestedIdentity::from_pem(&text(&params)).unwrap();
        assert_eq!(identity.subject.common_name, "system:node:node-1");
        assert_eq!(identity.names, names.map(|name| name.parse().unwrap()));

        assert!(RequestedIdentity::from_pem(&text(&params).repeat(2)).is_err());
        params
            .subject_alt_names
            .push(SanType::URI("spiffe://a".try_into().unwrap()));
        assert!(RequestedIdentity::from_pem(&text(&params)).is_err());
    }
}
