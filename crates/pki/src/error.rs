//! PKI errors.

/// Why key material is invalid or cannot be generated. Messages never include the material.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// A Secret lacks one of the keys that its format requires.
    #[error("the Secret has no key `{0}`")]
    MissingSecretKey(&'static str),
    /// The text is not PEM, or holds a block of another kind.
    #[error("{item} is not a PEM block of the expected kind ({expected})")]
    NotPem {
        /// The item being parsed.
        item: &'static str,
        /// The expected PEM label.
        expected: &'static str,
    },
    /// A bundle was given instead of one block. kubeadm's signer fails on bundles.
    #[error("{item} has {found} PEM blocks, expected exactly one")]
    SeveralBlocks {
        /// The item being parsed.
        item: &'static str,
        /// Number of blocks.
        found: usize,
    },
    /// The PEM block does not decode as an X.509 certificate.
    #[error("invalid certificate: {0}")]
    DamagedCertificate(String),
    /// The private key is invalid or unsupported. Supported: RSA 2048 to 4096, ECDSA P-256 and
    /// P-384, Ed25519.
    #[error("the private key is invalid or of an unsupported type")]
    UnusableKey,
    /// The private key does not match the certificate or public key.
    #[error("the private key does not match the {0}")]
    KeyMismatch(&'static str),
    /// The certificate is not a CA.
    #[error("the certificate is not a CA (basicConstraints lacks CA:TRUE)")]
    NotACa,
    /// The validity period is empty, for example because the CA has expired.
    #[error("empty validity period: notBefore is {not_before} and notAfter is {not_after}")]
    EmptyValidity {
        /// Start, in Unix seconds.
        not_before: i64,
        /// End, in Unix seconds.
        not_after: i64,
    },
    /// Too few random bytes for a token.
    #[error("a bootstrap token needs more entropy than the {given} bytes given")]
    NotEnoughEntropy {
        /// Number of bytes given.
        given: usize,
    },
    /// Not of the form `[a-z0-9]{6}.[a-z0-9]{16}`.
    #[error("a bootstrap token must have the form `abcdef.0123456789abcdef`")]
    MalformedToken,
    /// Invalid cluster name for a kubeconfig.
    #[error("invalid name `{0}`: use only letters, digits, `-` and `.`")]
    MalformedName(String),
    /// Invalid server URL for a kubeconfig.
    #[error("`{0}` is not an address of the form https://host:port")]
    MalformedServer(String),
    /// The kubeconfig is incomplete or malformed.
    #[error("invalid kubeconfig: {0}")]
    MalformedKubeconfig(String),
    /// Key generation or signing failed.
    #[error("cannot generate or sign: {0}")]
    Generation(String),
}
