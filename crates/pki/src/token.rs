//! Bootstrap tokens for `kubeadm join`.

use std::{fmt, str::FromStr};

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::hmac;
use zeroize::Zeroizing;

use crate::{Error, SecretData};

/// Namespace of bootstrap token Secrets in the guest.
pub const BOOTSTRAP_TOKEN_NAMESPACE: &str = "kube-system";

const ALPHABET: &[u8; 36] = b"abcdefghijklmnopqrstuvwxyz0123456789";
const ID_LENGTH: usize = 6;
const SECRET_LENGTH: usize = 16;

/// Bytes at or above this are skipped to avoid modulo bias.
const UNBIASED_LIMIT: u8 = 252;

/// A bootstrap token, `<id>.<secret>`. The ID is public. The secret is zeroized on drop and
/// redacted in `Debug`.
#[derive(Clone)]
pub struct BootstrapToken {
    id: String,
    secret: Zeroizing<String>,
}

impl fmt::Debug for BootstrapToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "BootstrapToken({}.<redacted>)", self.id)
    }
}

impl BootstrapToken {
    /// Random bytes to pass to [`Self::from_entropy`] for a failure probability below 10⁻⁴⁰.
    pub const ENTROPY: usize = 64;

    /// The group that kubeadm authorizes to join.
    pub const GROUP: &'static str = "system:bootstrappers:kubeadm:default-node-token";

    /// Generates a token from random bytes.
    pub fn from_entropy(entropy: &[u8]) -> Result<Self, Error> {
        let mut characters = entropy
            .iter()
            .filter(|byte| **byte < UNBIASED_LIMIT)
            .map(|byte| char::from(ALPHABET[usize::from(*byte) % ALPHABET.len()]));
        let id: String = characters.by_ref().take(ID_LENGTH).collect();
        let secret: String = characters.take(SECRET_LENGTH).collect();
        if secret.len() < SECRET_LENGTH {
            return Err(Error::NotEnoughEntropy {
                given: entropy.len(),
            });
        }
        Ok(Self {
            id,
            secret: Zeroizing::new(secret),
        })
    }

    /// Returns the public ID.
    pub fn id(&self) -> &str {
        &self.id
    }

    /// Returns the full token, `<id>.<secret>`.
    pub fn expose(&self) -> Zeroizing<String> {
        Zeroizing::new(format!("{}.{}", self.id, self.secret.as_str()))
    }

    /// Returns the detached JWS (RFC 7515) by which a join trusts the kubeconfig in `cluster-info`.
    /// kubeadm compares it as text, so the header must be spelled like this.
    pub fn sign(&self, kubeconfig: &str) -> String {
        let header = URL_SAFE_NO_PAD.encode(format!(r#"{{"alg":"HS256","kid":"{}"}}"#, self.id));
        let input = format!("{header}.{}", URL_SAFE_NO_PAD.encode(kubeconfig));
        let key = hmac::Key::new(hmac::HMAC_SHA256, self.secret.as_bytes());
        let signature = hmac::sign(&key, input.as_bytes());
        format!("{header}..{}", URL_SAFE_NO_PAD.encode(signature))
    }

    /// Returns the name of the token's Secret.
    pub fn secret_name(&self) -> String {
        format!("bootstrap-token-{}", self.id)
    }

    /// Returns the `data` of the token's Secret, valid for joins until `expires_at` (Unix seconds).
    pub fn to_secret(&self, expires_at: i64, description: &str) -> Result<SecretData, Error> {
        Ok(SecretData::from_iter([
            ("token-id", self.id.clone()),
            ("token-secret", self.secret.as_str().to_owned()),
            ("expiration", Self::expiration(expires_at)?),
            ("usage-bootstrap-authentication", "true".to_owned()),
            ("usage-bootstrap-signing", "true".to_owned()),
            ("auth-extra-groups", Self::GROUP.to_owned()),
            ("description", description.to_owned()),
        ]))
    }

    /// Formats the Secret's `expiration` value (RFC 3339). Updating it extends the token.
    pub fn expiration(expires_at: i64) -> Result<String, Error> {
        time::OffsetDateTime::from_unix_timestamp(expires_at)
            .ok()
            .and_then(|date| {
                date.format(&time::format_description::well_known::Rfc3339)
                    .ok()
            })
            .ok_or_else(|| Error::Generation(format!("timestamp {expires_at} is out of range")))
    }
}

impl FromStr for BootstrapToken {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let valid = |part: &str, length| {
            part.len() == length && part.bytes().all(|byte| ALPHABET.contains(&byte))
        };
        match text.split_once('.') {
            Some((id, secret)) if valid(id, ID_LENGTH) && valid(secret, SECRET_LENGTH) => {
                Ok(Self {
                    id: id.to_owned(),
                    secret: Zeroizing::new(secret.to_owned()),
                })
            }
            _ => Err(Error::MalformedToken),
        }
    }
}
