//! Images available to the fake kubelet. They contain only static binaries.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

/// The chart's default repository.
pub const OPERATOR_REPOSITORY: &str = "registry.local/guestcluster/operator";
const OPERATOR_ENTRY_POINT: &str = "/guestcluster-operator";

/// An image.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Image {
    /// Absolute path of the binary in the image, and the default command.
    pub entry_point: String,
    /// Local path of the binary.
    pub binary: PathBuf,
    /// Other binaries that the image has beside it, if they are there locally.
    pub siblings: &'static [&'static str],
}

/// Images by repository. Tags are ignored.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Images(BTreeMap<String, Image>);

impl Images {
    /// Registers `binary` as the operator image.
    pub fn set_operator(&mut self, binary: &Path) {
        let image = Image {
            entry_point: OPERATOR_ENTRY_POINT.to_owned(),
            binary: binary.to_owned(),
            siblings: &[],
        };
        self.set(OPERATOR_REPOSITORY, image);
    }

    /// Registers the etcd image that rehearses backups.
    pub fn set_etcd(&mut self, binary: PathBuf) {
        let image = Image {
            entry_point: "/usr/local/bin/etcd".to_owned(),
            binary,
            siblings: &["etcdctl", "etcdutl"],
        };
        self.set("registry.k8s.io/etcd", image);
    }

    /// Replaces an image's binary. A new image has only that, in its root directory.
    pub fn set_binary(&mut self, reference: &str, binary: PathBuf) {
        if let Some(image) = self.0.get_mut(repository(reference)) {
            image.binary = binary;
            return;
        }
        let entry_point = format!("/{}", binary.file_name().unwrap_or_default().display());
        self.set(
            reference,
            Image {
                entry_point,
                binary,
                siblings: &[],
            },
        );
    }

    /// Registers `image` under `reference`.
    pub fn set(&mut self, reference: &str, image: Image) {
        self.0.insert(repository(reference).to_owned(), image);
    }

    /// Returns the image registered under `reference`.
    pub fn find(&self, reference: &str) -> Option<&Image> {
        self.0.get(repository(reference))
    }

    /// Returns whether `reference` is registered or is the operator image, which is built on
    /// demand.
    pub fn is_known(&self, reference: &str) -> bool {
        repository(reference) == OPERATOR_REPOSITORY || self.find(reference).is_some()
    }
}

/// Strips the tag and digest from a reference.
fn repository(reference: &str) -> &str {
    let name = reference
        .split_once('@')
        .map_or(reference, |(name, _)| name);
    match name.rsplit_once(':') {
        // A colon before a slash separates the registry port.
        Some((repository, tag)) if !tag.contains('/') => repository,
        _ => name,
    }
}

#[cfg(test)]
mod tests {
    use super::{Image, Images, repository};

    #[test]
    fn repository_strips_tag_and_digest() {
        for (reference, expected) in [
            ("127.0.0.1:5000/a/b:v1", "127.0.0.1:5000/a/b"),
            ("127.0.0.1:5000/a/b", "127.0.0.1:5000/a/b"),
            ("r/a:v1@sha256:0", "r/a"),
        ] {
            assert_eq!(repository(reference), expected);
        }
    }

    #[test]
    fn operator_image_is_known_before_build() {
        let mut images = Images::default();
        let operator = "registry.local/guestcluster/operator:0.1.0";
        assert!(images.is_known(operator) && images.find(operator).is_none());
        images.set_operator("/operator".as_ref());
        assert!(images.find(operator).is_some());
        assert!(!images.is_known("r/other:1"));
        let other = Image {
            entry_point: "/manager".to_owned(),
            binary: "/other".into(),
            siblings: &[],
        };
        images.set("r/other:1", other.clone());
        assert_eq!(images.find("r/other:2"), Some(&other));
    }
}
