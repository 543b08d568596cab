//! Reads and merges kubeconfig files as kubectl does. kube's reader takes an empty string for a value.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, anyhow};
use kube::config::Kubeconfig;
use serde_json::{Map, Value};

use crate::yaml;

/// The first file with a name or a current context wins.
pub(super) async fn merge(files: &[PathBuf], must_exist: bool) -> Result<Kubeconfig> {
    let mut all = Kubeconfig::default();
    for file in files {
        let merged = match tokio::fs::read(file).await {
            Err(error) if error.kind() == ErrorKind::NotFound && !must_exist => continue,
            Err(error) => Err(error.into()),
            Ok(bytes) => add(all, file, &bytes),
        };
        all = merged.with_context(|| format!("cannot read the kubeconfig {}", file.display()))?;
    }
    Ok(all)
}

fn add(mut all: Kubeconfig, file: &Path, bytes: &[u8]) -> Result<Kubeconfig> {
    let file = std::path::absolute(file)?;
    let directory = file.parent().context("not a file")?;
    // Also decodes UTF-16, which PowerShell writes.
    let (text, ..) = encoding_rs::UTF_8.decode(bytes);
    let options = guestcluster_yaml::options();
    let documents: Vec<Map<String, Value>> =
        serde_saphyr::from_multiple_with_options(&text, options.clone())
            .map_err(|error| yaml::invalid(&error))?;
    // serde_json's message quotes the value and has no line, so the text is read again.
    let locate = |_| {
        let typed = serde_saphyr::from_multiple_with_options::<Kubeconfig>(&text, options.clone());
        let located = typed.err().map(|error| yaml::invalid(&error));
        located.unwrap_or_else(|| anyhow!("a field is empty or has the wrong type"))
    };
    for mut document in documents {
        document.remove("kind");
        document.remove("apiVersion");
        normalize(&mut document, directory);
        all = all.merge(serde_json::from_value(document.into()).map_err(locate)?)?;
    }
    Ok(all)
}

/// Drops empty values, and resolves paths against `directory`.
fn normalize(fields: &mut Map<String, Value>, directory: &Path) {
    fields.retain(|key, value| key == "name" || !(value.is_null() || *value == ""));
    for (key, value) in fields {
        match (key.as_str(), value) {
            // Opaque to kubectl.
            ("extension" | "config", _) => {}
            ("command", Value::String(name)) if !name.contains(std::path::is_separator) => {}
            (
                "certificate-authority"
                | "client-certificate"
                | "client-key"
                | "tokenFile"
                | "command",
                Value::String(path),
            ) => *path = directory.join(&*path).display().to_string(),
            (key, Value::String(base64)) if key.ends_with("-data") => {
                base64.retain(|character| !character.is_ascii_whitespace());
            }
            ("value", value @ Value::Bool(_)) => *value = value.to_string().into(),
            ("context", Value::Object(context)) => {
                normalize(context, directory);
                // Only kube requires it.
                context.entry("cluster").or_insert("".into());
            }
            (_, value) => normalize_value(value, directory),
        }
    }
}

fn normalize_value(value: &mut Value, directory: &Path) {
    match value {
        Value::Object(fields) => normalize(fields, directory),
        Value::Array(items) => {
            for item in items {
                normalize_value(item, directory);
            }
        }
        // No field is a number.
        Value::Number(number) => *value = number.to_string().into(),
        Value::Null | Value::Bool(_) | Value::String(_) => {}
    }
}
