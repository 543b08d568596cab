//! The object store and REST handlers of a fake API server. Nothing is validated.

mod dry_run;

use std::collections::BTreeMap;

use json_patch::{Patch, PatchOperation};
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use serde_json::{Value, json};

use crate::reply::Reply;
use crate::request::{Request, ResourcePath};

/// Objects by API path.
#[derive(Clone, Debug, Default)]
pub struct Objects {
    all: BTreeMap<String, Value>,
    version: u64,
    /// When each evicted Pod is gone.
    terminating: BTreeMap<String, Timestamp>,
}

impl Objects {
    /// Returns the object at a path.
    pub fn get(&self, key: &str) -> Option<&Value> {
        self.all.get(key)
    }

    /// Returns the objects whose path starts with `prefix`.
    pub fn with_prefix<'a>(
        &'a self,
        prefix: &'a str,
    ) -> impl Iterator<Item = (&'a String, &'a Value)> {
        let range = self.all.range(prefix.to_owned()..);
        range.take_while(move |(key, _)| key.starts_with(prefix))
    }

    /// Stores an object and sets its server-managed metadata.
    pub fn put(&mut self, key: &str, mut object: Value) -> &Value {
        self.version += 1;
        // The API server omits zero values.
        let spec = object.get_mut("spec").and_then(Value::as_object_mut);
        if let Some(spec) = spec.filter(|spec| spec.get("unschedulable") == Some(&json!(false))) {
            spec.remove("unschedulable");
        }
        if key.starts_with("/apis/apps/") {
            let before = self.all.get(key).unwrap_or(&Value::Null);
            let generation = before["metadata"]["generation"]
                .as_u64()
                .unwrap_or_default();
            object["metadata"]["generation"] =
                json!(generation + u64::from(before["spec"] != object["spec"]));
        }
        let before = self.all.get(key).map(|object| object["metadata"].clone());
        let metadata = &mut object["metadata"];
        metadata["resourceVersion"] = json!(self.version.to_string());
        let before = before.unwrap_or_default();
        if before["uid"].is_string() {
            metadata["uid"] = before["uid"].clone();
            metadata["creationTimestamp"] = before["creationTimestamp"].clone();
        } else {
            metadata["uid"] = json!(uid());
            metadata["creationTimestamp"] = json!(now().to_string());
        }
        self.all.insert(key.to_owned(), object);
        &self.all[key]
    }

    /// Updates an object if it exists.
    pub fn update(&mut self, key: &str, update: impl FnOnce(&mut Value)) {
        let Some(before) = self.all.get(key) else {
            return;
        };
        let mut object = before.clone();
        update(&mut object);
        if object != *before {
            self.put(key, object);
        }
    }

    /// Removes an object.
    pub fn remove(&mut self, key: &str) -> Option<Value> {
        self.version += 1;
        self.terminating.remove(key);
        self.all.remove(key)
    }

    /// Removes the Pods whose grace period has ended.
    fn end_terminations(&mut self, now: Timestamp) {
        for (key, end) in self.terminating.clone() {
            if end <= now {
                self.remove(&key);
            }
        }
    }

    /// A Pod that states a grace period uses all of it. Anything else is gone at once.
    fn terminate(&mut self, key: &str) {
        let Some(seconds) = self.all[key]["spec"]["terminationGracePeriodSeconds"].as_i64() else {
            self.remove(key);
            return;
        };
        let end = Timestamp::now() + SignedDuration::from_secs(seconds);
        let end = *self.terminating.entry(key.to_owned()).or_insert(end);
        self.update(key, |pod| {
            pod["metadata"]["deletionTimestamp"] = json!(format!("{end:.0}"));
            pod["metadata"]["deletionGracePeriodSeconds"] = json!(seconds);
        });
    }

    /// Handles a REST request.
    pub fn handle(&mut self, request: &Request) -> Reply {
        self.end_terminations(Timestamp::now());
        if request.parameter("dryRun").is_some() {
            return self.dry_run(request.clone());
        }
        if request.path == "/api/v1" {
            let kind = json!({ "name": "configmaps", "kind": "ConfigMap", "namespaced": true });
            return Reply::Json(
                200,
                json!({ "kind": "APIResourceList", "resources": [kind] }),
            );
        }
        if request.path.ends_with("/proxy/healthz") {
            return Reply::Text(200, "ok".to_owned());
        }
        let Some(target) = request.resource_path() else {
            return not_found("", "");
        };
        let reply = match (
            &*request.method,
            &target.name,
            target.subresource.as_deref(),
        ) {
            ("GET", Some(name), None) => self.read(&target, name),
            ("GET", None, _) => self.list(&target, request),
            ("POST", None, _) => self.create(&target, request),
            ("POST", Some(name), Some("eviction")) => self.evict(&target, name, request),
            ("PATCH", Some(name), None) => self.patch(&target, name, request),
            ("PATCH", Some(name), Some("status")) if target.resource == "services" => {
                self.patch(&target, name, request)
            }
            ("DELETE", Some(name), None) => self.delete(&target, name, &request.body),
            _ => Reply::error(405, "MethodNotAllowed", "not supported by the fake guest"),
        };
        match reply {
            Reply::Json(status, body) if request.wants_metadata() && status < 300 => {
                Reply::Json(status, metadata_only(body))
            }
            other => other,
        }
    }

    fn read(&self, target: &ResourcePath, name: &str) -> Reply {
        match self.get(&target.key(name)) {
            Some(object) => Reply::Json(200, object.clone()),
            None => not_found(&target.resource, name),
        }
    }

    fn list(&self, target: &ResourcePath, request: &Request) -> Reply {
        let fields = request.parameter("fieldSelector").unwrap_or_default();
        let labels = request.parameter("labelSelector").unwrap_or_default();
        // Without a namespace, list across all namespaces.
        let middle = format!("/{}/", target.resource);
        let prefix = match target.namespace {
            Some(_) => target.prefix(),
            None => format!("{}/", target.version),
        };
        let is_of_kind = |key: &str| {
            let rest = key.strip_prefix(&prefix).unwrap_or_default();
            target.namespace.is_some()
                || format!("/{rest}").starts_with(&middle)
                || (rest.starts_with("namespaces/") && rest.contains(&middle))
        };
        let items: Vec<Value> = self
            .with_prefix(&prefix)
            .filter(|(key, _)| is_of_kind(key))
            .filter(|(_, object)| matches(object, fields, field))
            .filter(|(_, object)| matches(object, labels, label))
            .map(|(_, object)| without_type(object))
            .collect();
        let version = target.version.trim_start_matches("/apis/");
        let list = json!({
            "kind": format!("{}List", target.kind()),
            "apiVersion": version.trim_start_matches("/api/"),
            "metadata": { "resourceVersion": self.version.to_string() },
            "items": items,
        });
        Reply::Json(200, list)
    }

    fn create(&mut self, target: &ResourcePath, request: &Request) -> Reply {
        let name = request.body["metadata"]["name"]
            .as_str()
            .unwrap_or_default();
        let key = target.key(name);
        if self.all.contains_key(&key) {
            let message = format!("{} \"{name}\" already exists", target.resource);
            return Reply::error(409, "AlreadyExists", message);
        }
        Reply::Json(201, self.put(&key, request.body.clone()).clone())
    }

    fn patch(&mut self, target: &ResourcePath, name: &str, request: &Request) -> Reply {
        let key = target.key(name);
        let before = self.all.get(&key).cloned();
        let changed = match (before, &*request.content_type) {
            (None, "application/apply-patch+yaml") => {
                return Reply::Json(201, self.put(&key, request.body.clone()).clone());
            }
            (None, _) => return not_found(&target.resource, name),
            (Some(before), "application/json-patch+json") => {
                let Some(changed) = patched(before, &request.body) else {
                    let message = "the server rejected our request due to an error in our request";
                    return Reply::error(422, "Invalid", message);
                };
                changed
            }
            (Some(mut object), "application/merge-patch+json") => {
                let version = object["metadata"]["resourceVersion"].clone();
                json_patch::merge(&mut object, &request.body);
                if object["metadata"]["resourceVersion"] != version {
                    return Reply::error(409, "Conflict", "the object has been modified");
                }
                object
            }
            // The operator's applies never drop a field, so a merge is enough.
            (Some(before), _) => merged(before, &request.body),
        };
        if Some(&changed) != self.all.get(&key) {
            self.put(&key, changed);
        }
        Reply::Json(200, self.all[&key].clone())
    }

    fn delete(&mut self, target: &ResourcePath, name: &str, options: &Value) -> Reply {
        let key = target.key(name);
        let Some(object) = self.all.get(&key) else {
            return not_found(&target.resource, name);
        };
        let uid = object["metadata"]["uid"].clone();
        if let Some(error) = precondition(target, name, options, &uid) {
            return error;
        }
        self.terminate(&key);
        let details = json!({ "name": name, "kind": target.resource, "uid": uid });
        let status = json!({
            "kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Success",
            "details": details,
        });
        Reply::Json(200, status)
    }

    fn evict(&mut self, target: &ResourcePath, name: &str, request: &Request) -> Reply {
        let pod = ResourcePath {
            subresource: None,
            ..target.clone()
        };
        match self.delete(&pod, name, &request.body["deleteOptions"]) {
            Reply::Json(200, _) => Reply::Json(
                201,
                json!({
                    "kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Success",
                    "code": 201,
                }),
            ),
            error => error,
        }
    }
}

fn precondition(target: &ResourcePath, name: &str, options: &Value, uid: &Value) -> Option<Reply> {
    let desired = options["preconditions"]["uid"].as_str()?;
    let found = uid.as_str().unwrap_or_default();
    (desired != found).then(|| {
        let message = format!(
            "Operation cannot be fulfilled on {} \"{name}\": the UID in the precondition ({desired}) \
             does not match the UID in record ({found})",
            target.resource
        );
        Reply::error(409, "Conflict", message)
    })
}

fn not_found(resource: &str, name: &str) -> Reply {
    let message = format!("{resource} \"{name}\" not found");
    Reply::error(404, "NotFound", message)
}

/// Merges `extra` into `base` recursively. Lists are replaced.
fn merged(mut base: Value, extra: &Value) -> Value {
    match (&mut base, extra) {
        (Value::Object(base), Value::Object(extra)) => {
            for (key, value) in extra {
                let before = base.remove(key).unwrap_or_default();
                base.insert(key.clone(), merged(before, value));
            }
        }
        (base, extra) => *base = extra.clone(),
    }
    base
}

/// Applies a JSON Patch. As in the API server, `test` treats a missing member as `null`.
fn patched(mut object: Value, patch: &Value) -> Option<Value> {
    for op in serde_json::from_value::<Patch>(patch.clone()).ok()?.0 {
        let is_absent = object.pointer(op.path().as_str()).is_none();
        if !matches!(&op, PatchOperation::Test(test) if is_absent && test.value.is_null()) {
            json_patch::patch(&mut object, &[op]).ok()?;
        }
    }
    Some(object)
}

/// List items have no `kind` or `apiVersion`.
fn without_type(object: &Value) -> Value {
    let mut item = object.clone();
    if let Some(item) = item.as_object_mut() {
        item.remove("kind");
        item.remove("apiVersion");
    }
    item
}

fn metadata_only(mut body: Value) -> Value {
    if body["kind"] == "Status" {
        return body;
    }
    let bare = |object: &Value| {
        json!({
            "kind": "PartialObjectMetadata",
            "apiVersion": "meta.k8s.io/v1",
            "metadata": object["metadata"],
        })
    };
    let Some(items) = body.get_mut("items").and_then(Value::as_array_mut) else {
        return bare(&body);
    };
    for item in items {
        *item = bare(item);
    }
    body["kind"] = json!("PartialObjectMetadataList");
    body["apiVersion"] = json!("meta.k8s.io/v1");
    body
}

fn matches(object: &Value, selector: &str, read: fn(&Value, &str) -> String) -> bool {
    let mut terms = selector.split(',').filter(|term| !term.is_empty());
    terms.all(|term| {
        if let Some((key, value)) = term.split_once("!=") {
            return read(object, key) != value;
        }
        let (key, value) = term.split_once('=').unwrap_or((term, ""));
        read(object, key) == value.trim_start_matches('=')
    })
}

fn field(object: &Value, path: &str) -> String {
    let value = object.pointer(&format!("/{}", path.replace('.', "/")));
    value.and_then(Value::as_str).unwrap_or_default().to_owned()
}

fn label(object: &Value, key: &str) -> String {
    let value = object["metadata"]["labels"].get(key);
    value.and_then(Value::as_str).unwrap_or_default().to_owned()
}

fn uid() -> String {
    let random: u128 = rand::random();
    let hex = format!("{random:032x}");
    let parts = [
        &hex[..8],
        &hex[8..12],
        &hex[12..16],
        &hex[16..20],
        &hex[20..],
    ];
    parts.join("-")
}

/// Returns the current time, truncated to seconds as in Kubernetes.
pub fn now() -> Timestamp {
    let now = Timestamp::now();
    Timestamp::from_second(now.as_second()).unwrap_or(now)
}

#[cfg(test)]
mod tests;
