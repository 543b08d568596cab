//! Merging, bounds, quota and revisions of classes.

#![cfg(test)]

use std::sync::Arc;

use guestcluster_api::class::GuestClusterClass;
use guestcluster_api::conditions::Reason;
use guestcluster_api::spec::GuestCluster;
use guestcluster_api::spec::GuestClusterSpec;
use guestcluster_planner::fleet::class::{
    Admission, admit_existing, class_status, merge, preview, reject,
};
use guestcluster_planner::model::desired::{Desired, Settings};
use guestcluster_planner::model::resolved::ResolvedGuest;
use guestcluster_planner::report::class::guest_status;
use guestcluster_simulator::build::start;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use rstest::rstest;
use serde_json::{Value, from_value, json};

use super::{MAX_TICKS, cluster, settled};

pub fn class(patch: &Value) -> GuestClusterClass {
    let versions = ["v1.35.1", "v1.36.3"].map(
        |version| json!({ "version": version, "image": { "registry": format!("r/n:{version}") } }),
    );
    let mut spec = json!({
        "revision": "1", "defaultVersion": "v1.36.3", "versions": versions,
        "template": {
            "controlPlane": { "replicas": 1, "machine": { "cpu": 2 } },
            "node": { "files": [{ "path": "/a", "content": "a" }] },
        },
        "workerTemplate": { "machine": { "dedicatedCPU": false, "labels": { "a/fixed": "x" } } },
        "sizes": [
            { "name": "small", "machine": { "cpu": 2, "memory": "2Gi" } },
            { "name": "large", "machine": { "cpu": 8 } },
        ],
        "allowedOverrides": [
            { "path": "controlPlane.replicas", "max": 3 },
            { "path": "node.files" },
            { "path": "workers[].machine.cpu" },
            { "path": "workers[].machine.dedicatedCPU" },
            { "path": "workers[].machine.memory", "min": "2Gi", "max": "16Gi" },
            { "path": "workers[].machine.labels", "keys": ["a/*"] },
            { "path": "workers[].placement.tolerations[].key", "values": ["gpu"] },
        ],
    });
    json_patch::merge(&mut spec, patch);
    GuestClusterClass::new("standard", from_value(spec).unwrap())
}

/// Builds a guest of the class. The key `pool` patches its only pool.
pub fn guest(name: &str, patch: &Value) -> GuestCluster {
    let mut spec =
        json!({ "classRef": { "name": "standard" }, "pool": { "name": "w", "replicas": 1 } });
    json_patch::merge(&mut spec, patch);
    spec["workers"] = json!([spec["pool"]]);
    cluster(name)
        .with(|old| *old = from_value(spec).unwrap())
        .build()
}

pub struct Site {
    pub class: Option<GuestClusterClass>,
    pub namespace: ObjectMeta,
    others: Vec<Arc<GuestCluster>>,
    pub update: bool,
    /// The tenant label of the guest's objects, if it has any.
    pub tenant: Option<&'static str>,
}

impl Site {
    pub fn new(patch: &Value) -> Self {
        let namespace = json!({ "name": "tenant-a", "annotations": { "guestcluster.dev/classes": "gpu, standard" } });
        Self {
            class: Some(class(patch)),
            namespace: from_value(namespace).unwrap(),
            others: Vec::new(),
            update: false,
            tenant: None,
        }
    }

    /// Admits the guest, stores it and reads it back. Returns the rejection, or an empty string.
    pub fn admit(&self, guest: &mut GuestCluster) -> String {
        let input = Admission {
            cluster: &guest.clone().into(),
            namespace: &self.namespace,
            class: self.class.as_ref(),
            update: self.update,
            tenant_guests: &|| {
                self.others
                    .iter()
                    .map(|own| Arc::new((**own).clone().into()))
                    .collect()
            },
            now: start(),
        };
        let next = admit_existing(&input, self.tenant);
        let mut stored = json!(guest);
        stored["status"] = json!(guest_status(&guest.clone().into(), next.clone(), start()));
        *guest = from_value(stored).unwrap();
        next.and_then(|next| next.rejection)
            .map_or_default(|rejection| rejection.message)
    }

    pub fn create(&self, name: &str) -> GuestCluster {
        let mut created = guest(name, &json!({}));
        assert_eq!(self.admit(&mut created), "");
        created
    }

    /// Returns a new guest without a class, whose spec has what the class would give it.
    pub fn create_equal(&self, name: &str) -> GuestCluster {
        let mut guest = self.create(name);
        guest.spec = GuestClusterSpec::clone(&running(&guest));
        (guest.status, guest.spec.tenant) = (None, None);
        guest
    }

    pub fn edit(&self, existing: &mut GuestCluster, patch: &Value) -> String {
        existing.spec = guest("", patch).spec;
        *existing.metadata.generation.as_mut().unwrap() += 1;
        self.admit(existing)
    }
}

pub fn running(guest: &GuestCluster) -> Arc<GuestClusterSpec> {
    ResolvedGuest::new(guest.clone()).running
}

#[track_caller]
pub fn assert_contains(text: &str, expected: &str) {
    assert!(text.contains(expected), "{text}");
}

#[rstest]
#[case(json!({}), "/image/registry", json!("r/n:v1.36.3"))]
#[case(json!({ "version": "v1.35.1" }), "/image/registry", json!("r/n:v1.35.1"))]
#[case(json!({}), "/controlPlane/replicas", json!(1))]
#[case(json!({ "controlPlane": { "replicas": 3 } }), "/controlPlane/replicas", json!(3))]
#[case(json!({ "controlPlane": { "machine": { "cpu": 2 } } }), "/controlPlane/machine/cpu", json!(2))]
#[case(json!({}), "/workers/0/machine/cpu", json!(2))]
#[case(json!({ "pool": { "size": "large" } }), "/workers/0/machine/cpu", json!(8))]
#[case(json!({ "pool": { "machine": { "cpu": 3 } } }), "/workers/0/machine/cpu", json!(3))]
#[case(json!({ "classRef": { "explicit": ["workers[w].machine.cpu"] } }), "/workers/0/machine/cpu", json!(4))]
#[case(json!({ "classRef": { "explicit": ["workers[w].machine.dedicatedCPU"] } }), "/workers/0/machine/dedicatedCPU", Value::Null)]
#[case(json!({ "pool": { "machine": { "labels": { "a/b": "y" } } } }), "/workers/0/machine/labels", json!({ "a/b": "y", "a/fixed": "x" }))]
#[case(json!({ "node": { "files": [{ "path": "/b", "content": "" }] } }), "/node/files/1/path", json!("/b"))]
#[case(json!({ "pool": { "placement": { "tolerations": [{ "key": "gpu" }] } } }), "/workers/0/placement/tolerations/0/key", json!("gpu"))]
#[case(json!({ "paused": true }), "/paused", json!(true))]
fn merges_spec_over_class(#[case] patch: Value, #[case] pointer: &str, #[case] expected: Value) {
    let effective = preview(&guest("g", &patch), Some(&class(&json!({}))), None).unwrap();
    assert_eq!(
        json!(*effective.running)
            .pointer(pointer)
            .unwrap_or(&Value::Null),
        &expected
    );
}

#[rstest]
#[case(json!({ "version": "v1.37.0" }), "use one of v1.35.1, v1.36.3")]
#[case(json!({ "image": { "registry": "r/own:1" } }), "spec.image comes from the class")]
#[case(json!({ "tenant": "other" }), "spec.tenant must be tenant-a")]
#[case(json!({ "classRef": { "name": "other" } }), "use one of gpu, standard")]
#[case(json!({ "classRef": null, "version": "v1.36.3" }), "spec.classRef.name is required")]
#[case(json!({ "classRef": { "explicit": ["controlPlane.machine.cpu"] } }), "machine.cpu may not be set")]
#[case(json!({ "classRef": { "explicit": ["node.files"] } }), "node.files is not a scalar")]
#[case(json!({ "controlPlane": { "machine": { "etcdDisk": {} } } }), "etcdDisk may not be set")]
#[case(json!({ "node": { "preKubeadmCommands": ["true"] } }), "Commands may not be set; allowed fields:")]
#[case(json!({ "node": { "files": [{ "path": "/a", "content": "" }] } }), "\"/a\" is set by the class")]
#[case(json!({ "pool": { "size": "huge" } }), "the sizes are [small, large]")]
#[case(json!({ "pool": { "machine": { "memory": "17Gi" } } }), "spec.workers[w].machine.memory: \"17Gi\" is not allowed: use at most 16Gi")]
#[case(json!({ "pool": { "machine": { "memory": "2G" } } }), "at least 2Gi")]
#[case(json!({ "pool": { "machine": { "labels": { "b/a": "" } } } }), "key \"b/a\" is not allowed")]
#[case(json!({ "pool": { "machine": { "labels": { "a/fixed": "" } } } }), "a/fixed is set by the class")]
#[case(json!({ "pool": { "placement": { "tolerations": [{ "operator": "Exists" }] } } }), "use one of gpu")]
fn violation_names_field_and_bounds(#[case] patch: Value, #[case] expected: &str) {
    let mut guest = guest("g", &patch);
    assert_contains(&Site::new(&json!({})).admit(&mut guest), expected);
    assert!(Desired::parse(&guest, &Settings::default()).is_err());
}

/// Returns a value other than the default, with every field set.
fn sample(schema: &Value, path: &str, leaves: &mut Vec<String>) -> Value {
    if let Some(fields) = schema["properties"].as_object() {
        return fields
            .iter()
            .map(|(name, field)| (name, sample(field, &format!("{path}.{name}"), leaves)))
            .collect();
    }
    leaves.push(path.to_owned());
    if let Some(values) = schema["enum"].as_array() {
        let other = values
            .iter()
            .rfind(|value| !value.is_null() && **value != schema["default"]);
        return other.unwrap_or(&values[0]).clone();
    }
    match schema["type"].as_str() {
        _ if path == "spec.workers" => json!([sample(&schema["items"], "spec.workers[x]", leaves)]),
        Some("array") => json!([sample(&schema["items"], "", &mut Vec::new())]),
        Some("object") => json!({ "x": "x" }),
        Some("boolean") => json!(schema["default"] != true && !path.ends_with("dedicatedCPU")),
        Some("string") if schema["format"] == "date-time" => json!("2030-01-01T00:00:00Z"),
        Some("string") if schema["format"] == "ipv4" => json!("192.0.2.1"),
        Some("string") => json!("x"),
        _ => json!(7),
    }
}

#[test]
fn every_field_is_forbidden_by_default() {
    let mut leaves = Vec::new();
    let spec = sample(&guestcluster_api::class::spec_schema(), "spec", &mut leaves);
    let class = class(&json!({ "allowedOverrides": [], "workerTemplate": null }));
    let errors = merge(&from_value(spec).unwrap(), &class.spec)
        .unwrap_err()
        .to_string();
    let is_own = |path: &str| {
        guestcluster_api::class::UNMERGED_FIELDS.contains(&path.split('.').nth(1).unwrap())
    };
    leaves.retain(|path| !is_own(path) && !errors.contains(&format!("{path} may not be set")));
    leaves.sort();
    assert_eq!(leaves.remove(0), "spec.credentials.kubeconfigGeneration");
    assert_eq!(
        leaves,
        ["labels", "name", "replicas", "size", "taints"]
            .map(|name| format!("spec.workers[x].{name}"))
    );
}

#[rstest]
#[case(json!({ "path": "workers.machine.cpu" }), "is not a field")]
#[case(json!({ "path": "image.registry" }), "cannot be allowed")]
#[case(json!({ "path": "workers[].machine", "max": 4 }), "has fields of its own")]
#[case(json!({ "path": "workers[].placement.tolerations", "keys": ["a"] }), "is not a map")]
fn ineffective_bound_invalidates_class(#[case] bound: Value, #[case] expected: &str) {
    let site = Site::new(&json!({ "allowedOverrides": [bound] }));
    assert_contains(&site.admit(&mut guest("g", &json!({}))), expected);
    assert_eq!(
        class_status(&site.class.unwrap(), &[], start()).conditions[0].status,
        "False"
    );
}

#[test]
fn schema_default_must_be_within_bounds() {
    let site = Site::new(
        &json!({ "allowedOverrides": [{ "path": "controlPlane.machine.memory", "max": "4Gi" }] }),
    );
    assert_contains(&site.admit(&mut guest("g", &json!({}))), "at most 4Gi");
}

#[test]
fn only_addons_of_the_class_come_from_its_namespace() {
    let addons = |name| json!({ "addons": { "manifests": [{ "name": name, "configMap": "c" }] } });
    let patch = json!({ "addonNamespace": "shared", "template": addons("a"), "allowedOverrides": [{ "path": "addons" }] });
    let effective = preview(&guest("g", &addons("b")), Some(&class(&patch)), None).unwrap();
    let namespaces: Vec<_> = effective
        .running
        .addons
        .manifests
        .iter()
        .map(|addon| addon.namespace.as_deref())
        .collect();
    assert_eq!(namespaces, [Some("shared"), None]);
}

#[test]
fn quota_limits_only_growth() {
    let scale = |replicas: i32| json!({ "pool": { "replicas": replicas } });
    let mut site = Site::new(
        &json!({ "quota": { "guests": 2, "cpu": 1 }, "tenantQuotas": [{ "tenant": "tenant-a", "cpu": 12 }] }),
    );
    site.others = vec![site.create("a").into(), site.create("b").into()];
    assert_contains(&site.admit(&mut guest("c", &json!({}))), "quota.guests");
    let mut own = site.create("b");
    assert_eq!(site.edit(&mut own, &scale(3)), "");
    assert_contains(
        &site.edit(&mut own, &scale(4)),
        "requested 10, used by other guests 4, limit 12",
    );
    site.class = Some(class(&json!({ "quota": { "memory": "1Gi" } })));
    assert_eq!(site.edit(&mut own, &scale(2)), "");
    site.class = None;
    assert_contains(&site.edit(&mut own, &scale(3)), "quota.memory");
}

#[test]
fn guest_keeps_its_revision() {
    let mut guest = Site::new(&json!({})).create("g");
    let mut site = Site::new(&json!({}));
    site.namespace.annotations = None;
    for class in [None, Some(class(&json!({ "revision": "2", "sizes": [] })))] {
        site.class = class;
        assert_eq!(
            site.edit(&mut guest, &json!({ "pool": { "replicas": 2 } })),
            ""
        );
        assert_eq!(
            (
                running(&guest).workers[0].replicas,
                running(&guest).workers[0].machine.cpu
            ),
            (2, 2)
        );
    }
    site.update = true;
    assert_eq!(site.admit(&mut guest), "");
    assert_eq!(running(&guest).workers[0].machine.cpu, 4);
    site.class = Some(class(
        &json!({ "template": { "network": { "dnsDomain": "a" } } }),
    ));
    assert_contains(
        &site.admit(&mut guest),
        "spec.network.dnsDomain is immutable",
    );
}

#[rstest]
#[case(json!({ "pool": { "replicas": 3, "size": "huge" } }), "ClassViolation")]
#[case(json!({ "version": "v1.35.1" }), "VersionSkew")]
#[case(json!({ "classRef": null }), "ClassNotAllowed")]
fn rejected_edit_does_not_stop_remediation(#[case] patch: Value, #[case] reason: &str) {
    let site = Site::new(&json!({}));
    let mut world = settled(site.create("g"));
    world.edit(|guest| drop(site.edit(guest, &patch)));
    world.delete_vm("g-w-1");
    super::until(&mut world, |world| {
        world.is_ready() && world.running() == ["g-cp-1", "g-w-2"]
    });
    let conditions = world
        .status()
        .conditions
        .into_iter()
        .filter(|c| c.reason == reason);
    let conditions: Vec<_> = conditions
        .map(|c| format!("{}={}", c.type_, c.status))
        .collect();
    assert_eq!(conditions, ["Stalled=True", "Accepted=False"]);
}

#[test]
fn running_guest_takes_an_equal_class_without_a_rollout() {
    let site = Site::new(&json!({}));
    let mut world = settled(site.create_equal("g"));
    world.edit(|guest| {
        assert_eq!(site.admit(guest), "");
        assert_eq!(site.admit(guest), "");
        assert_contains(
            &site.edit(guest, &json!({ "classRef": null })),
            "is required",
        );
        assert_eq!(site.edit(guest, &json!({})), "");
    });
    assert!(world.run_until_settled(MAX_TICKS));
    assert_eq!(world.running(), ["g-cp-1", "g-w-1"]);
}

#[test]
fn paused_guest_does_not_keep_a_pending_rejection() {
    let mut paused = guest("g", &json!({ "paused": true }));
    let pending = reject(
        &paused.clone().into(),
        Reason::Pending,
        "classes are not listed yet",
    );
    paused.status = Some(guest_status(&paused.clone().into(), Some(pending), start()));
    assert_eq!(Site::new(&json!({})).admit(&mut paused), "");
}

#[test]
fn bound_on_replicas_limits_autoscaling() {
    let bounds =
        json!([{ "path": "workers[].autoscaling" }, { "path": "workers[].replicas", "max": 3 }]);
    let class = class(&json!({ "allowedOverrides": bounds }));
    let with = |max| {
        preview(
            &guest(
                "a",
                &json!({ "pool": { "autoscaling": { "maxReplicas": max } } }),
            ),
            Some(&class),
            None,
        )
    };
    assert!(with(3).is_ok());
    assert_contains(&with(4).unwrap_err(), "use at most 3");
}

#[rstest]
#[case::no_offer(json!({ "workerTemplate": null, "sizes": null }), false)]
#[case::sizes(json!({ "workerTemplate": null }), true)]
#[case::template(json!({ "sizes": null }), true)]
fn converged_class_has_pools_only_if_it_offers_them(
    #[case] mut patch: Value,
    #[case] is_offered: bool,
) {
    patch["template"] = json!({ "topology": "Converged" });
    let (class, mut spec) = (class(&patch).spec, guest("shop", &json!({})).spec);
    match merge(&spec, &class) {
        Ok(merged) => assert!(is_offered && merged.spec.workers.len() == 1),
        Err(errors) => assert!(!is_offered && errors.to_string().contains("no workerTemplate")),
    }
    spec.workers.clear();
    merge(&spec, &class).unwrap();
}

#[rstest]
#[case::built_in(json!({ "enabled": true }), ("0 3 * * *", 7))]
#[case::own_values(json!({ "schedule": "@hourly", "keep": 30 }), ("@hourly", 30))]
#[case::destination(json!({ "destination": { "pvc": { "claimName": "b" } }, "keySecret": "k" }), ("0 */6 * * *", 12))]
fn one_field_of_backup_leaves_the_others(#[case] backup: Value, #[case] expected: (&str, u32)) {
    let allowed = json!([{ "path": "backup.suspend" }, { "path": "workers[].replicas" }]);
    let class = class(&json!({ "template": { "backup": backup }, "allowedOverrides": allowed }));
    let tenant = guest("a", &json!({ "backup": { "suspend": true } }));
    let merged = merge(&tenant.spec, &class.spec)
        .unwrap()
        .spec
        .backup
        .unwrap();
    assert!(merged.suspend);
    assert_eq!((merged.schedule.as_str(), merged.keep), expected);
}
