items! {
    guestcluster_pki { ADMIN_LIFETIME AUTHORITY_LIFETIME Authority BACKDATE
        BOOTSTRAP_TOKEN_NAMESPACE BOOTSTRAP_TOKEN_SECRET_TYPE BootstrapToken CLUSTER_SECRET_TYPE
        Certificate CertificateAuthority ClientCredentials ClientProfile ClusterPki Digest Error
        KUBECONFIG_KEY KUBECONFIG_SECRET_SUFFIX Kubeconfig KubeconfigDocument KubeconfigFacts
        OPERATOR_LIFETIME PrivateKey SecretData ServiceAccountKeys SigningAlgorithm Subject
        SubjectAltName TLS_CERTIFICATE_KEY TLS_PRIVATE_KEY_KEY Validity renew_at }
}

methods! {
    guestcluster_pki::Authority { ALL secret_suffix common_name }
    guestcluster_pki::BootstrapToken { ENTROPY GROUP from_entropy id expose secret_name to_secret
        expiration }
    guestcluster_pki::Certificate { from_pem from_der pem digest public_key_hash subject validity
        not_after renew_at subject_alt_names is_authority matches }
    guestcluster_pki::CertificateAuthority { generate from_pem from_secret to_secret certificate key
        issue_client issue_server }
    guestcluster_pki::ClientProfile { common_name organization }
    guestcluster_pki::ClusterPki { generate }
    guestcluster_pki::Digest { of }
    guestcluster_pki::Kubeconfig { render }
    guestcluster_pki::KubeconfigDocument { expose to_secret }
    guestcluster_pki::KubeconfigFacts { read from_secret }
    guestcluster_pki::PrivateKey { from_pem expose_pem public_key_pem }
    guestcluster_pki::SecretData { iter get }
    guestcluster_pki::ServiceAccountKeys { SECRET_SUFFIX generate from_pem from_secret to_secret
        public_pem private }
    guestcluster_pki::Validity { starting until_at_most contains renew_at }
}
