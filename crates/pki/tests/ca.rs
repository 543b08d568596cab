//! Generating and importing CAs, and issuing certificates.

#![allow(clippy::unwrap_used, reason = "tests fail by panicking")]

use std::net::Ipv4Addr;

use guestcluster_pki::{
    BACKDATE, CA_LIFETIME, CaKind, Certificate, CertificateAuthority, ClientProfile, Error,
    OPERATOR_LIFETIME, SecretData, SubjectAltName, Validity,
};
use rstest::rstest;
use x509_parser::prelude::{FromDer, X509Certificate};

const NOW: i64 = 1_796_000_000;

fn generate_ca(kind: CaKind) -> CertificateAuthority {
    CertificateAuthority::generate(kind, Validity::starting(NOW, CA_LIFETIME)).unwrap()
}

/// Verifies the signature with a different library than the one that signed.
fn assert_signed(certificate: &Certificate, by: &CertificateAuthority) {
    let parse = |pem: &str| {
        x509_parser::pem::parse_x509_pem(pem.as_bytes())
            .unwrap()
            .1
            .contents
    };
    let (leaf, issuer) = (parse(certificate.pem()), parse(by.certificate().pem()));
    let leaf = X509Certificate::from_der(&leaf).unwrap().1;
    let issuer = X509Certificate::from_der(&issuer).unwrap().1;
    leaf.verify_signature(Some(issuer.public_key())).unwrap();
    assert_eq!(leaf.issuer(), issuer.subject());
}

#[rstest]
#[case(CaKind::Kubernetes, "kubernetes-ca")]
#[case(CaKind::Etcd, "etcd-ca")]
#[case(CaKind::FrontProxy, "front-proxy-ca")]
fn new_ca_is_backdated_and_lasts_ten_years(#[case] kind: CaKind, #[case] common_name: &str) {
    let ca = generate_ca(kind);
    let certificate = ca.certificate();
    assert!(certificate.is_ca());
    assert_eq!(certificate.subject().common_name, common_name);
    assert_eq!(certificate.validity().not_before, NOW - BACKDATE);
    assert_eq!(certificate.not_after(), NOW + CA_LIFETIME);
    assert!(certificate.matches(ca.key()).unwrap());
    assert_signed(certificate, &ca);
}

#[test]
fn ca_round_trips_through_secret() {
    let ca = generate_ca(CaKind::Kubernetes);
    let data = ca.to_secret();
    assert_eq!(
        data.iter().map(|(key, _)| key).collect::<Vec<_>>(),
        ["tls.crt", "tls.key"]
    );
    let read = CertificateAuthority::from_secret(&data).unwrap();
    assert_eq!(read.certificate(), ca.certificate());
    assert_eq!(read.key().expose_pem(), ca.key().expose_pem());
}

#[rstest]
#[case::admin(ClientProfile::Admin, "kubernetes-admin", &["kubeadm:cluster-admins"])]
#[case::operator(ClientProfile::Operator, "guestcluster-operator", &["system:masters"])]
#[case::etcd(ClientProfile::Etcd, "guestcluster-operator-etcd", &[])]
fn client_cert_has_subject_and_client_usage(
    #[case] profile: ClientProfile,
    #[case] user: &str,
    #[case] groups: &[&str],
) {
    let signer = generate_ca(CaKind::Kubernetes);
    let client = signer
        .issue_client(profile, Validity::starting(NOW, OPERATOR_LIFETIME))
        .unwrap();
    assert_eq!(client.certificate.subject().common_name, user);
    assert_eq!(client.certificate.subject().organizations, groups);
    assert!(!client.certificate.is_ca());
    assert!(client.certificate.matches(&client.key).unwrap());
    assert_eq!(client.certificate.not_after(), NOW + OPERATOR_LIFETIME);
    assert_signed(&client.certificate, &signer);
    let pem = x509_parser::pem::parse_x509_pem(client.certificate.pem().as_bytes())
        .unwrap()
        .1;
    let x509 = pem.parse_x509().unwrap();
    let usage = x509.extended_key_usage().unwrap().unwrap().value;
    assert!(usage.client_auth && !usage.server_auth);
}

#[test]
fn server_cert_has_sans() {
    let names = [
        SubjectAltName::Dns("prod-cp-1".to_owned()),
        SubjectAltName::Ip(Ipv4Addr::new(10, 98, 0, 11).into()),
    ];
    let signer = generate_ca(CaKind::Etcd);
    let server = signer
        .issue_server(&names, Validity::starting(NOW, OPERATOR_LIFETIME))
        .unwrap();
    assert_eq!(server.certificate.subject_alt_names(), names);
    assert_signed(&server.certificate, &signer);
}

#[test]
fn cert_never_outlives_ca() {
    let short = CertificateAuthority::generate(CaKind::Etcd, Validity::starting(NOW, 3600));
    let client = short
        .unwrap()
        .issue_client(
            ClientProfile::Etcd,
            Validity::starting(NOW, OPERATOR_LIFETIME),
        )
        .unwrap();
    assert_eq!(client.certificate.not_after(), NOW + 3600);
}

#[test]
fn expired_ca_cannot_sign() {
    let expired = CertificateAuthority::generate(CaKind::Etcd, Validity::starting(NOW, 3600));
    let late = Validity::starting(NOW + 10_000, OPERATOR_LIFETIME);
    let error = expired
        .unwrap()
        .issue_client(ClientProfile::Etcd, late)
        .unwrap_err();
    assert_eq!(
        error,
        Error::EmptyValidity {
            not_before: NOW + 10_000 - BACKDATE,
            not_after: NOW + 3600
        }
    );
}

#[rstest]
#[case::pkcs1(
    include_str!("fixtures/authority-rsa.crt"),
    include_str!("fixtures/authority-rsa.key")
)]
#[case::sec1_with_parameters(
    include_str!("fixtures/authority-p256.crt"),
    include_str!("fixtures/authority-p256.key")
)]
#[case::sec1_p384(
    include_str!("fixtures/authority-p384.crt"),
    include_str!("fixtures/authority-p384.key")
)]
fn imported_ca_signs(#[case] certificate: &str, #[case] key: &str) {
    let imported = CertificateAuthority::from_pem(certificate, key).unwrap();
    assert_eq!(imported.key().expose_pem(), key, "key text must not change");
    let validity = imported.certificate().validity();
    let signed = imported
        .issue_client(ClientProfile::Admin, validity)
        .unwrap();
    assert_signed(&signed.certificate, &imported);
}

/// The value that `openssl x509 -pubkey | openssl pkey -pubin -outform der | sha256sum` gives.
#[test]
fn public_key_hash_matches_kubeadm() {
    let certificate = Certificate::from_pem(include_str!("fixtures/authority-p256.crt")).unwrap();
    assert_eq!(
        certificate.public_key_hash().to_string(),
        "sha256:c1eee7214cec701a439a9e4e50a69a6745c49acb858415b7abbbccdb883a7193"
    );
}

#[test]
fn rejects_invalid_material() {
    let good = include_str!("fixtures/authority-p256.crt");
    let key = include_str!("fixtures/authority-p256.key");
    let other = include_str!("fixtures/authority-rsa.key");
    let error = |certificate: &str, key: &str| {
        CertificateAuthority::from_pem(certificate, key).unwrap_err()
    };
    assert_eq!(error(good, other), Error::KeyMismatch("certificate"));
    assert_eq!(
        error(include_str!("fixtures/no-authority.crt"), key),
        Error::NotACa
    );
    assert_eq!(
        error(&format!("{good}{good}"), key),
        Error::SeveralBlocks {
            item: "the certificate",
            found: 2
        }
    );
    assert_eq!(
        error("", key),
        Error::NotPem {
            item: "the certificate",
            expected: "CERTIFICATE"
        }
    );
    assert_eq!(
        error(good, good),
        Error::NotPem {
            item: "the private key",
            expected: "PRIVATE KEY"
        }
    );
    let damaged = good.replacen("MII", "MIA", 1);
    assert!(matches!(error(&damaged, key), Error::DamagedCertificate(_)));
    let damaged = other.replacen("MII", "MIA", 1);
    assert_eq!(error(good, &damaged), Error::UnusableKey);
    let empty = SecretData::from_iter([("tls.crt", good)]);
    assert_eq!(
        CertificateAuthority::from_secret(&empty).unwrap_err(),
        Error::MissingSecretKey("tls.key")
    );
}

#[test]
fn debug_output_shows_no_key() {
    let ca = generate_ca(CaKind::Kubernetes);
    let client = ca
        .issue_client(
            ClientProfile::Admin,
            Validity::starting(NOW, OPERATOR_LIFETIME),
        )
        .unwrap();
    for shown in [
        format!("{ca:?}"),
        format!("{:?}", ca.to_secret()),
        format!("{client:?}"),
    ] {
        assert!(!shown.contains("PRIVATE KEY"), "{shown}");
        for line in ca
            .key()
            .expose_pem()
            .lines()
            .chain(client.key.expose_pem().lines())
        {
            assert!(!shown.contains(line), "{shown}");
        }
    }
}

#[test]
fn renews_at_two_thirds_of_lifetime() {
    assert_eq!(guestcluster_pki::renew_at(0, 90), 60);
    assert_eq!(
        Validity {
            not_before: 1000,
            not_after: 1300
        }
        .renew_at(),
        1200
    );
}
