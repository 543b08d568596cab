//! The GuestCluster CRD's defaults and validation rules, on a real API server.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::path::Path;
use std::time::Duration;

use guestcluster_api::spec::GuestCluster;
use guestcluster_envtest::{Server, tools};
use guestcluster_runtime::apply::Writer;
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube::api::{Patch, PatchParams, PostParams};
use kube::{Api, CustomResourceExt};
use serde_json::{Value, json};

async fn install(server: &Server) -> Api<GuestCluster> {
    Api::all(server.admin())
        .create(&PostParams::default(), &GuestCluster::crd())
        .await
        .unwrap();
    let api = Api::namespaced(server.admin(), "default");
    for _ in 0..600 {
        if apply(&api, "plain", json!({})).await.is_ok() {
            break;
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    api
}

async fn apply(
    api: &Api<GuestCluster>,
    name: &str,
    mut spec: Value,
) -> Result<GuestCluster, String> {
    let fields = spec.as_object_mut().unwrap();
    fields.entry("version").or_insert(json!("v1.31.0"));
    fields
        .entry("image")
        .or_insert(json!({ "pvc": { "name": "image" } }));
    let object = json!({
        "apiVersion": "guestcluster.dev/v1alpha1", "kind": "GuestCluster",
        "metadata": { "name": name }, "spec": spec,
    });
    let params = PatchParams::apply("test").validation_strict();
    api.patch(name, &params, &Patch::Apply(object))
        .await
        .map_err(|error| error.to_string())
}

fn machine(machine: &Value) -> Value {
    json!({ "controlPlane": { "machine": machine } })
}

fn pool(key: &str, value: &Value) -> Value {
    json!({ "workers": [{ "name": "a", "replicas": 8, key: value }] })
}

fn invalid_machines() -> Vec<(Value, &'static str)> {
    vec![
        (machine(&json!({ "cpu": 1 })), "at least 2 CPUs and 2Gi"),
        (
            machine(&json!({ "memory": "1849Mi" })),
            "at least 2 CPUs and 2Gi",
        ),
        (machine(&json!({ "cpu": "500m" })), "whole number"),
        (
            machine(&json!({ "dedicatedCPU": false, "cpuOvercommit": 2 })),
            "always Guaranteed",
        ),
        (
            machine(&json!({ "dedicatedCPU": false, "isolateEmulatorThread": true })),
            "need dedicated CPUs",
        ),
        (
            machine(&json!({ "dataDisks": [{ "name": "etcd" }] })),
            "reserved",
        ),
        (
            machine(&json!({ "dataDisks": [{ "name": "a", "size": "big" }] })),
            "at least 1Gi",
        ),
        (
            pool("machine", &json!({ "cpuOvercommit": 2 })),
            "set dedicatedCPU: false",
        ),
    ]
}

fn invalid_settings() -> Vec<(Value, &'static str)> {
    vec![
        (json!({ "version": "v1.30.9" }), "from v1.31 on"),
        (
            json!({ "profile": "Lab", "controlPlane": { "replicas": 3 } }),
            "replicas: 1",
        ),
        (json!({ "rolloutAfter": "tomorrow" }), "rolloutAfter"),
        (
            json!({ "image": { "pvc": { "name": "a" }, "pullSecret": "b" } }),
            "registry or http",
        ),
        (
            pool("rollout", &json!({ "maxSurge": "0%" })),
            "set maxSurge: 1",
        ),
        (pool("rollout", &json!({ "maxSurge": "half" })), "maxSurge"),
        (
            pool("node", &json!({ "files": [{ "path": "/a" }] })),
            "exactly one of content",
        ),
        (
            json!({ "node": { "sshAuthorizedKeys": ["~/.ssh/id.pub"] } }),
            "sshAuthorizedKeys",
        ),
        (
            json!({ "controlPlane": { "audit": { "policy": { "rules": [{ "level": "All" }] } } } }),
            "Metadata",
        ),
        (
            json!({ "controlPlane": { "auditWebhook": { "url": "https://a.example" } } }),
            "needs an audit policy",
        ),
    ]
}

#[tokio::test]
#[ignore = "needs tools"]
async fn usual_spellings_are_accepted_and_mistakes_are_explained() {
    let server = Server::start(&tools(), Path::new(env!("CARGO_TARGET_TMPDIR"))).await;
    let api = install(&server).await;
    let stored = async |name, spec| apply(&api, name, spec).await.unwrap().spec;

    assert_eq!(stored("plain", json!({})).await.control_plane.replicas, 3);
    assert_eq!(
        stored("lab", json!({ "profile": "Lab" }))
            .await
            .control_plane
            .replicas,
        1
    );
    let small = stored("small", machine(&json!({ "cpu": "2", "memory": "2G" }))).await;
    assert_eq!(small.control_plane.machine.cpu, 2);
    let percent = stored("percent", pool("rollout", &json!({ "maxSurge": "25%" }))).await;
    assert_eq!(percent.workers[0].rollout.resolve(8), Some((2, 0)));
    let audit = json!({ "policy": { "rules": [{ "level": "None", "verbs": ["get"] }] } });
    let audited = stored("audit", json!({ "controlPlane": { "audit": audit } })).await;
    assert_eq!(json!(audited.control_plane.audit), audit);

    for (spec, message) in invalid_machines().into_iter().chain(invalid_settings()) {
        let error = apply(&api, "invalid", spec.clone()).await.unwrap_err();
        assert!(error.contains(message), "{spec}: {error}");
    }

    let encrypted = json!({ "controlPlane": { "encryptionAtRest": true } });
    stored("encrypted", encrypted.clone()).await;
    for (name, spec) in [("plain", encrypted), ("encrypted", json!({}))] {
        assert!(
            apply(&api, name, spec)
                .await
                .unwrap_err()
                .contains("cannot be turned off: set controlPlane.encryptionAtRest: true. It can be turned on once the guest runs")
        );
    }
}

#[tokio::test]
#[ignore = "needs tools"]
async fn endpoint_and_cidrs_can_be_corrected_until_the_first_machine() {
    let server = Server::start(&tools(), Path::new(env!("CARGO_TARGET_TMPDIR"))).await;
    let api = install(&server).await;
    let endpoint = |fields| json!({ "controlPlane": { "endpoint": fields } });
    let edits = [
        endpoint(json!({ "port": 443 })),
        endpoint(json!({ "gateway": "other" })),
        endpoint(json!({ "type": "ClusterIP", "gateway": null })),
        json!({ "network": { "podCIDR": "10.8.0.0/16" } }),
        json!({ "network": { "overlayPort": 8573 } }),
    ];
    let machines = json!([{ "name": "m", "phase": "Wanted" }]);
    for (name, status, is_accepted) in [
        ("unseen", Value::Null, true),
        ("empty", json!({}), true),
        ("blocked", json!({ "workers": [{ "name": "w" }] }), true),
        (
            "starting",
            json!({ "controlPlane": { "machines": machines } }),
            false,
        ),
        (
            "worker",
            json!({ "workers": [{ "name": "w", "machines": machines }] }),
            false,
        ),
        ("running", json!({ "initialised": true }), false),
        ("taken-back", json!({ "originalUID": "a" }), false),
    ] {
        let spec = endpoint(json!({ "type": "External", "gateway": "shared" }));
        apply(&api, name, spec).await.unwrap();
        let (params, status) = (
            PatchParams::default(),
            Patch::Merge(json!({ "status": status })),
        );
        let stored = api.patch_status(name, &params, &status).await.unwrap();
        assert_eq!(
            stored.status.unwrap_or_default().awaits_first_machine(),
            is_accepted
        );
        for edit in &edits {
            let patch = Patch::Merge(json!({ "spec": edit }));
            let result = api.patch(name, &params.clone().dry_run(), &patch).await;
            let error = result.err().map(|error| error.to_string());
            assert_eq!(error.is_none(), is_accepted, "{name} {edit}: {error:?}");
            assert!(
                error.is_none_or(
                    |error| error.contains("immutable") && !error.contains("evaluating")
                )
            );
        }
    }
}

/// An older CDI would otherwise drop an image's checksum in the same way.
#[tokio::test]
#[ignore = "needs tools"]
async fn a_strict_create_fails_on_a_field_that_the_crd_lacks() {
    let server = Server::start(&tools(), Path::new(env!("CARGO_TARGET_TMPDIR"))).await;
    let api = install(&server).await;
    let mut object = json!(GuestCluster::new(
        "new",
        api.get("plain").await.unwrap().spec
    ));
    object["spec"]["checksum"] = json!("a");
    let writer = Writer::new("test", Duration::from_secs(60));
    let error = writer.strict().create(&api, &object).await.unwrap_err();
    assert!(error.to_string().contains("unknown field"), "{error}");
    writer.create(&api, &object).await.unwrap();
}

#[tokio::test]
#[ignore = "needs tools"]
async fn a_control_plane_stored_below_the_minimum_size_stays_editable() {
    let server = Server::start(&tools(), Path::new(env!("CARGO_TARGET_TMPDIR"))).await;
    let api = install(&server).await;
    let crds = Api::<CustomResourceDefinition>::all(server.admin());
    let current = json!(GuestCluster::crd()).to_string();
    let lenient = current.replace("int(self.cpu) >= 2", "true");
    let small = machine(&json!({ "cpu": 1 }));
    for (crd, name, accepts) in [(lenient, "stored", true), (current, "new", false)] {
        let patch = Patch::Merge(serde_json::from_str::<Value>(&crd).unwrap());
        crds.patch(GuestCluster::crd_name(), &PatchParams::default(), &patch)
            .await
            .unwrap();
        let mut attempt = 0;
        while apply(&api, &format!("{name}-{attempt}"), small.clone())
            .await
            .is_ok()
            != accepts
        {
            attempt += 1;
            assert!(attempt < 600, "the CRD did not take effect");
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        let mut edited = small.clone();
        edited["paused"] = json!(!accepts);
        apply(&api, "stored", edited).await.unwrap();
    }
}

/// The planner tells a rollback from an edit by this.
#[tokio::test]
#[ignore = "needs tools"]
async fn an_older_crd_prunes_a_field_and_keeps_the_generation() {
    let server = Server::start(&tools(), Path::new(env!("CARGO_TARGET_TMPDIR"))).await;
    let api = install(&server).await;
    let before = apply(&api, "g", json!({ "kubeadmTimeoutSeconds": 90 }))
        .await
        .unwrap();
    let mut older = json!(GuestCluster::crd());
    let spec = &mut older["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"];
    spec["properties"]
        .as_object_mut()
        .unwrap()
        .remove("kubeadmTimeoutSeconds");
    let (crds, params) = (
        Api::<CustomResourceDefinition>::all(server.admin()),
        PatchParams::default(),
    );
    crds.patch(GuestCluster::crd_name(), &params, &Patch::Merge(older))
        .await
        .unwrap();
    for attempt in 0..600 {
        let patch =
            Patch::Merge(json!({ "metadata": { "annotations": { "a": attempt.to_string() } } }));
        let after = api.patch("g", &params, &patch).await.unwrap();
        assert_eq!(after.metadata.generation, before.metadata.generation);
        if after.spec.kubeadm_timeout_seconds.is_none() {
            return;
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    panic!("the field was not pruned");
}
