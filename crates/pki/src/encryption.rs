//! The key that encrypts a guest's Secrets in etcd.

use std::fmt;

use base64::{Engine, engine::general_purpose::STANDARD};
use zeroize::Zeroizing;

use crate::{Error, SecretData};

pub(crate) const SECRET_KEY: &str = "key";

/// A secretbox key. Zeroed on drop and never printed.
#[derive(Clone)]
pub struct EncryptionKey(Zeroizing<[u8; Self::LENGTH]>);

impl fmt::Debug for EncryptionKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("EncryptionKey")
    }
}

impl EncryptionKey {
    /// Length of a key in bytes.
    pub const LENGTH: usize = 32;

    /// Creates a key from random bytes.
    pub const fn from_entropy(bytes: Zeroizing<[u8; Self::LENGTH]>) -> Self {
        Self(bytes)
    }

    /// Reads the key from its Secret.
    pub fn from_secret(data: &SecretData) -> Result<Self, Error> {
        let bytes = data
            .get(SECRET_KEY)
            .ok_or(Error::MissingSecretKey(SECRET_KEY))?;
        let bytes = bytes.try_into().map_err(|_| Error::UnusableKey)?;
        Ok(Self(Zeroizing::new(bytes)))
    }

    /// Returns the `data` of the key's Secret.
    pub fn to_secret(&self) -> SecretData {
        SecretData::from_iter([(SECRET_KEY, self.0.as_slice())])
    }

    /// Returns the key as base64, for an EncryptionConfiguration.
    pub fn expose_base64(&self) -> Zeroizing<String> {
        Zeroizing::new(STANDARD.encode(self.0.as_slice()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn round_trips_and_rejects_truncated_key() {
        let key = EncryptionKey::from_entropy([7; 32].into());
        let read = EncryptionKey::from_secret(&key.to_secret()).unwrap();
        assert_eq!(read.expose_base64(), key.expose_base64());
        let short = SecretData::from_iter([(SECRET_KEY, [7; 31])]);
        assert_eq!(
            EncryptionKey::from_secret(&short).unwrap_err(),
            Error::UnusableKey
        );
    }
}
