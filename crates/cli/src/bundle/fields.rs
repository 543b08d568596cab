//! Copies the fields that `fields.yaml` lists.

use std::collections::BTreeMap;

use anyhow::Result;
use guestcluster_api::quoted::OMITTED;
use serde::Deserialize;
use serde_json::{Map, Value};

#[derive(Deserialize)]
pub struct Fields {
    pub guest: Selection,
    /// By file name.
    pub objects: BTreeMap<String, Source>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Source {
    pub api_version: String,
    pub kind: String,
    pub scope: Scope,
    pub fields: Selection,
}

/// Which objects of a kind are read.
#[derive(Clone, Copy, Deserialize)]
pub enum Scope {
    /// Those with the guest's label.
    Guest,
    /// Those in its namespace that concern it.
    Namespace,
    Operator,
    Cluster,
}

#[derive(Deserialize)]
pub struct Selection {
    /// The fields that are copied whole, separated by spaces. `*` matches the rest of a name.
    #[serde(default)]
    copy: String,
    /// The fields of which a part is copied.
    #[serde(flatten)]
    parts: BTreeMap<String, Self>,
}

impl Fields {
    pub fn load() -> Result<Self> {
        Ok(serde_saphyr::from_str(include_str!("fields.yaml"))?)
    }
}

impl Selection {
    /// An unlisted field keeps its name, and its value goes to `omitted`.
    pub fn copy(&self, value: &Value, omitted: &mut Vec<Value>) -> Value {
        let fields = match value {
            Value::Array(items) => {
                return items.iter().map(|item| self.copy(item, omitted)).collect();
            }
            Value::Object(fields) => fields,
            _ => return Value::Null,
        };
        let mut copied = Map::new();
        for (key, value) in fields.iter().filter(|(key, _)| *key != "managedFields") {
            let matches = |name: &str| {
                name.strip_suffix('*')
                    .map_or(name == key, |prefix| key.starts_with(prefix))
            };
            let copy = if let Some(part) = self.parts.get(key) {
                part.copy(value, omitted)
            } else if ["apiVersion", "kind"]
                .into_iter()
                .chain(self.copy.split_whitespace())
                .any(matches)
            {
                value.clone()
            } else {
                omitted.push(value.clone());
                OMITTED.into()
            };
            copied.insert(key.clone(), copy);
        }
        copied.into()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn copies_only_listed_fields() {
        let node = json!({ "files": [{ "path": "/a", "content": "SECRET" }], "preKubeadmCommands": ["SECRET"], "proxy": { "httpProxy": "SECRET" } });
        let spec = json!({
            "node": node, "workers": [{ "name": "a", "node": node }], "futureField": "SECRET", "image": "SECRET",
            "controlPlane": { "node": node, "etcd": { "extraArgs": { "flag": "SECRET" } } },
            "restore": { "revertPatch": "SECRET" },
        });
        let status = json!({ "class": { "effectiveSpec": spec, "definition": "SECRET" }, "restore": { "request": spec["restore"] } });
        let guest = json!({ "metadata": { "annotations": { "applied": "SECRET" } }, "spec": spec, "status": status });
        let copy = Fields::load().unwrap().guest.copy(&guest, &mut Vec::new());
        assert!(!copy.to_string().contains("SECRET"), "{copy}");
        assert_eq!(
            copy["spec"]["workers"][0]["node"]["files"],
            json!([{ "path": "/a", "content": OMITTED }])
        );
        assert_eq!(
            copy["spec"]["controlPlane"]["etcd"]["extraArgs"]["flag"],
            OMITTED
        );
    }
}
