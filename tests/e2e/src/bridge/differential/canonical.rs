//! Removes run-specific values from objects.

use std::collections::{BTreeMap, BTreeSet};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

use super::fixtures::NODE_PORT;

/// Metadata that the API server sets.
const SERVER_FIELDS: [&str; 6] = [
    "uid",
    "resourceVersion",
    "generation",
    "creationTimestamp",
    "deletionTimestamp",
    "managedFields",
];
/// Kinds whose status other controllers write.
const IGNORE_STATUS: [&str; 2] = ["VirtualMachine", "Service"];
/// Prefix of the SSH keys that CAPK generates.
const CAPK_KEY_PREFIX: &str = "ecdsa-sha2-nistp384 ";
/// Placeholder for text from the bootstrap Secret, which is partly random.
const FROM_BOOTSTRAP: &str = "(as in the bootstrap Secret)";

/// Run-specific values and their placeholders.
#[derive(Debug, Default)]
pub(super) struct Names {
    /// Substrings of names.
    pub parts: Vec<(String, String)>,
    /// Whole values, such as IPs.
    pub whole: Vec<(String, String)>,
}

impl Names {
    pub(super) fn normalize(&self, text: &str) -> String {
        if text.starts_with(CAPK_KEY_PREFIX) {
            return "(a new key)".to_owned();
        }
        if let Some((_, placeholder)) = self.whole.iter().find(|(actual, _)| actual == text) {
            return placeholder.clone();
        }
        let parts = self.parts.iter();
        parts.fold(text.to_owned(), |text, (actual, placeholder)| {
            text.replace(actual, placeholder)
        })
    }
}

/// Returns the canonical form of an object. `bootstrap` is the source of a user-data Secret.
pub(super) fn canonical(mut object: Value, names: &Names, bootstrap: Option<&[u8]>) -> Value {
    if let Some(Value::Object(metadata)) = object.get_mut("metadata") {
        metadata.retain(|key, _| !SERVER_FIELDS.contains(&key.as_str()));
    }
    // A digest of the Service template, whose fields are compared themselves.
    if let Some(Value::Object(labels)) = object.pointer_mut("/metadata/labels") {
        labels.remove(guestcluster_planner::model::digest::RENDER);
    }
    if object["kind"] == "Secret" {
        decode_secret(&mut object, bootstrap);
    }
    if IGNORE_STATUS.iter().any(|kind| object["kind"] == *kind)
        && let Value::Object(object) = &mut object
    {
        object.remove("status");
    }
    let ports = object
        .pointer_mut("/spec/ports")
        .and_then(Value::as_array_mut);
    for port in ports.into_iter().flatten() {
        if port["nodePort"].is_u64() && port["nodePort"] != NODE_PORT {
            port["nodePort"] = json!("(any)");
        }
    }
    // Random unless the user set it.
    if let Some(Value::Object(domain)) = object.pointer_mut("/spec/template/spec/domain") {
        domain.remove("firmware");
    }
    if let Some(addresses) = object.pointer_mut("/status/addresses") {
        *addresses = by_type(addresses, names);
    }
    renamed(object, names)
}

/// Joins a machine's addresses of each type, so that an extra one does not shift the others.
fn by_type(addresses: &Value, names: &Names) -> Value {
    let mut types: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for entry in addresses.as_array().into_iter().flatten() {
        let text = |key: &str| entry[key].as_str().unwrap_or_default();
        let address = match text("address") {
            from_mac if from_mac.starts_with("fe80:") => "(link-local)".to_owned(),
            other => names.normalize(other),
        };
        types.entry(text("type")).or_default().push(address);
    }
    let joined = types.into_iter().map(|(key, all)| (key, all.join(", ")));
    joined.collect()
}

fn renamed(value: Value, names: &Names) -> Value {
    match value {
        Value::String(text) => Value::String(names.normalize(&text)),
        Value::Array(all) => all.into_iter().map(|item| renamed(item, names)).collect(),
        Value::Object(all) => {
            let kept = all.into_iter().filter(|(key, _)| !is_volatile(key));
            let kept = kept.map(|(key, value)| (names.normalize(&key), renamed(value, names)));
            Value::Object(kept.collect())
        }
        other => other,
    }
}

/// Timestamps, owner UIDs and condition messages. Reasons are still compared.
fn is_volatile(key: &str) -> bool {
    ["lastTransitionTime", "uid", "message"].contains(&key)
}

/// Decodes a Secret's data, and parses it if it is cloud-config.
fn decode_secret(secret: &mut Value, bootstrap: Option<&[u8]>) {
    let Some(Value::Object(data)) = secret.get_mut("data") else {
        return;
    };
    let original = bootstrap.map(|document| strings(&parse_user_data(document)));
    for value in data.values_mut() {
        let bytes = value.as_str().and_then(|text| STANDARD.decode(text).ok());
        *value = parse_user_data(&bytes.unwrap_or_default());
        if let Some(known) = &original {
            mask(value, known);
        }
    }
}

/// Parses cloud-config, keeping its header lines. Returns any other format as text.
fn parse_user_data(document: &[u8]) -> Value {
    let text = String::from_utf8_lossy(document);
    let head: Vec<_> = text.lines().take_while(|l| l.starts_with('#')).collect();
    if !head.iter().any(|line| line.starts_with("#cloud-config")) {
        return json!(text);
    }
    match serde_saphyr::from_str::<Value>(&text) {
        Ok(Value::Object(mut config)) => {
            config.insert("#".to_owned(), json!(head));
            Value::Object(config)
        }
        _ => json!(text),
    }
}

fn strings(value: &Value) -> BTreeSet<String> {
    match value {
        Value::String(text) => [text.clone()].into(),
        Value::Array(all) => all.iter().flat_map(strings).collect(),
        Value::Object(all) => all.values().flat_map(strings).collect(),
        _ => BTreeSet::new(),
    }
}

fn mask(value: &mut Value, known: &BTreeSet<String>) {
    match value {
        Value::String(text) if known.contains(text.as_str()) => FROM_BOOTSTRAP.clone_into(text),
        Value::Array(all) => all.iter_mut().for_each(|item| mask(item, known)),
        Value::Object(all) => all.values_mut().for_each(|item| mask(item, known)),
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn removes_run_specific_values() {
        let run = |namespace: &str, machine: &str, address: &str, uid: &str| {
            let names = Names {
                parts: vec![
                    (machine.to_owned(), "c-1".to_owned()),
                    (namespace.to_owned(), "ns".to_owned()),
                ],
                whole: vec![(address.to_owned(), "(address)".to_owned())],
            };
            let object = json!({
                "kind": "VirtualMachine",
                "metadata": { "name": machine, "namespace": namespace, "uid": uid },
                "spec": { "host": address, "template": { "spec": { "domain": { "firmware": uid } } } },
                "status": { "created": uid },
            });
            canonical(object, &names, None)
        };
        let first = run("first-run", "c-x7k2p", "10.0.0.1", "1");
        assert_eq!(first, run("second-run", "c-99zzz", "10.0.0.2", "2"));
        assert_eq!(first["metadata"]["name"], "c-1");
        assert_eq!(first["spec"]["host"], "(address)");
    }

    #[test]
    fn masks_bootstrap_data() {
        let random =
            b"## template: jinja\n#cloud-config\nwrite_files:\n- path: /ca\n  content: 1f3\n";
        let written = b"#cloud-config\nwrite_files:\n- path: /ca\n  content: 1f3\nusers: [capk]\n";
        let secret = json!({
            "kind": "Secret", "data": { "userdata": STANDARD.encode(written) },
        });
        let shown = canonical(secret, &Names::default(), Some(random));
        let shown = &shown["data"]["userdata"];
        assert_eq!(shown["write_files"][0]["content"], FROM_BOOTSTRAP);
        assert_eq!(shown["users"], json!(["capk"]));
        assert_eq!(shown["#"], json!([FROM_BOOTSTRAP]));
    }
}
