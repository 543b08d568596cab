//! Parses the manifests of add-ons.

use std::collections::BTreeMap;
use std::io::Read as _;

use flate2::read::MultiGzDecoder;
use guestcluster_api::labels;
use k8s_openapi::ByteString;
use serde_json::{Value, json};
use serde_saphyr::UserMessageFormatter;

use super::inventory::ObjectId;
use crate::model::addons::{Addon, Source, Variables};

/// Limit on the objects of all add-ons of a guest.
pub(crate) const MAX_OBJECTS: usize = 1000;
/// Limit on their size as JSON, and on the text of one source.
const MAX_BYTES: usize = 8 << 20;
/// Bounds the memory of one parsed document, with aliases expanded.
const MAX_NODES: usize = 100_000;
/// The parser recurses, and can overflow a default stack before its limit on depth.
const STACK_BYTES: usize = 32 << 20;
const VARIABLE_PREFIX: &str = "${GUESTCLUSTER_";
const GZIP_MAGIC: [u8; 2] = [0x1f, 0x8b];
/// Present in the output of `kubectl get`, and rejected by an apply.
const SERVER_METADATA: [&str; 5] = [
    "uid",
    "resourceVersion",
    "generation",
    "creationTimestamp",
    "managedFields",
];

/// The keys and values of a ConfigMap or Secret.
pub type Files = BTreeMap<String, Vec<u8>>;

/// One object to apply. Not `Debug`, because it may be a Secret.
#[derive(Clone)]
pub struct Manifest {
    /// The object, with its namespace as written.
    pub id: ObjectId,
    /// API version, without the group.
    pub version: String,
    /// JSON text, which is far smaller than a tree.
    pub body: String,
    /// Whether the object installs a CNI.
    pub is_cni: bool,
}

/// The size of the add-ons that a guest has parsed so far.
#[derive(Clone, Copy, Debug, Default)]
pub struct Usage {
    objects: usize,
    bytes: usize,
}

/// Parses all files of an add-on, and adds them to `usage` if they are valid.
pub fn parse(
    addon: &Addon,
    files: &Files,
    variables: &Variables,
    usage: &mut Usage,
) -> Result<Vec<Manifest>, String> {
    let mut parser = Parser {
        addon,
        variables,
        usage: *usage,
        text_bytes: 0,
        manifests: Vec::new(),
    };
    let add_files = || {
        files.iter().try_for_each(|(key, content)| {
            parser
                .add_file(content)
                .map_err(|error| format!("key {key}: {error}"))
        })
    };
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new()
            .stack_size(STACK_BYTES)
            .spawn_scoped(scope, add_files);
        thread.ok()?.join().ok()
    })
    .ok_or("cannot run the YAML parser")??;
    // A failed `helm template` leaves an empty file, which must not prune anything.
    if parser.manifests.is_empty() {
        return Err("the source has no objects".to_owned());
    }
    *usage = parser.usage;
    Ok(parser.manifests)
}

struct Parser<'a> {
    addon: &'a Addon,
    variables: &'a Variables,
    usage: Usage,
    text_bytes: usize,
    manifests: Vec<Manifest>,
}

impl Parser<'_> {
    fn add_file(&mut self, content: &[u8]) -> Result<(), String> {
        let text = substitute(&decode(content)?, self.variables)?;
        self.text_bytes += text.len();
        check_size(self.text_bytes)?;
        let mut options = guestcluster_yaml::options();
        // All tenants share the operator's memory.
        if let Some(budget) = &mut options.budget {
            (budget.max_nodes, budget.max_recorded_anchor_events) = (MAX_NODES, MAX_NODES);
            budget.max_total_scalar_bytes = MAX_BYTES;
            budget.max_recorded_anchor_bytes = MAX_BYTES;
        }
        let mut number = 0;
        for part in split_json(&text).unwrap_or_else(|| vec![&text]) {
            for document in serde_saphyr::read_with_options(&mut part.as_bytes(), options.clone()) {
                number += 1;
                let document = document.map_err(|error| self.describe(&error))?;
                self.add(document)
                    .map_err(|error| format!("document {number}: {error}"))?;
            }
        }
        Ok(())
    }

    fn describe(&self, error: &serde_saphyr::Error) -> String {
        // The parser's message can quote the text.
        if matches!(self.addon.source, Source::Secret(..)) {
            let line = error.location().map_or(1, |location| location.line());
            return format!("invalid YAML at line {line}");
        }
        format!(
            "invalid YAML: {}",
            error.render_with_formatter(&UserMessageFormatter)
        )
    }

    fn add(&mut self, mut object: Value) -> Result<(), String> {
        if object.is_null() {
            return Ok(());
        }
        let kind = identifier(&object["kind"], "kind")?;
        if let Some(items) = object.get_mut("items").filter(|_| kind.ends_with("List")) {
            let items: Option<Vec<Value>> =
                serde_json::from_value(items.take()).map_err(|_| "items must be a list")?;
            for (index, item) in items.into_iter().flatten().enumerate() {
                self.add(item)
                    .map_err(|error| format!("items[{index}]: {error}"))?;
            }
            return Ok(());
        }
        let api_version = object["apiVersion"].as_str().unwrap_or_default();
        let (group, version) = api_version.split_once('/').unwrap_or(("", api_version));
        let version = identifier(&json!(version), "apiVersion")?;
        let id = ObjectId {
            group: optional_identifier(&json!(group), "apiVersion")?,
            kind,
            namespace: optional_identifier(&object["metadata"]["namespace"], "metadata.namespace")?,
            name: identifier(&object["metadata"]["name"], "metadata.name")?,
        };
        normalize(&id, &mut object, &self.addon.name).map_err(|error| format!("{id}: {error}"))?;
        let (body, is_cni) = (object.to_string(), is_cni(&id, &object));
        self.usage.objects += 1;
        self.usage.bytes += body.len();
        if self.usage.objects > MAX_OBJECTS {
            return Err(format!(
                "the add-ons exceed the limit of {MAX_OBJECTS} objects"
            ));
        }
        self.manifests.push(Manifest {
            id,
            version,
            body,
            is_cni,
        });
        check_size(self.usage.bytes)
    }
}

fn check_size(bytes: usize) -> Result<(), String> {
    if bytes > MAX_BYTES {
        return Err(format!(
            "the add-ons exceed the limit of {} MiB",
            MAX_BYTES >> 20
        ));
    }
    Ok(())
}

/// Accepts gzip, and UTF-16 with a byte order mark, as PowerShell writes it.
fn decode(content: &[u8]) -> Result<String, String> {
    let mut unpacked = Vec::new();
    let content = if content.starts_with(&GZIP_MAGIC) {
        let mut reader = MultiGzDecoder::new(content).take(MAX_BYTES as u64 + 1);
        check_size(
            reader
                .read_to_end(&mut unpacked)
                .map_err(|error| format!("invalid gzip data: {error}"))?,
        )?;
        &unpacked
    } else {
        content
    };
    let (text, _, is_malformed) = encoding_rs::UTF_8.decode(content);
    if is_malformed || text.contains('\0') {
        return Err("unsupported encoding: use UTF-8".to_owned());
    }
    // Concatenated files have a byte order mark each.
    Ok(text.replace("\n\u{feff}", "\n"))
}

/// Replaces only our own variables, so that shell scripts in manifests stay intact.
fn substitute(text: &str, variables: &Variables) -> Result<String, String> {
    let mut parts = text.split(VARIABLE_PREFIX);
    let mut result = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let variable = part
            .split_once('}')
            .and_then(|(name, rest)| Some((variables.get(name)?, rest)));
        if result.ends_with('$') {
            result.pop();
            result.extend([VARIABLE_PREFIX, part]);
        } else if let Some((value, rest)) = variable {
            result.extend([value.as_str(), rest]);
        } else if part.starts_with("MTU}") || part.starts_with("POD_MTU}") {
            return Err("the MTU is not known yet: it needs network.mtu.machine, or a result of network.mtu.verify".to_owned());
        } else {
            let line = result.split('\n').count();
            let known: Vec<_> = variables.keys().copied().collect();
            return Err(format!(
                "line {line}: unknown variable: GUESTCLUSTER_ must be followed by one of {}",
                known.join(", ")
            ));
        }
        check_size(result.len())?;
    }
    Ok(result)
}

/// Splits concatenated JSON objects, as jq prints them. Together they are not valid YAML.
fn split_json(text: &str) -> Option<Vec<&str>> {
    let mut stream = serde_json::Deserializer::from_str(text).into_iter::<serde::de::IgnoredAny>();
    let (mut parts, mut start) = (Vec::new(), 0);
    while let Some(value) = stream.next() {
        value.ok().filter(|_| parts.len() <= MAX_OBJECTS)?;
        parts.push(text.get(start..stream.byte_offset())?);
        start = stream.byte_offset();
    }
    Some(parts)
}

/// Returns a field that becomes part of a URL.
fn identifier(value: &Value, field: &str) -> Result<String, String> {
    let is_safe = |c: char| c.is_ascii_alphanumeric() || "-._:@+".contains(c);
    match value.as_str() {
        None | Some("") => Err(format!("{field} must be set to a string")),
        Some(text) if text.len() <= 253 && text.chars().all(is_safe) && !text.starts_with('.') => {
            Ok(text.to_owned())
        }
        Some(_) => Err(format!(
            "{field} must have at most 253 letters, digits or -._:@+"
        )),
    }
}

fn optional_identifier(value: &Value, field: &str) -> Result<String, String> {
    if value.is_null() || value == "" {
        return Ok(String::new());
    }
    identifier(value, field)
}

/// Labels an object and removes what server-side apply handles badly.
fn normalize(id: &ObjectId, object: &mut Value, addon: &str) -> Result<(), String> {
    let mut maps = vec!["/metadata/labels"];
    if id.is_secret() {
        maps.extend(["/data", "/stringData"]);
    }
    for path in maps {
        if object
            .pointer(path)
            .is_some_and(|map| !map.is_object() && !map.is_null())
        {
            return Err(format!("{} must be a map", path.replace('/', ".")));
        }
    }
    object["metadata"]["labels"][labels::ADDON_NAME] = json!(addon);
    // The URL has the namespace, and only if the kind is namespaced.
    remove(&mut object["metadata"], "namespace");
    for field in SERVER_METADATA {
        remove(&mut object["metadata"], field);
    }
    remove(object, "status");
    if id.kind == "ClusterRole" && object["aggregationRule"].is_object() {
        remove(object, "rules");
    }
    // The server tracks no ownership for keys that came from stringData.
    if id.is_secret()
        && let Some(Value::Object(entries)) = remove(object, "stringData")
    {
        for (key, value) in entries {
            let text = value.as_str().or(value.is_null().then_some(""));
            let text = text.ok_or_else(|| format!("stringData.{key} must be a string"))?;
            object["data"][key] = json!(ByteString(text.into()));
        }
    }
    Ok(())
}

fn remove(object: &mut Value, field: &str) -> Option<Value> {
    object.as_object_mut()?.remove(field)
}

/// Recognizes a DaemonSet that writes CNI configuration, and the Calico operator's Installation.
fn is_cni(id: &ObjectId, object: &Value) -> bool {
    let mut volumes = object["spec"]["template"]["spec"]["volumes"]
        .as_array()
        .into_iter()
        .flatten();
    let is_config = |volume: &Value| {
        volume["hostPath"]["path"]
            .as_str()
            .is_some_and(|path| path.starts_with("/etc/cni"))
    };
    match (&*id.group, &*id.kind) {
        ("apps", "DaemonSet") => volumes.any(is_config),
        kind => kind == ("operator.tigera.io", "Installation"),
    }
}
