//! Deleted RBAC objects of kubeadm come back, on a real API server.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::path::Path;
use std::time::Duration;

use guestcluster_envtest::{Server, tools};
use guestcluster_operator::guest::api::{Connection, GuestApi};
use guestcluster_runtime::apply::Writer;
use k8s_openapi::api::authorization::v1::SubjectAccessReview;
use k8s_openapi::api::rbac::v1::RoleBinding;
use kube::Api;
use kube::api::{DeleteParams, Patch, PatchParams, PostParams};
use serde_json::{Value, json};

const BINDING: &str = "kubeadm:bootstrap-signer-clusterinfo";

/// Waits, because the authorizer reads from a cache.
async fn assert_access(server: &Server, spec: &Value, expected: bool) {
    let api = Api::<SubjectAccessReview>::all(server.admin());
    let review = serde_json::from_value(json!({ "spec": spec })).unwrap();
    let mut attempts = 0..600;
    loop {
        let answer = api.create(&PostParams::default(), &review).await.unwrap();
        if answer.status.unwrap().allowed == expected {
            return;
        }
        assert!(attempts.next().is_some(), "not {expected}: {spec}");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

#[tokio::test]
#[ignore = "needs tools"]
async fn recreates_deleted_objects_and_keeps_edited_ones() {
    let server = Server::start(&tools(), Path::new(env!("CARGO_TARGET_TMPDIR"))).await;
    let guest = GuestApi {
        connection: Connection::Client(server.admin()),
        calls: &Writer::new("test", Duration::from_secs(60)),
    };
    let read = |namespace, name| json!({ "verb": "get", "resource": "configmaps", "namespace": namespace, "name": name });
    let csr = |subresource| {
        json!({
            "verb": "create", "group": "certificates.k8s.io",
            "resource": "certificatesigningrequests", "subresource": subresource,
        })
    };
    let anonymous = |name| json!({ "user": "system:anonymous", "resourceAttributes": read("kube-public", name) });
    guest.ensure_join_access().await.unwrap();
    for request in [
        read("kube-system", "kubeadm-config"),
        read("kube-system", "kubelet-config"),
        json!({ "verb": "get", "resource": "nodes" }),
        csr(""),
        csr("nodeclient"),
    ] {
        let groups = ["system:bootstrappers:kubeadm:default-node-token"];
        assert_access(
            &server,
            &json!({ "groups": groups, "resourceAttributes": request }),
            true,
        )
        .await;
    }

    let bindings = Api::<RoleBinding>::namespaced(server.admin(), "kube-public");
    bindings
        .delete(BINDING, &DeleteParams::default())
        .await
        .unwrap();
    assert_access(&server, &anonymous("cluster-info"), false).await;
    guest.ensure_join_access().await.unwrap();
    assert_access(&server, &anonymous("cluster-info"), true).await;
    assert_access(&server, &anonymous("other"), false).await;

    let patch = Patch::Merge(json!({ "subjects": null }));
    let edited = bindings
        .patch(BINDING, &PatchParams::default(), &patch)
        .await
        .unwrap();
    guest.ensure_join_access().await.unwrap();
    assert_eq!(bindings.get(BINDING).await.unwrap(), edited);
}
