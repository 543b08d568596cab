//! Encryption with age.

use std::io::{Read, Write};
use std::path::Path;

use age::stream::{StreamReader, StreamWriter};
use age::x25519::Identity;
use age::{DecryptError, Decryptor, Encryptor};

use crate::{Error, read_text};

/// The identities of an age key file. The first encrypts, and all decrypt.
pub struct Keys(Vec<Identity>);

impl Keys {
    /// Parses the output of one or more runs of `age-keygen`.
    pub fn parse(text: &str) -> Result<Self, Error> {
        let lines = text.lines().map(str::trim);
        let keys = lines.filter(|line| !line.is_empty() && !line.starts_with('#'));
        match keys.map(str::parse).collect::<Result<Vec<Identity>, _>>() {
            Ok(identities) if !identities.is_empty() => Ok(Self(identities)),
            _ => Err(Error::InvalidKey),
        }
    }

    /// Reads a key file.
    pub fn read(path: &Path) -> Result<Self, Error> {
        Self::parse(&read_text(path)?)
    }

    pub(crate) fn encrypt<W: Write>(&self, output: W) -> Result<StreamWriter<W>, Error> {
        let recipient = self.0.first().ok_or(Error::InvalidKey)?.to_public();
        let encryptor = Encryptor::with_recipients(std::iter::once(&recipient as _));
        Ok(encryptor
            .map_err(|_| Error::InvalidKey)?
            .wrap_output(output)?)
    }

    pub(crate) fn decrypt<R: Read>(&self, input: R) -> Result<StreamReader<R>, Error> {
        Decryptor::new(input)
            .and_then(|decryptor| decryptor.decrypt(self.0.iter().map(|key| key as _)))
            .map_err(|error| match error {
                DecryptError::NoMatchingKeys => Error::WrongKey,
                _ => Error::Damaged("it has no valid age header".to_owned()),
            })
    }
}
