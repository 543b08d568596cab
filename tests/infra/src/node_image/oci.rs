//! Writes OCI image archives (image specification 1.1) without a container engine.
//!
//! Guarantees: the same content gives the same bytes and so the same digests (no timestamps, fixed order); a
//! layer that several images share is in the archive once.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, BufWriter};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use serde_json::{Value, json};
use tar::{Builder, EntryType, Header};

use super::tree::{Hashed, Hasher};
use crate::cache::remove_dir_if_exists;

/// Writes an archive with one single-layer image and returns its manifest digest.
///
/// `reference` is `NAME:TAG`. `config` holds the image's execution parameters, such as `Entrypoint` and `User`.
pub fn write_archive(
    archive: &Path,
    reference: &str,
    files: &Files,
    config: &Value,
) -> Result<String> {
    let tag = tag(reference)?;
    let scratch = archive.with_extension("partial");
    fs::create_dir_all(&scratch).with_context(|| format!("create {}", scratch.display()))?;
    let mut layout = Layout::new(&scratch);
    let written = layout.layer(files).and_then(|layer| {
        let manifest = layout.add_image(reference, config, &[&layer])?;
        layout.manifests[0]["annotations"][REF_NAME] = json!(tag);
        layout.write(archive)?;
        Ok(manifest.digest())
    });
    remove_dir_if_exists(&scratch)?;
    written
}

/// Writes an archive of images that share `layers`, which are tar files. Each image is a name and a configuration.
pub(crate) fn write_shared(
    archive: &Path,
    layers: &[PathBuf],
    images: &[(&str, Value)],
) -> Result<()> {
    let scratch = tempfile::tempdir()?;
    let mut layout = Layout::new(scratch.path());
    let mut descriptors = Vec::new();
    for layer in layers {
        let mut hasher = Hasher::new(io::sink());
        io::copy(&mut File::open(layer)?, &mut hasher)?;
        let descriptor = Descriptor {
            media_type: LAYER,
            hashed: hasher.finish(),
        };
        layout.blobs.insert(descriptor.path(), layer.clone());
        descriptors.push(descriptor);
    }
    for (index, (name, config)) in images.iter().enumerate() {
        layout.add_image(name, config, &descriptors.iter().collect::<Vec<_>>())?;
        layout.manifests[index]["annotations"][REF_NAME] = json!(name);
    }
    layout.write(archive).map(drop)
}

/// Returns the tag of a `NAME:TAG` reference, and rejects any other form.
pub fn tag(reference: &str) -> Result<&str> {
    let valid = |part: &str, punctuation: &str| {
        !part.is_empty()
            && part
                .chars()
                .all(|c| c.is_ascii_alphanumeric() || punctuation.contains(c))
    };
    reference
        .rsplit_once(':')
        .filter(|(name, tag)| valid(name, "._-/:") && valid(tag, "._-"))
        .map(|(_, tag)| tag)
        .with_context(|| format!("image reference {reference:?} must have the form NAME:TAG"))
}

/// The files of a layer, by their path in the container without the leading slash.
#[derive(Clone, Debug, Default)]
pub struct Files {
    entries: BTreeMap<String, Entry>,
    owner: u64,
}

#[derive(Clone, Debug)]
enum Entry {
    Dir { mode: u32 },
    Copy { source: PathBuf },
    Text(String),
    Link { target: String },
}

impl Files {
    /// An empty layer whose entries get this UID and GID instead of root's.
    pub fn owned_by(owner: u64) -> Self {
        Self {
            owner,
            ..Self::default()
        }
    }

    /// Adds a directory with an explicit mode. Parent directories are added automatically.
    pub fn dir(&mut self, path: &str, mode: u32) {
        self.entries.insert(path.to_owned(), Entry::Dir { mode });
    }

    /// Adds a copy of a file.
    pub fn copy(&mut self, path: &str, source: impl Into<PathBuf>) {
        self.entries.insert(
            path.to_owned(),
            Entry::Copy {
                source: source.into(),
            },
        );
    }

    /// Adds a file with this text.
    pub fn text(&mut self, path: &str, text: &str) {
        self.entries
            .insert(path.to_owned(), Entry::Text(text.to_owned()));
    }

    /// Adds a symbolic link.
    pub fn link(&mut self, path: &str, target: &str) {
        self.entries.insert(
            path.to_owned(),
            Entry::Link {
                target: target.to_owned(),
            },
        );
    }

    /// Returns the entries plus their implicit parent directories, which a tar archive must list
    /// first.
    fn with_parents(&self) -> BTreeMap<String, Entry> {
        let mut all = self.entries.clone();
        for path in self.entries.keys() {
            for (end, _) in path.match_indices('/') {
                all.entry(path[..end].to_owned())
                    .or_insert(Entry::Dir { mode: 0o755 });
            }
        }
        all
    }
}

/// An OCI content descriptor.
#[derive(Clone, Debug)]
pub(super) struct Descriptor {
    media_type: &'static str,
    hashed: Hashed,
}

impl Descriptor {
    fn digest(&self) -> String {
        format!("sha256:{}", self.hashed.digest)
    }

    fn path(&self) -> String {
        format!("blobs/sha256/{}", self.hashed.digest)
    }

    fn json(&self) -> Value {
        json!({"mediaType": self.media_type, "digest": self.digest(), "size": self.hashed.size})
    }
}

const REF_NAME: &str = "org.opencontainers.image.ref.name";
const LAYER: &str = "application/vnd.oci.image.layer.v1.tar";
const CONFIG: &str = "application/vnd.oci.image.config.v1+json";
const MANIFEST: &str = "application/vnd.oci.image.manifest.v1+json";
const INDEX: &str = "application/vnd.oci.image.index.v1+json";

/// An image layout being written.
pub(super) struct Layout {
    /// Holds the blobs until the archive is written.
    scratch: PathBuf,
    blobs: BTreeMap<String, PathBuf>,
    manifests: Vec<Value>,
    /// The entries of `manifest.json`, which `docker load` reads instead of the index.
    docker_manifests: Vec<Value>,
}

impl Layout {
    /// Creates a layout. `scratch` must exist and have space for all layers.
    pub(super) fn new(scratch: &Path) -> Self {
        Self {
            scratch: scratch.to_owned(),
            blobs: BTreeMap::new(),
            manifests: Vec::new(),
            docker_manifests: Vec::new(),
        }
    }

    /// Writes an uncompressed layer. Registry clients compress it when they push.
    pub(super) fn layer(&mut self, files: &Files) -> Result<Descriptor> {
        let path = self.scratch.join(format!("blob-{}", self.blobs.len()));
        let file = File::create(&path).with_context(|| format!("create {}", path.display()))?;
        let mut archive = Builder::new(Hasher::new(BufWriter::new(file)));
        for (path, entry) in files.with_parents() {
            append(&mut archive, &path, &entry, files.owner)
                .with_context(|| format!("add {path} to a layer"))?;
        }
        let mut hasher = archive.into_inner()?;
        io::Write::flush(&mut hasher)?;
        let descriptor = Descriptor {
            media_type: LAYER,
            hashed: hasher.finish(),
        };
        self.blobs.entry(descriptor.path()).or_insert(path);
        Ok(descriptor)
    }

    /// Adds an image made of these layers, the lowest first.
    pub(super) fn image(
        &mut self,
        reference: &str,
        entrypoint: &str,
        layers: &[&Descriptor],
    ) -> Result<()> {
        let config = json!({"Entrypoint": [entrypoint], "Env": [format!("PATH={SEARCH_PATH}")]});
        self.add_image(reference, &config, layers).map(drop)
    }

    fn add_image(
        &mut self,
        reference: &str,
        config: &Value,
        layers: &[&Descriptor],
    ) -> Result<Descriptor> {
        let config = json!({
            "architecture": architecture(),
            "os": "linux",
            "config": config,
            "rootfs": {"type": "layers", "diff_ids": digests(layers)},
        });
        let config = self.blob(CONFIG, &config)?;
        let manifest = json!({
            "schemaVersion": 2,
            "mediaType": MANIFEST,
            "config": config.json(),
            "layers": layers.iter().map(|layer| layer.json()).collect::<Vec<_>>(),
        });
        let descriptor = self.blob(MANIFEST, &manifest)?;
        let mut manifest = descriptor.json();
        manifest["platform"] = json!({"architecture": architecture(), "os": "linux"});
        // The OCI annotation holds only a tag, so containerd's carries the full reference.
        manifest["annotations"] = json!({"io.containerd.image.name": reference});
        self.manifests.push(manifest);
        self.docker_manifests.push(json!({
            "Config": config.path(),
            "RepoTags": [reference],
            "Layers": layers.iter().map(|layer| layer.path()).collect::<Vec<_>>(),
        }));
        Ok(descriptor)
    }

    fn blob(&mut self, media_type: &'static str, content: &Value) -> Result<Descriptor> {
        let text = content.to_string();
        let mut hasher = Hasher::new(io::sink());
        io::Write::write_all(&mut hasher, text.as_bytes())?;
        let descriptor = Descriptor {
            media_type,
            hashed: hasher.finish(),
        };
        let path = self.scratch.join(format!("blob-{}", self.blobs.len()));
        fs::write(&path, text)?;
        self.blobs.entry(descriptor.path()).or_insert(path);
        Ok(descriptor)
    }

    /// Writes the archive and returns its index, which names every image by digest.
    pub(super) fn write(self, archive: &Path) -> Result<String> {
        let index = json!({"schemaVersion": 2, "mediaType": INDEX, "manifests": self.manifests})
            .to_string();
        let file =
            File::create(archive).with_context(|| format!("create {}", archive.display()))?;
        let mut tar = Builder::new(BufWriter::new(file));
        for (path, text) in [
            ("oci-layout", r#"{"imageLayoutVersion":"1.0.0"}"#.to_owned()),
            ("index.json", index.clone()),
            ("manifest.json", json!(self.docker_manifests).to_string()),
        ] {
            append(&mut tar, path, &Entry::Text(text), 0)?;
        }
        for (path, source) in self.blobs {
            append(&mut tar, &path, &Entry::Copy { source }, 0)?;
        }
        io::Write::flush(&mut tar.into_inner()?)?;
        Ok(index)
    }
}

/// The `PATH` of containers.
pub(crate) const SEARCH_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

fn digests(layers: &[&Descriptor]) -> Vec<String> {
    layers.iter().map(|layer| layer.digest()).collect()
}

/// Returns the host architecture as a GOARCH name.
fn architecture() -> &'static str {
    match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    }
}

fn append<W: io::Write>(
    archive: &mut Builder<W>,
    path: &str,
    entry: &Entry,
    owner: u64,
) -> Result<()> {
    let header = |kind: EntryType, mode: u32, size: u64| {
        let mut header = Header::new_gnu();
        header.set_entry_type(kind);
        header.set_mode(mode);
        header.set_uid(owner);
        header.set_gid(owner);
        header.set_size(size);
        header
    };
    match entry {
        Entry::Dir { mode } => {
            archive.append_data(
                &mut header(EntryType::Directory, *mode, 0),
                path,
                io::empty(),
            )?;
        }
        Entry::Link { target } => {
            archive.append_link(&mut header(EntryType::Symlink, 0o777, 0), path, target)?;
        }
        Entry::Text(text) => {
            let mut header = header(EntryType::Regular, 0o644, text.len() as u64);
            archive.append_data(&mut header, path, text.as_bytes())?;
        }
        Entry::Copy { source } => {
            let file = File::open(source).with_context(|| format!("read {}", source.display()))?;
            let metadata = file.metadata()?;
            let executable = metadata.permissions().mode() & 0o100 != 0;
            let mode = if executable { 0o755 } else { 0o644 };
            archive.append_data(
                &mut header(EntryType::Regular, mode, metadata.len()),
                path,
                file,
            )?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
