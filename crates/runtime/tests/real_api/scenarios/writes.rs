//! Apply, create, delete, finalizers, status.

use guestcluster_runtime::apply::{Created, Deleted, StatusWrite, Target, Writer};
use guestcluster_runtime::error::{Class, Classify, Error};
use k8s_openapi::api::core::v1::ConfigMap;
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube::api::PropagationPolicy;
use kube::runtime::conditions;
use kube::runtime::wait::await_condition;
use kube::{Api, CustomResource, CustomResourceExt, ResourceExt};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::{Env, uid, version, writer};

pub async fn apply_forces_only_own_fields(env: &Env) {
    let other = Writer::new("other", writer().timeout());
    let mut theirs = env.map("a", "theirs");
    theirs["data"]["more"] = json!("theirs alone");
    other.apply(&env.maps(), &theirs).await.unwrap();

    let live = writer()
        .apply(&env.maps(), &env.map("a", "ours"))
        .await
        .unwrap();
    let data = live.data.unwrap();
    assert_eq!(
        (data["key"].as_str(), data["more"].as_str()),
        ("ours", "theirs alone")
    );
}

pub async fn apply_with_uid_never_creates(env: &Env) {
    let mut manifest = env.map("a", "x");
    manifest["metadata"]["uid"] = json!("6b6b6a39-0000-4000-8000-000000000000");
    let error = writer().apply(&env.maps(), &manifest).await.unwrap_err();
    assert_eq!(error.class(), Class::Conflict, "{error}");
    assert!(writer().read(&env.maps(), "a").await.unwrap().is_none());
}

pub async fn create_checks_existing_owner(env: &Env) {
    let owner = env.create("owner").await;
    let owned_by = |uid: &str| {
        let mut manifest = env.map("child", "x");
        manifest["metadata"]["ownerReferences"] = json!([{
            "apiVersion": "v1", "kind": "ConfigMap", "name": "owner", "uid": uid,
            "controller": true,
        }]);
        manifest
    };
    let manifest = owned_by(&uid(&owner));
    let maps = env.maps();
    let Created::New(first) = writer()
        .create::<ConfigMap, _>(&maps, &manifest)
        .await
        .unwrap()
    else {
        panic!("expected a new object");
    };
    let Created::Existing(second) = writer().create(&maps, &manifest).await.unwrap() else {
        panic!("expected the existing object");
    };
    assert_eq!(
        (uid(&first), version(&first)),
        (uid(&second), version(&second))
    );

    let error = writer()
        .create(&maps, &owned_by("another"))
        .await
        .unwrap_err();
    assert!(
        matches!(&error, Error::Taken { owner, .. } if owner == "ConfigMap owner"),
        "{error}"
    );
    let error = writer()
        .create(&maps, &env.map("child", "x"))
        .await
        .unwrap_err();
    assert!(matches!(error, Error::Taken { .. }), "{error}");
}

pub async fn delete_checks_preconditions(env: &Env) {
    let maps = env.maps();
    let observed = env.create("a").await;
    let newer = writer().apply(&maps, &env.map("a", "newer")).await.unwrap();
    let (observed_uid, other) = (uid(&observed), "6b6b6a39-0000-4000-8000-000000000000");
    let target = |uid, resource_version| Target {
        name: "a",
        uid,
        resource_version,
        propagation: PropagationPolicy::Background,
    };
    for target in [
        target(other, None),
        target(&observed_uid, Some(version(&observed))),
    ] {
        let error = writer().delete(&maps, target).await.unwrap_err();
        assert_eq!(error.class(), Class::Conflict, "{error}");
    }
    let kept = writer()
        .add_finalizer(&maps, &newer, "example.dev/keep")
        .await
        .unwrap()
        .unwrap();
    let terminating = writer()
        .delete(&maps, target(&observed_uid, Some(version(&kept))))
        .await
        .unwrap();
    let Deleted::Terminating(terminating) = terminating else {
        panic!("expected the finalizer to delay deletion")
    };
    writer()
        .remove_finalizer(&maps, &*terminating, "example.dev/keep")
        .await
        .unwrap();
    assert!(writer().read(&maps, "a").await.unwrap().is_none());
    assert_eq!(
        writer()
            .delete(&maps, target(&observed_uid, None))
            .await
            .unwrap(),
        Deleted::Gone
    );

    let plain = env.create("a").await;
    let uid = uid(&plain);
    assert_eq!(
        writer().delete(&maps, target(&uid, None)).await.unwrap(),
        Deleted::Gone
    );
}

pub async fn failed_patch_test_is_conflict(env: &Env) {
    let maps = env.maps();
    env.create("a").await;
    let steps = |observed: &str| {
        json!([
            { "op": "test", "path": "/data/key", "value": observed },
            { "op": "add", "path": "/data/key", "value": "new" },
        ])
    };
    let failed = writer()
        .patch(&maps, "a", steps("other"))
        .await
        .unwrap_err();
    assert_eq!(failed.class(), Class::Conflict, "{failed}");
    let value = maps.get("a").await.unwrap().data.unwrap()["key"].clone();
    let patched = writer().patch(&maps, "a", steps(&value)).await.unwrap();
    assert_eq!(patched.data.unwrap()["key"], "new");
    // A validation error is not a conflict.
    let wrong = json!([{ "op": "add", "path": "/metadata/labels", "value": { "no label": "" } }]);
    let rejected = writer().patch(&maps, "a", wrong).await.unwrap_err();
    assert_eq!(rejected.class(), Class::Rejected, "{rejected}");
}

pub async fn stale_finalizer_patch_fails(env: &Env) {
    let (maps, ours) = (env.maps(), "example.dev/ours");
    let bare = env.create("a").await;
    let with_ours = writer()
        .add_finalizer(&maps, &bare, ours)
        .await
        .unwrap()
        .unwrap();
    assert_eq!(with_ours.finalizers(), [ours]);
    assert!(
        writer()
            .add_finalizer(&maps, &with_ours, ours)
            .await
            .unwrap()
            .is_none()
    );

    // Patch from a stale finalizer list, then from a stale UID.
    let late = writer()
        .add_finalizer(&maps, &bare, "example.dev/late")
        .await
        .unwrap_err();
    assert!(matches!(late, Error::Changed { .. }), "{late}");
    let mut recreated = with_ours.clone();
    recreated.metadata.uid = Some("6b6b6a39-0000-4000-8000-000000000000".to_owned());
    let wrong = writer()
        .remove_finalizer(&maps, &recreated, ours)
        .await
        .unwrap_err();
    assert!(matches!(wrong, Error::Changed { .. }), "{wrong}");

    let both = writer()
        .add_finalizer(&maps, &with_ours, "example.dev/more")
        .await
        .unwrap()
        .unwrap();
    let left = writer()
        .remove_finalizer(&maps, &both, ours)
        .await
        .unwrap()
        .unwrap();
    assert_eq!(left.finalizers(), ["example.dev/more"]);
    let gone = writer()
        .remove_finalizer(&maps, &both, ours)
        .await
        .unwrap_err();
    assert!(
        matches!(gone, Error::Changed { .. }),
        "another finalizer is at that index: {gone}"
    );

    // An invalid finalizer is not a conflict.
    let rejected = writer()
        .add_finalizer(&maps, &left, "no finalizer")
        .await
        .unwrap_err();
    assert_eq!(rejected.class(), Class::Rejected, "{rejected}");
    writer()
        .remove_finalizer(&maps, &left, "example.dev/more")
        .await
        .unwrap();
}

#[derive(CustomResource, Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[kube(
    group = "shell.example.dev",
    version = "v1",
    kind = "Widget",
    namespaced
)]
#[kube(status = "WidgetStatus")]
pub struct WidgetSpec {
    size: u32,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct WidgetStatus {
    message: String,
    last_transition_time: String,
}

pub async fn unchanged_status_is_not_written(env: &Env) {
    let crds: Api<CustomResourceDefinition> = Api::all(env.admin.clone());
    let crd = writer().apply(&crds, &Widget::crd()).await.unwrap();
    await_condition(crds, &crd.name_any(), conditions::is_crd_established())
        .await
        .unwrap();

    let widgets: Api<Widget> = Api::namespaced(env.admin.clone(), &env.namespace);
    let mut manifest = Widget::new("a", WidgetSpec { size: 1 });
    manifest.metadata.namespace = Some(env.namespace.clone());
    let observed = writer().apply(&widgets, &manifest).await.unwrap();
    let status = |message: &str, time: &str| WidgetStatus {
        message: message.to_owned(),
        last_transition_time: time.to_owned(),
    };

    let first = writer()
        .apply_status(&widgets, &observed, &status("new", "1"))
        .await
        .unwrap();
    let StatusWrite::Written(first) = first else {
        panic!("expected a status write")
    };
    assert_eq!(first.status, Some(status("new", "1")));
    let again = writer()
        .apply_status(&widgets, &*first, &status("new", "2"))
        .await
        .unwrap();
    assert!(matches!(again, StatusWrite::Unchanged));
    let live = writer().read(&widgets, "a").await.unwrap().unwrap();
    assert_eq!(live.resource_version(), first.resource_version());

    let other = writer()
        .apply_status(&widgets, &*first, &status("other", "3"))
        .await
        .unwrap();
    assert!(matches!(other, StatusWrite::Written(_)));
}

pub async fn unknown_field_fails_apply_but_not_create(env: &Env) {
    let widgets: Api<Widget> = Api::namespaced(env.admin.clone(), &env.namespace);
    let mut manifest = serde_json::to_value(Widget::new("a", WidgetSpec { size: 1 })).unwrap();
    manifest["spec"]["unknown"] = json!(true);
    let error = writer().apply(&widgets, &manifest).await.unwrap_err();
    assert_eq!(error.class(), Class::Rejected, "{error}");
    let created = writer()
        .create::<Widget, _>(&widgets, &manifest)
        .await
        .unwrap();
    assert_eq!(created.into_object().spec.size, 1);
}

pub async fn classifies_server_errors(env: &Env) {
    let denied: Api<ConfigMap> = Api::namespaced(env.unprivileged.clone(), &env.namespace);
    let error = writer()
        .apply(&denied, &env.map("a", "x"))
        .await
        .unwrap_err();
    assert_eq!(error.class(), Class::Denied, "{error}");

    let mut manifest = env.map("a", "x");
    manifest["unknown"] = json!(true);
    let error = writer().apply(&env.maps(), &manifest).await.unwrap_err();
    assert_eq!(error.class(), Class::Rejected, "{error}");

    let mut manifest = env.map("a", "x");
    manifest["metadata"]["name"] = json!("NotLowerCase");
    let error = writer().apply(&env.maps(), &manifest).await.unwrap_err();
    assert_eq!(error.class(), Class::Rejected, "{error}");

    let nowhere: Api<ConfigMap> = Api::namespaced(env.admin.clone(), "no-such-namespace");
    manifest["metadata"] = json!({"name": "a", "namespace": "no-such-namespace"});
    let error = writer().apply(&nowhere, &manifest).await.unwrap_err();
    assert_eq!(error.class(), Class::Transient, "{error}");
}
