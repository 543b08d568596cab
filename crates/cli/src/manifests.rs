//! Reads GuestClusters from files as `kubectl create -f` does.

mod merge_keys;
mod schema;
mod validation;

use std::collections::BTreeSet;
use std::io::Read;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail, ensure};
use guestcluster_api::spec::GuestCluster;
use guestcluster_runtime::store::NamespacedName;
use guestcluster_yaml::MAX_BYTES;
use serde_json::Value;

use crate::guests::object_name;
pub use validation::admit;

/// Returns the validated GuestClusters in files, directories or stdin (`-`), and skips other kinds.
/// `namespace` replaces their namespace.
pub fn guest_clusters(paths: &[PathBuf], namespace: Option<&str>) -> Result<Vec<GuestCluster>> {
    load(paths, |mut object| {
        if let (Some(namespace), Some(meta)) = (namespace, object["metadata"].as_object_mut()) {
            meta.insert("namespace".to_owned(), namespace.into());
        }
        let cluster = admit(object)?;
        let key = NamespacedName::of(&cluster);
        ensure!(
            !key.namespace.is_empty(),
            "GuestCluster {key} has no metadata.namespace: set one with -n"
        );
        Ok((key, cluster))
    })
}

/// Returns the GuestClusters as written, in the namespace that kubectl would choose.
pub fn unvalidated(
    paths: &[PathBuf],
    flag: Option<&str>,
    default: &str,
) -> Result<Vec<(NamespacedName, Value)>> {
    load(paths, |mut object| {
        let field = |name: &str, fallback: &str| {
            let text = match &object["metadata"][name] {
                Value::Null => fallback,
                Value::String(text) if text.is_empty() => fallback,
                other => other.as_str().unwrap_or_default(),
            };
            object_name(text).map_err(|error| anyhow::anyhow!("metadata.{name}: {error}"))
        };
        let (name, namespace) = (
            field("name", "")?,
            field("namespace", flag.unwrap_or(default))?,
        );
        ensure!(
            flag.is_none_or(|flag| flag == namespace),
            "GuestCluster {name} is in namespace {namespace}, which does not match -n"
        );
        let key = NamespacedName::new(&namespace, &name);
        object["metadata"]["namespace"] = namespace.into();
        Ok((key.clone(), (key, object)))
    })
}

fn load<T>(
    paths: &[PathBuf],
    convert: impl Fn(Value) -> Result<(NamespacedName, T)>,
) -> Result<Vec<T>> {
    let (mut keys, mut clusters) = (BTreeSet::new(), Vec::new());
    let mut add = |file: &Path| {
        for object in objects(file)? {
            let (key, cluster) = convert(object)?;
            ensure!(keys.insert(key.clone()), "GuestCluster {key} appears twice");
            clusters.push(cluster);
        }
        Ok(())
    };
    for path in paths {
        for file in files(path).with_context(|| format!("cannot list {}", path.display()))? {
            add(&file).with_context(|| file.display().to_string())?;
        }
    }
    ensure!(
        !clusters.is_empty(),
        "the input has no object of kind GuestCluster"
    );
    Ok(clusters)
}

fn files(path: &Path) -> Result<Vec<PathBuf>> {
    if !path.is_dir() {
        return Ok(vec![path.to_owned()]);
    }
    let mut files = Vec::new();
    for entry in path.read_dir()? {
        let file = entry?.path();
        let extension = file.extension().and_then(|extension| extension.to_str());
        if matches!(extension, Some("yaml" | "yml" | "json")) && !file.is_dir() {
            files.push(file);
        }
    }
    files.sort();
    Ok(files)
}

fn objects(file: &Path) -> Result<Vec<Value>> {
    let (mut objects, mut skipped) = (Vec::new(), BTreeSet::new());
    for (number, document) in (1..).zip(documents(&read(file)?)?) {
        collect(&document, &mut objects, &mut skipped)
            .with_context(|| format!("document {number}"))?;
    }
    for kind in skipped {
        eprintln!("# skipped: each object of kind {kind:?}");
    }
    Ok(objects)
}

/// Decodes UTF-8, or UTF-16 with a byte order mark, as PowerShell writes it.
fn read(file: &Path) -> Result<String> {
    let input: Box<dyn Read> = if file == Path::new("-") {
        Box::new(std::io::stdin())
    } else {
        Box::new(std::fs::File::open(file)?)
    };
    let mut bytes = Vec::new();
    input.take(MAX_BYTES as u64 + 1).read_to_end(&mut bytes)?;
    ensure!(
        bytes.len() <= MAX_BYTES,
        "larger than {} MiB, so not a manifest",
        MAX_BYTES >> 20
    );
    let (text, _, is_malformed) = encoding_rs::UTF_8.decode(&bytes);
    ensure!(
        !is_malformed && !text.contains('\0'),
        "unsupported encoding: save the file as UTF-8"
    );
    Ok(text.into_owned())
}

fn documents(text: &str) -> Result<Vec<Value>> {
    // Concatenated JSON objects, as jq prints them, are not valid YAML.
    if let Ok(documents) = serde_json::Deserializer::from_str(text)
        .into_iter()
        .collect()
    {
        return Ok(documents);
    }
    merge_keys::documents(text).map_err(|error| crate::yaml::invalid(&error))
}

/// Collects the GuestClusters in a document, which may be a List, and the other kinds.
fn collect(document: &Value, found: &mut Vec<Value>, skipped: &mut BTreeSet<String>) -> Result<()> {
    if document.is_null() {
        return Ok(());
    }
    let (Some(version), Some(kind)) = (document["apiVersion"].as_str(), document["kind"].as_str())
    else {
        bail!("not a Kubernetes object: set apiVersion and kind");
    };
    if kind.eq_ignore_ascii_case("GuestCluster") {
        let expected = <GuestCluster as kube::Resource>::api_version(&());
        ensure!(
            version == expected && kind == "GuestCluster",
            "unknown kind {kind} in {version}: write apiVersion: {expected} and kind: GuestCluster"
        );
        found.push(document.clone());
    } else if let Some(items) = document["items"].as_array() {
        for (index, item) in items.iter().enumerate() {
            collect(item, found, skipped).with_context(|| format!("items[{index}]"))?;
        }
    } else {
        skipped.insert(kind.to_owned());
    }
    Ok(())
}
