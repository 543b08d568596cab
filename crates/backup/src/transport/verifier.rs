//! Verifies an S3 server as `curl --cacert` does.
//!
//! `openssl req -x509` and MinIO's `certgen` mark a self-signed certificate as a CA, which rustls
//! refuses from a server. Here, a certificate that is itself in `ca.crt` needs no chain.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{WebPkiServerVerifier, verify_server_name};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, DigitallySignedStruct, Error, SignatureScheme};
use x509_parser::certificate::X509Certificate;

#[derive(Debug)]
pub(super) struct Verifier {
    /// The certificates in `ca.crt`.
    pub trusted: Vec<CertificateDer<'static>>,
    /// Verifies all other certificates, and that the server has its certificate's key.
    pub standard: Arc<WebPkiServerVerifier>,
}

fn verify_trusted(
    der: &CertificateDer<'_>,
    name: &ServerName<'_>,
    now: UnixTime,
) -> Result<(), Error> {
    let (_, certificate) =
        x509_parser::parse_x509_certificate(der).map_err(|_| CertificateError::BadEncoding)?;
    let (validity, now) = (certificate.validity(), now.as_secs().cast_signed());
    if now < validity.not_before.timestamp() {
        return Err(CertificateError::NotValidYet.into());
    }
    if now > validity.not_after.timestamp() {
        return Err(CertificateError::Expired.into());
    }
    if is_named_by_subject(&certificate, &name.to_str()) {
        return Ok(());
    }
    verify_server_name(&ParsedCertificate::try_from(der)?, name)
}

/// The common name counts only without SANs, which `openssl req` omits by default.
fn is_named_by_subject(certificate: &X509Certificate<'_>, host: &str) -> bool {
    let common_name = certificate.subject().iter_common_name().last();
    matches!(certificate.subject_alternative_name(), Ok(None))
        && common_name
            .and_then(|name| name.as_str().ok())
            .is_some_and(|name| name.eq_ignore_ascii_case(host))
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if self.trusted.contains(certificate) {
            return verify_trusted(certificate, name, now)
                .map(|()| ServerCertVerified::assertion());
        }
        self.standard
            .verify_server_cert(certificate, intermediates, name, ocsp, now)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.standard
            .verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.standard
            .verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.standard.supported_verify_schemes()
    }
}
