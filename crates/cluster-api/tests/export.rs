//! Export drops nothing silently, and import restores the spec.

#![allow(
    clippy::unwrap_used,
    clippy::panic,
    reason = "a test fails by panicking"
)]

mod credentials;
mod fields;
mod settings;

use std::collections::BTreeSet;

use crate::support::{self, cluster, full, variants};
use fields::{alternatives, fields};
use guestcluster_api::spec::GuestCluster;
use guestcluster_cluster_api::export::{ApiVersion, Export, Handling, Options, export};
use guestcluster_cluster_api::import::{ImportError, import};
use kube::CustomResourceExt;
use serde_json::{Value, json};

const VERSIONS: [ApiVersion; 2] = [ApiVersion::V1Beta1, ApiVersion::V1Beta2];

fn exported(cluster: &GuestCluster, api_version: ApiVersion) -> Export {
    let options = Options {
        api_version,
        cas: None,
    };
    let export = export(cluster, &options).unwrap_or_else(|error| panic!("{error}"));
    for object in &export.objects {
        // Server-side apply refuses a null where an object belongs.
        assert!(!contains_null(object), "{object}");
    }
    export
}

fn contains_null(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Array(all) => all.iter().any(contains_null),
        Value::Object(fields) => fields.values().any(contains_null),
        _ => false,
    }
}

fn without_annotation(export: &Export) -> Vec<Value> {
    let mut objects = export.objects.clone();
    objects[0]["metadata"]["annotations"] = Value::Null;
    objects
}

#[test]
fn round_trips() {
    for (name, spec) in variants() {
        let cluster = cluster(&spec);
        for version in VERSIONS {
            let import = import(&exported(&cluster, version).objects).unwrap();
            assert_eq!(import.cluster.spec, cluster.spec, "{name} {version:?}");
            assert_eq!(import.cluster.metadata, cluster.metadata, "{name}");
            assert_eq!(import.unread, [], "{name} {version:?}");
        }
    }
}

/// Fields that exclude each other, which have a test of their own, and fields that the CRD forbids.
const SKIPPED: [&str; 9] = [
    "/restore/",
    "/backup/",
    "/volumes/",
    "/image/pvc/",
    "/image/http/",
    "/image/dataSource/",
    "/image/pullMethod",
    "/workers/0/machine/etcd",
    "/controlPlane/machine/cpuOvercommit",
];

#[test]
fn every_field_is_exported_or_listed() {
    let crd = json!(GuestCluster::crd());
    let schema = &crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"];
    let mut known = BTreeSet::new();
    fields(schema, "", &mut known);
    known.retain(|path| !day_two().iter().any(|(prefix, _)| path.starts_with(prefix)));
    known.retain(|path| !SKIPPED.iter().any(|prefix| path.starts_with(prefix)));
    // A guest with a class is exported with its effective spec, which has neither field.
    known.retain(|path| !path.starts_with("/classRef/") && path != "/workers/0/size");
    let others = alternatives();
    for path in known
        .iter()
        .filter(|path| !others.contains_key(path.as_str()))
    {
        let mut specs = [support::customized(), fields::customized_without(path)];
        // Hardening includes it.
        if path == "/controlPlane/encryptionAtRest" {
            for spec in &mut specs {
                spec["security"]["hardened"] = json!(false);
            }
        }
        assert_export_differs(path, &specs[0], &specs[1]);
    }
    for (path, other) in &others {
        let mut changed = full();
        // Keep dependent fields valid.
        if *path == "/profile" {
            changed["controlPlane"]["replicas"] = json!(1);
        }
        let before = changed.clone();
        let place = changed.pointer_mut(path);
        *place.unwrap_or_else(|| panic!("{path} is not filled")) = other.clone();
        assert_export_differs(path, &before, &changed);
    }
}

/// Settings that the other specs of these tests lack.
fn day_two() -> [(&'static str, Value); 14] {
    let spread = json!({ "topologyKey": "example.com/rack" });
    [
        ("/hibernated", json!(true)),
        ("/credentials", json!({ "kubeconfigGeneration": 1 })),
        ("/addons/metricsServer", json!(true)),
        ("/addons/metricsServerImage", json!("r.example/metrics:v1")),
        ("/maxPerHostPolicy", json!("Enforce")),
        (
            "/maintenance/windows",
            json!([{ "schedule": "@daily", "durationMinutes": 60 }]),
        ),
        ("/maintenance/timeZone", json!("Asia/Tokyo")),
        ("/maintenance/frozenUntil", json!("2030-01-01T00:00:00Z")),
        ("/maintenance/latencyTimeoutSeconds", json!(1)),
        ("/controlPlane/endpoint/gateway", json!("shared")),
        ("/controlPlane/placement/spread", spread.clone()),
        ("/workers/0/placement/spread", spread),
        ("/workers/0/autoscaling", json!({ "maxReplicas": 9 })),
        (
            "/workers/0/image",
            json!({ "registry": "r.example/gpu:v1" }),
        ),
    ]
}

#[test]
fn day_two_settings_are_exported_or_listed() {
    for (path, value) in day_two() {
        let ((parent, key), mut changed) = (path.rsplit_once('/').unwrap(), full());
        changed.pointer_mut(parent).unwrap()[key] = value;
        assert_export_differs(path, &full(), &changed);
    }
}

#[test]
fn every_image_source_is_exported_or_listed() {
    let digest = |digits: &str| format!("sha256:{}", digits.repeat(32));
    for (path, before, after) in [
        (
            "/image/pvc/name",
            json!({ "pvc": { "name": "a" } }),
            json!({ "pvc": { "name": "b" } }),
        ),
        (
            "/image/pvc/namespace",
            json!({ "pvc": { "name": "a" } }),
            json!({ "pvc": { "name": "a", "namespace": "b" } }),
        ),
        (
            "/image/dataSource/name",
            json!({ "dataSource": { "name": "a" } }),
            json!({ "dataSource": { "name": "b" } }),
        ),
        (
            "/image/dataSource/namespace",
            json!({ "dataSource": { "name": "a" } }),
            json!({ "dataSource": { "name": "a", "namespace": "b" } }),
        ),
        (
            "/image/pullMethod",
            json!({ "registry": "r/n:1" }),
            json!({ "registry": "r/n:1", "pullMethod": "Node" }),
        ),
        (
            "/image/http/url",
            json!({ "http": { "url": "https://a", "checksum": digest("ab") } }),
            json!({ "http": { "url": "https://b", "checksum": digest("ab") } }),
        ),
        (
            "/image/http/checksum",
            json!({ "http": { "url": "https://a", "checksum": digest("ab") } }),
            json!({ "http": { "url": "https://a", "checksum": digest("cd") } }),
        ),
    ] {
        let (mut first, mut other) = (full(), full());
        first["image"] = before;
        other["image"] = after;
        assert_export_differs(path, &first, &other);
    }
}

#[test]
fn notes_the_protection_that_is_in_force() {
    for (protected, is_noted) in [
        (json!(null), true),
        (json!(true), true),
        (json!(false), false),
    ] {
        let mut spec = full();
        spec["deletion"]["protected"] = protected;
        let notes = exported(&cluster(&spec), VERSIONS[0]).unmapped;
        let found = notes
            .iter()
            .any(|note| note.field == "spec.deletion.protected");
        assert_eq!(found, is_noted, "{}", spec["deletion"]);
    }
}

/// Asserts that either the manifests or the unmapped list differ.
fn assert_export_differs(path: &str, before: &Value, after: &Value) {
    for version in VERSIONS {
        let [before, after] = [before, after].map(|spec| exported(&cluster(spec), version));
        let list = |export: &Export| {
            let kept = export
                .unmapped
                .iter()
                .filter(|item| item.fate == Handling::Annotation);
            kept.map(ToString::to_string).collect::<Vec<_>>()
        };
        assert!(
            without_annotation(&before) != without_annotation(&after)
                || list(&before) != list(&after),
            "{path} is dropped silently"
        );
    }
}

#[test]
fn unmapped_fields_have_reason_and_workaround() {
    for (name, spec) in variants() {
        for item in exported(&cluster(&spec), ApiVersion::V1Beta2).unmapped {
            assert!(
                !item.why.contains("Cluster API has no field for it"),
                "{name}: {item}"
            );
            assert!(
                !item.instead.is_empty() && item.field.len() > 4,
                "{name}: {item}"
            );
        }
    }
}

#[test]
fn import_keeps_edits_after_export() {
    let mut objects = exported(&cluster(&full()), ApiVersion::V1Beta2).objects;
    let kubeadm = objects
        .iter_mut()
        .find(|object| object["kind"] == "KubeadmControlPlane");
    kubeadm.unwrap()["spec"]["version"] = json!("v1.37.1");
    let mut spec = full();
    spec["version"] = json!("v1.37.1");
    assert_eq!(import(&objects).unwrap().cluster.spec, cluster(&spec).spec);
}

#[test]
fn template_name_follows_content() {
    let template = |edit: &dyn Fn(&mut Value)| {
        let mut spec = full();
        edit(&mut spec);
        let export = exported(&cluster(&spec), ApiVersion::V1Beta2);
        let object = export
            .objects
            .into_iter()
            .find(|object| object["kind"] == "KubevirtMachineTemplate");
        object.unwrap()["metadata"]["name"].clone()
    };
    let same = template(&|_| {});
    assert_eq!(
        same,
        template(&|spec| spec["controlPlane"]["replicas"] = json!(5))
    );
    assert_ne!(
        same,
        template(&|spec| spec["controlPlane"]["machine"]["cpu"] = json!(9))
    );
}

#[test]
fn endpoint_has_host_and_port_or_neither() {
    for (name, spec) in variants() {
        let objects = exported(&cluster(&spec), ApiVersion::V1Beta2).objects;
        let endpoint = &objects[1]["spec"]["controlPlaneEndpoint"];
        let service = &objects[1]["spec"]["controlPlaneServiceTemplate"]["spec"]["type"];
        assert!(
            endpoint.is_null() || (endpoint["host"].is_string() && endpoint["port"].is_i64()),
            "{name}"
        );
        assert!(
            ["ClusterIP", "LoadBalancer"].contains(&service.as_str().unwrap()),
            "{name}"
        );
        let text = json!(objects).to_string();
        for forbidden in [
            "cloudinitvolume",
            "cloudInitNoCloud",
            "failureDomain\"",
            "uuid",
        ] {
            assert!(!text.contains(forbidden), "{name} has {forbidden}");
        }
    }
}

/// The new cluster's machines would contact the old one.
#[test]
fn warns_about_running_guests_address() {
    for (name, spec) in variants() {
        let unmapped = exported(&cluster(&spec), ApiVersion::V1Beta2).unmapped;
        let mut notes = unmapped.iter().map(ToString::to_string);
        let is_reported = notes.any(|note| note.contains("points to the running guest"));
        let host = &spec["controlPlane"]["endpoint"]["host"];
        assert_eq!(is_reported, host.is_string(), "{name}");
    }
}

#[test]
fn import_lists_unsupported_settings() {
    let mut objects = exported(&cluster(&full()), ApiVersion::V1Beta1).objects;
    objects[0]["metadata"]["annotations"] = Value::Null;
    for object in &mut objects {
        if object["kind"] == "KubeadmControlPlane" {
            let boot = &mut object["spec"]["kubeadmConfigSpec"];
            boot["ntp"] = json!({ "enabled": true });
            boot["users"] = json!([{ "name": "ops", "passwd": "secret" }]);
            boot["bootCommands"] = json!(["login --token secret"]);
        }
    }
    objects.push(json!({ "kind": "ConfigMap", "metadata": { "name": "extra" } }));
    let import = import(&objects).unwrap();
    let unread: Vec<_> = import.unread.iter().map(ToString::to_string).collect();
    assert_eq!(
        unread,
        [
            "KubeadmControlPlane prod-control-plane /spec/kubeadmConfigSpec/bootCommands: the \
             value is not imported",
            "KubeadmControlPlane prod-control-plane /spec/kubeadmConfigSpec/ntp/enabled: true is not imported",
            "KubeadmControlPlane prod-control-plane /spec/kubeadmConfigSpec/users: ops is not imported",
            "ConfigMap extra : a GuestCluster has no equivalent of this object",
        ]
    );
}

#[test]
fn import_names_missing_objects() {
    let mut objects = exported(&cluster(&full()), ApiVersion::V1Beta2).objects;
    objects.retain(|object| object["kind"] != "KubevirtCluster");
    let missing = ImportError::Missing {
        kind: "KubevirtCluster",
        name: "prod".to_owned(),
    };
    assert_eq!(import(&objects).err(), Some(missing));
    assert_eq!(import(&[]).err(), Some(ImportError::NotOne(0)));
}

#[test]
fn small_pools_allow_remediation() {
    let objects = exported(&cluster(&full()), ApiVersion::V1Beta1).objects;
    let max_unhealthy = |name: &str| {
        let mut checks = objects
            .iter()
            .filter(|object| object["kind"] == "MachineHealthCheck");
        let check = checks.find(|check| check["metadata"]["name"] == name);
        check.unwrap()["spec"]["maxUnhealthy"].clone()
    };
    assert_eq!(
        max_unhealthy("prod-batch"),
        json!(1),
        "a percentage would round down to zero"
    );
    assert_eq!(max_unhealthy("prod-general"), json!("40%"));
}

#[test]
fn backup_policy_is_listed_and_survives_import() {
    let mut spec = full();
    spec["backup"] = json!({ "keySecret": "key", "destination": { "pvc": { "claimName": "b" } } });
    let export = exported(&cluster(&spec), ApiVersion::V1Beta2);
    assert!(
        export
            .unmapped
            .iter()
            .any(|item| item.why.contains("no etcd backups"))
    );
    assert_eq!(
        import(&export.objects).unwrap().cluster.spec,
        cluster(&spec).spec
    );
}

#[test]
fn volumes_are_listed_and_survive_import() {
    let mut spec = full();
    let class = json!({ "name": "a", "infraStorageClassName": "b", "default": true, "allowVolumeExpansion": true });
    spec["volumes"] = json!({ "enabled": true, "storageClasses": [class] });
    let guest = cluster(&spec);
    let export = exported(&guest, ApiVersion::V1Beta2);
    assert!(
        export
            .unmapped
            .iter()
            .any(|item| item.why.contains("no CSI driver"))
    );
    assert_eq!(import(&export.objects).unwrap().cluster.spec, guest.spec);
}
