//! DataVolume sources.

use anyhow::Context;
use kube::core::DynamicObject;
use kube::{Api, Client};
use serde::Deserialize;
use serde_json::Value;

use super::registry::Registry;
use super::resource;

/// The source of a DataVolume.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Source {
    Registry(Registry),
    Pvc {
        namespace: String,
        name: String,
    },
    Snapshot {
        namespace: String,
        name: String,
    },
    Blank,
    /// A kind of source that the fake cannot reach.
    Unreachable(String),
}

impl Source {
    /// Reads the spec of a DataVolume in `namespace`, following `sourceRef` to its DataSource.
    pub async fn resolve(client: &Client, spec: &Value, namespace: &str) -> anyhow::Result<Self> {
        let Some((namespace, name)) = reference(&spec["sourceRef"], namespace) else {
            return Ok(Self::read(&spec["source"], namespace));
        };
        let kind = resource("DataSource");
        let api = Api::<DynamicObject>::namespaced_with(client.clone(), &namespace, &kind);
        let missing = || format!("datasources.cdi.kubevirt.io \"{name}\" not found");
        let found = api.get_opt(&name).await?.with_context(missing)?;
        Ok(Self::read(&found.data["spec"]["source"], &namespace))
    }

    fn read(source: &Value, namespace: &str) -> Self {
        if let Ok(registry) = Registry::deserialize(&source["registry"]) {
            Self::Registry(registry)
        } else if let Some((namespace, name)) = reference(&source["pvc"], namespace) {
            Self::Pvc { namespace, name }
        } else if let Some((namespace, name)) = reference(&source["snapshot"], namespace) {
            Self::Snapshot { namespace, name }
        } else if source["blank"].is_object() {
            Self::Blank
        } else {
            let kind = source.as_object().and_then(|source| source.keys().next());
            Self::Unreachable(kind.cloned().unwrap_or_default())
        }
    }

    /// Returns the phases before and during the transfer.
    pub fn phases(&self) -> (&'static str, &'static str) {
        if matches!(self, Self::Pvc { .. }) {
            ("CloneScheduled", "CloneInProgress")
        } else if matches!(self, Self::Snapshot { .. }) {
            ("CloneScheduled", "CloneFromSnapshotSourceInProgress")
        } else {
            ("ImportScheduled", "ImportInProgress")
        }
    }
}

/// Extracts namespace and name from an object reference.
fn reference(value: &Value, namespace: &str) -> Option<(String, String)> {
    let explicit = value["namespace"].as_str().filter(|text| !text.is_empty());
    let name = value["name"].as_str()?;
    Some((explicit.unwrap_or(namespace).to_owned(), name.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::Source;
    use serde_json::json;

    #[test]
    fn parses_source_kinds() {
        let read = |source| Source::read(&source, "here");
        assert_eq!(read(json!({"blank": {}})), Source::Blank);
        assert_eq!(
            read(json!({"pvc": {"name": "golden"}})),
            Source::Pvc {
                namespace: "here".into(),
                name: "golden".into()
            }
        );
        assert_eq!(
            read(json!({"http": {"url": "x"}})),
            Source::Unreachable("http".into())
        );
    }
}
