//! Service-account keys, kubeconfigs and bootstrap tokens.

#![allow(clippy::unwrap_used, reason = "tests fail by panicking")]

use guestcluster_pki::{
    BootstrapToken, CaKind, CertificateAuthority, ClientCredentials, ClientProfile, Error,
    Kubeconfig, KubeconfigFacts, SecretData, ServiceAccountKeys, SigningAlgorithm, Validity,
};
use proptest::prelude::*;
use rstest::rstest;

const NOW: i64 = 1_796_000_000;

fn ca_and_admin() -> (CertificateAuthority, ClientCredentials) {
    let validity = Validity::starting(NOW, 3600);
    let ca = CertificateAuthority::generate(CaKind::Kubernetes, validity).unwrap();
    let admin = ca.issue_client(ClientProfile::Admin, validity).unwrap();
    (ca, admin)
}

/// The prefix of the public key encodes its algorithm.
#[rstest]
#[case(
    SigningAlgorithm::Rs256,
    "MIIBIjANBgkqhkiG9w0BAQEFAAOCAQ8AMIIBCgKCAQEA"
)]
#[case(SigningAlgorithm::Es256, "MFkwEwYHKoZIzj0CAQYIKoZIzj0DAQcDQgAE")]
fn service_account_keys_round_trip(#[case] algorithm: SigningAlgorithm, #[case] prefix: &str) {
    let keys = ServiceAccountKeys::generate(algorithm).unwrap();
    assert!(
        keys.public_pem()
            .starts_with(&format!("-----BEGIN PUBLIC KEY-----\n{prefix}"))
    );
    let data = keys.to_secret();
    assert_eq!(data.get("tls.crt"), Some(keys.public_pem().as_bytes()));
    let read = ServiceAccountKeys::from_secret(&data).unwrap();
    assert_eq!(read.private().expose_pem(), keys.private().expose_pem());
}

#[test]
fn imports_only_matching_service_account_keys() {
    let public = include_str!("fixtures/service-account.pub");
    ServiceAccountKeys::from_pem(public, include_str!("fixtures/authority-rsa.key")).unwrap();
    let result = ServiceAccountKeys::from_pem(public, include_str!("fixtures/authority-p256.key"));
    assert_eq!(result.unwrap_err(), Error::KeyMismatch("public key"));
}

#[test]
fn kubeconfig_round_trips() {
    let (ca, admin) = ca_and_admin();
    let document = Kubeconfig {
        cluster: "prod",
        server: "https://203.0.113.10:6443",
        ca: ca.certificate(),
        credentials: &admin,
    }
    .render()
    .unwrap();
    assert!(
        document
            .expose()
            .contains("current-context: \"prod-admin@prod\"")
    );
    assert_eq!(
        KubeconfigFacts::from_secret(&document.to_secret()).unwrap(),
        KubeconfigFacts {
            server: "https://203.0.113.10:6443".to_owned(),
            ca: ca.certificate().clone(),
            client: admin.certificate,
        }
    );
}

#[test]
fn rejects_invalid_kubeconfig() {
    let (ca, admin) = ca_and_admin();
    let render = |cluster, server| {
        let ca = ca.certificate();
        Kubeconfig {
            cluster,
            server,
            ca,
            credentials: &admin,
        }
        .render()
    };
    assert!(matches!(
        render("a\"b", "https://a:1"),
        Err(Error::MalformedName(_))
    ));
    assert!(matches!(
        render("a", "http://a:1"),
        Err(Error::MalformedServer(_))
    ));
    let good = render("a", "https://a:1").unwrap();
    let read = |text: &str| KubeconfigFacts::read(text).unwrap_err();
    assert!(matches!(read("a: [b"), Error::MalformedKubeconfig(_)));
    let missing_context = good
        .expose()
        .replace("current-context: \"a", "current-context: \"b");
    assert!(matches!(
        read(&missing_context),
        Error::MalformedKubeconfig(_)
    ));
    let (_, other) = ca_and_admin();
    let ca = ca.certificate();
    let mismatched = ClientCredentials {
        certificate: other.certificate,
        key: admin.key.clone(),
    };
    let mixed = Kubeconfig {
        cluster: "a",
        server: "https://a:1",
        ca,
        credentials: &mismatched,
    };
    assert_eq!(
        read(mixed.render().unwrap().expose()),
        Error::KeyMismatch("client certificate")
    );
}

#[test]
fn token_secret_allows_only_joining() {
    let token: BootstrapToken = "abcdef.0123456789abcdef".parse().unwrap();
    assert_eq!(token.secret_name(), "bootstrap-token-abcdef");
    let data = token.to_secret(NOW, "join of prod-cp-2").unwrap();
    let expected = [
        (
            "auth-extra-groups",
            "system:bootstrappers:kubeadm:default-node-token",
        ),
        ("description", "join of prod-cp-2"),
        ("expiration", "2026-11-30T00:53:20Z"),
        ("token-id", "abcdef"),
        ("token-secret", "0123456789abcdef"),
        ("usage-bootstrap-authentication", "true"),
        ("usage-bootstrap-signing", "true"),
    ];
    assert_eq!(
        data.iter().collect::<Vec<_>>(),
        expected.map(|(k, v)| (k, v.as_bytes()))
    );
}

#[test]
fn debug_output_shows_no_secret() {
    let token: BootstrapToken = "abcdef.0123456789abcdef".parse().unwrap();
    assert_eq!(format!("{token:?}"), "BootstrapToken(abcdef.<redacted>)");
    let data = SecretData::from_iter([("value", "hidden")]);
    assert_eq!(format!("{data:?}"), "SecretData([\"value\"])");
}

/// The expected value is that of `ComputeDetachedSignature` in `k8s.io/cluster-bootstrap` v0.36.3.
#[test]
fn token_signs_like_kubernetes() {
    let token: BootstrapToken = "abcdef.0123456789abcdef".parse().unwrap();
    assert_eq!(
        token.sign("apiVersion: v1\nkind: Config\n"),
        "eyJhbGciOiJIUzI1NiIsImtpZCI6ImFiY2RlZiJ9..vH_kT4yiol-nrAWgjfCYqvum5wsKETXe0S7OOp1VgnE"
    );
}

#[test]
fn rejects_malformed_tokens() {
    for text in [
        "",
        "abcdef",
        "abcdef.0123",
        "ABCDEF.0123456789abcdef",
        "abcde.00123456789abcdef",
    ] {
        assert_eq!(
            text.parse::<BootstrapToken>().unwrap_err(),
            Error::MalformedToken
        );
    }
    let given = BootstrapToken::ENTROPY;
    assert_eq!(
        BootstrapToken::from_entropy(&vec![255; given]).unwrap_err(),
        Error::NotEnoughEntropy { given }
    );
}

proptest! {
    #[test]
    fn generated_token_round_trips(
        entropy in prop::collection::vec(any::<u8>(), BootstrapToken::ENTROPY)
    ) {
        let token = BootstrapToken::from_entropy(&entropy).unwrap();
        let read: BootstrapToken = token.expose().parse().unwrap();
        prop_assert_eq!(read.expose(), token.expose());
    }

    #[test]
    fn parsers_never_panic(text in ".{0,200}") {
        let _ = KubeconfigFacts::read(&text);
        let _ = ServiceAccountKeys::from_pem(&text, &text);
        let _ = CertificateAuthority::from_pem(&text, &text);
        let _ = text.parse::<BootstrapToken>();
    }
}
