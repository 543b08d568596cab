//! Enumerates the fields of the CRD and builds specs that differ in one of them.

use std::collections::BTreeMap;

use guestcluster_api::spec::GuestCluster;
use kube::CustomResourceExt;
use serde::Deserialize;
use serde_json::{Value, json};

/// The content of `samples.yaml`.
#[derive(Deserialize)]
pub struct Samples {
    values: BTreeMap<String, [Value; 2]>,
    siblings: BTreeMap<String, Value>,
    /// The specs that are edited, by name.
    pub bases: BTreeMap<String, Value>,
    forbidden: Vec<String>,
}

/// A leaf of the schema.
pub struct Field {
    /// Such as `spec.workers[].name`.
    pub path: String,
    /// The enclosing value without the field, with one value, and with another.
    pub variants: [Value; 3],
}

impl Samples {
    /// Reads the file.
    pub fn load() -> Self {
        let first = json!(include_str!(
            "../../../../crates/pki/tests/fixtures/authority-p256.crt"
        ));
        let second = json!(include_str!(
            "../../../../crates/pki/tests/fixtures/authority-p384.crt"
        ));
        let text = include_str!("samples.yaml")
            .replace("FIRST_CA", &first.to_string())
            .replace("SECOND_CA", &second.to_string());
        serde_saphyr::from_str(&text).unwrap()
    }

    /// Returns each field of the spec, with variants of one of the bases.
    pub fn spec_fields(&self, base: &str) -> Vec<Field> {
        let crd = json!(GuestCluster::crd());
        let root = &crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"];
        self.fields("spec", &root["properties"]["spec"], &self.bases[base])
    }

    /// Whether the API server refuses every value of the field.
    pub fn is_forbidden(&self, field: &Field) -> bool {
        self.forbidden.iter().any(|path| field.path.contains(path))
    }

    /// Returns each leaf at or below `path`, with variants of `base`.
    fn fields(&self, path: &str, schema: &Value, base: &Value) -> Vec<Field> {
        if schema["items"]["properties"].is_object() {
            let mut fields = self.fields(&format!("{path}[]"), &schema["items"], &base[0]);
            for item in fields.iter_mut().flat_map(|field| &mut field.variants) {
                *item = json!([item]);
            }
            return fields;
        }
        let is_leaf = lookup(&self.values, path).is_some();
        let Some(properties) = schema["properties"].as_object().filter(|_| !is_leaf) else {
            let variants = [
                Value::Null,
                self.value(path, schema, 0),
                self.value(path, schema, 1),
            ];
            return vec![Field {
                path: path.to_owned(),
                variants,
            }];
        };
        let mut all = Vec::new();
        for (name, child) in properties {
            let mut parent = if base.is_null() {
                self.value(path, schema, 0)
            } else {
                base.clone()
            };
            let path = format!("{path}.{name}");
            json_patch::merge(
                &mut parent,
                lookup(&self.siblings, &path).unwrap_or(&json!({})),
            );
            let mut fields = self.fields(&path, child, &parent[name]);
            for value in fields.iter_mut().flat_map(|field| &mut field.variants) {
                parent[name] = value.take();
                parent
                    .as_object_mut()
                    .unwrap()
                    .retain(|_, value| !value.is_null());
                value.clone_from(&parent);
            }
            all.extend(fields);
        }
        all
    }

    /// Returns the first or second sample. An object gets only its required fields.
    fn value(&self, path: &str, schema: &Value, index: usize) -> Value {
        if let Some(values) = lookup(&self.values, path) {
            return values[index].clone();
        }
        if let Some(values) = schema["enum"].as_array() {
            let values = values.iter().rev().filter(|value| !value.is_null());
            return values.cycle().nth(index).unwrap().clone();
        }
        let text = ["a", "b"][index];
        match schema["type"].as_str() {
            Some("string") => json!(text),
            Some("boolean") => json!(index == 0),
            Some("array") => json!([self.value(&format!("{path}[]"), &schema["items"], index)]),
            Some("object") if schema["properties"].is_null() => json!({ "key": text }),
            Some("object") => {
                let required = schema["required"]
                    .as_array()
                    .into_iter()
                    .flatten()
                    .filter_map(Value::as_str);
                required
                    .map(|name| {
                        (
                            name,
                            self.value(
                                &format!("{path}.{name}"),
                                &schema["properties"][name],
                                index,
                            ),
                        )
                    })
                    .collect()
            }
            _ => json!(index + 2),
        }
    }
}

fn lookup<'a, T>(table: &'a BTreeMap<String, T>, mut path: &str) -> Option<&'a T> {
    while !table.contains_key(path) {
        path = path.split_once('.')?.1;
    }
    table.get(path)
}
