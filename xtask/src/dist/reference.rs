//! The image reference that the release artifacts point to.

use std::fmt;
use std::str::FromStr;

use anyhow::{Context, Result, ensure};

/// A fully qualified repository and a tag.
#[derive(Clone, Debug)]
pub struct ImageReference {
    pub repository: String,
    pub tag: String,
}

impl FromStr for ImageReference {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> Result<Self> {
        ensure!(
            !text.contains('@'),
            "use a tag: the digest is not known until the image is pushed"
        );
        // The kubelet expands short names, and would then miss an imported archive.
        let (registry, rest) = text
            .split_once('/')
            .filter(|(registry, _)| is_registry(registry))
            .context("start with a registry host, as in registry.example.com/operator:TAG")?;
        let default = (rest, env!("CARGO_PKG_VERSION"));
        let (name, tag) = rest.split_once(':').unwrap_or(default);
        ensure!(
            name.split('/').all(is_component),
            "{name:?} is not a repository name: use lowercase letters and digits, joined by . _ - /"
        );
        ensure!(
            (1..=128).contains(&tag.len())
                && !tag.starts_with(['.', '-'])
                && tag.chars().all(is_name_char),
            "{tag:?} is not a tag: use up to 128 letters and digits, joined by . _ -"
        );
        Ok(Self {
            repository: format!("{registry}/{name}"),
            tag: tag.to_owned(),
        })
    }
}

impl fmt::Display for ImageReference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.repository, self.tag)
    }
}

fn is_registry(text: &str) -> bool {
    match text.split_once(':') {
        Some((host, port)) => is_component(host) && port.parse::<u16>().is_ok(),
        None => is_component(text) && (text.contains('.') || text == "localhost"),
    }
}

fn is_component(text: &str) -> bool {
    text.chars().all(|c| is_name_char(c) && !c.is_uppercase())
        && text.starts_with(char::is_alphanumeric)
        && text.ends_with(char::is_alphanumeric)
}

fn is_name_char(c: char) -> bool {
    c.is_ascii_alphanumeric() || "._-".contains(c)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_is_not_a_tag() {
        for (text, repository, tag) in [
            ("example.com/a/b:V1.2", "example.com/a/b", "V1.2"),
            ("registry:5000/a:1", "registry:5000/a", "1"),
            (
                "registry:5000/a",
                "registry:5000/a",
                env!("CARGO_PKG_VERSION"),
            ),
        ] {
            let image: ImageReference = text.parse().unwrap();
            assert_eq!((&*image.repository, &*image.tag), (repository, tag));
        }
    }

    #[test]
    fn invalid_references_are_explained() {
        for (text, cause) in [
            ("operator:1", "registry host"),
            ("team/operator", "registry host"),
            ("docker://example.com/a", "registry host"),
            ("example.com/a@sha256:00", "use a tag"),
            ("example.com/Team/a", "not a repository name"),
            ("example.com/", "not a repository name"),
            ("example.com/a:", "not a tag"),
            ("example.com/a:1+build", "not a tag"),
        ] {
            let error = text.parse::<ImageReference>().unwrap_err().to_string();
            assert!(error.contains(cause), "{text}: {error}");
        }
    }
}
