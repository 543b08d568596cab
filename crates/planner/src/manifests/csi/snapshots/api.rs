//! Renders the CRDs of `snapshot.storage.k8s.io/v1`.

use serde_json::{Map, Value, json};

use super::GROUP;

/// The API server accepts a CRD in a `k8s.io` group only with the review that approved it.
const APPROVAL: &str = "https://github.com/kubernetes-csi/external-snapshotter/pull/814";

pub(super) fn crds() -> [Value; 3] {
    let class = json!({
        "driver": text(), "deletionPolicy": deletion_policy(),
        "parameters": { "type": "object", "additionalProperties": text() },
    });
    let class = object(&class, &["driver", "deletionPolicy"]);
    let ready = ("Ready", "boolean", ".status.readyToUse");
    [
        crd(
            ["VolumeSnapshotClass", "volumesnapshotclasses", "vsclass"],
            &class,
            &[
                ("Driver", "string", ".driver"),
                ("Policy", "string", ".deletionPolicy"),
            ],
        ),
        crd(
            ["VolumeSnapshotContent", "volumesnapshotcontents", "vsc"],
            &content(),
            &[
                ready,
                ("Policy", "string", ".spec.deletionPolicy"),
                ("Namespace", "string", ".spec.volumeSnapshotRef.namespace"),
                ("Snapshot", "string", ".spec.volumeSnapshotRef.name"),
            ],
        ),
        crd(
            ["VolumeSnapshot", "volumesnapshots", "vs"],
            &snapshot(),
            &[
                ready,
                ("PVC", "string", ".spec.source.persistentVolumeClaimName"),
                ("Size", "string", ".status.restoreSize"),
            ],
        ),
    ]
}

fn snapshot() -> Value {
    let spec = json!({
        "source": source(["persistentVolumeClaimName", "volumeSnapshotContentName"]),
        "volumeSnapshotClassName": { "type": "string", "minLength": 1 },
    });
    let status = json!({
        "boundVolumeSnapshotContentName": text(), "volumeGroupSnapshotName": text(),
        "creationTime": time(), "restoreSize": { "x-kubernetes-int-or-string": true },
    });
    resource(&object(&spec, &["source"]), status)
}

fn content() -> Value {
    let optional = ["apiVersion", "kind", "uid", "resourceVersion", "fieldPath"];
    let required = ["name", "namespace"];
    let spec = json!({
        "source": source(["volumeHandle", "snapshotHandle"]),
        "volumeSnapshotRef": object(&texts(&[&optional[..], &required].concat()), &required),
        "driver": text(), "deletionPolicy": deletion_policy(),
        "volumeSnapshotClassName": text(), "sourceVolumeMode": immutable(text()),
    });
    let number = json!({ "type": "integer", "format": "int64" });
    let status = json!({
        "snapshotHandle": text(), "volumeGroupSnapshotHandle": text(),
        "creationTime": number, "restoreSize": number,
    });
    let required = ["source", "volumeSnapshotRef", "driver", "deletionPolicy"];
    resource(&object(&spec, &required), status)
}

fn resource(spec: &Value, mut status: Value) -> Value {
    status["readyToUse"] = json!({ "type": "boolean" });
    status["error"] = object(&json!({ "message": text(), "time": time() }), &[]);
    let fields = json!({ "spec": spec, "status": object(&status, &[]) });
    object(&fields, &["spec"])
}

/// Exactly one of two fields.
fn source(fields: [&str; 2]) -> Value {
    let mut schema = object(&texts(&fields), &[]);
    schema["oneOf"] = json!(fields.map(|field| json!({ "required": [field] })));
    immutable(schema)
}

fn immutable(mut schema: Value) -> Value {
    schema["x-kubernetes-validations"] =
        json!([{ "rule": "self == oldSelf", "message": "cannot be changed" }]);
    schema
}

fn object(properties: &Value, required: &[&str]) -> Value {
    let mut schema = json!({ "type": "object", "properties": properties });
    if !required.is_empty() {
        schema["required"] = json!(required);
    }
    schema
}

fn texts(fields: &[&str]) -> Value {
    let fields = fields.iter().map(|field| ((*field).to_owned(), text()));
    fields.collect::<Map<_, _>>().into()
}

fn text() -> Value {
    json!({ "type": "string" })
}

fn time() -> Value {
    json!({ "type": "string", "format": "date-time" })
}

fn deletion_policy() -> Value {
    json!({ "type": "string", "enum": ["Delete", "Retain"] })
}

fn crd([kind, plural, short]: [&str; 3], schema: &Value, columns: &[(&str, &str, &str)]) -> Value {
    let age = ("Age", "date", ".metadata.creationTimestamp");
    let columns = columns.iter().chain([&age]);
    let columns: Vec<_> = columns
        .map(|(name, type_, path)| json!({ "name": name, "type": type_, "jsonPath": path }))
        .collect();
    let mut version = json!({
        "name": "v1", "served": true, "storage": true,
        "schema": { "openAPIV3Schema": schema }, "additionalPrinterColumns": columns,
    });
    if schema["properties"]["status"].is_object() {
        version["subresources"] = json!({ "status": {} });
    }
    json!({
        "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
        "metadata": {
            "name": format!("{plural}.{GROUP}"),
            "annotations": { "api-approved.kubernetes.io": APPROVAL },
        },
        "spec": {
            "group": GROUP,
            "scope": if kind == "VolumeSnapshot" { "Namespaced" } else { "Cluster" },
            "names": { "kind": kind, "plural": plural, "shortNames": [short] },
            "versions": [version],
        },
    })
}
