use super::*;

fn pod(value: &Value) -> ObjectMeta {
    serde_json::from_value(value.clone()).unwrap()
}

#[test]
fn skips_daemon_set_and_mirror_pods() {
    let owned = |kind: &str| {
        let owner = json!({
            "apiVersion": "apps/v1", "kind": kind, "name": "o", "uid": "u", "controller": true,
        });
        pod(&json!({ "name": "p", "ownerReferences": [owner] }))
    };
    let now = Timestamp::UNIX_EPOCH;
    assert!(is_evictable(&owned("ReplicaSet"), now));
    assert!(!is_evictable(&owned("DaemonSet"), now));
    let mirror = json!({ "name": "p", "annotations": { MIRROR_POD_ANNOTATION: "hash" } });
    assert!(!is_evictable(&pod(&mirror), now));
}

#[test]
fn skips_pods_created_after_cordon() {
    let tolerant = pod(&json!({ "name": "p", "creationTimestamp": "2026-12-01T00:01:00Z" }));
    let at = |time: &str| time.parse::<Timestamp>().unwrap();
    assert!(is_evictable(&tolerant, at("2026-12-01T00:01:00Z")));
    assert!(!is_evictable(&tolerant, at("2026-12-01T00:00:59Z")));
}

#[test]
fn distinguishes_denials_from_server_errors() {
    // Two PDBs, a webhook denial, an exhausted PDB; then server errors.
    assert!(is_denial(500) && is_denial(403) && is_denial(429));
    assert!(!is_denial(503) && !is_denial(504) && !is_denial(401));
}

#[test]
fn eviction_has_uid_precondition() {
    let pod = GuestPod {
        namespace: "default".to_owned(),
        name: "web-0".to_owned(),
        uid: "u".to_owned(),
        ..GuestPod::default()
    };
    let body = eviction(&pod);
    let parsed: k8s_openapi::api::policy::v1::Eviction = serde_json::from_value(body).unwrap();
    let preconditions = parsed.delete_options.unwrap().preconditions.unwrap();
    assert_eq!(preconditions.uid.as_deref(), Some("u"));
}

#[test]
fn denial_names_the_pdb() {
    let status: kube::core::Status = serde_json::from_value(json!({
        "status": "Failure", "code": 429, "reason": "TooManyRequests",
        "message": "Cannot evict pod as it would violate the pod's disruption budget.",
        "details": { "causes": [{
            "reason": "DisruptionBudget",
            "message": "The disruption budget web needs 2 healthy pods and has 2 currently",
        }]},
    }))
    .unwrap();
    assert_eq!(
        denial_message(&status),
        "The disruption budget web needs 2 healthy pods and has 2 currently"
    );
}

#[test]
fn drain_patch_is_idempotent_and_reversible() {
    let node = |annotations: Value| -> SlimNode {
        let metadata = json!({ "name": "n", "uid": "u", "annotations": annotations });
        serde_json::from_value(json!({ "metadata": metadata })).unwrap()
    };
    let since = "2026-12-01T00:00:00Z".parse().ok();
    let fresh = drain_patch(&node(json!({})), "u", since);
    assert_eq!(fresh[1]["value"], "2026-12-01T00:00:00Z");
    assert_eq!(fresh[2]["value"], true);
    let marked = node(json!({ labels::NODE_DRAIN: "2026-11-01T00:00:00Z" }));
    let again = drain_patch(&marked, "u", since);
    assert_eq!(again.as_array().map(Vec::len), Some(2), "{again}");
    let end = drain_patch(&marked, "u", None);
    assert_eq!(
        (&end[1]["op"], &end[2]["value"]),
        (&json!("remove"), &json!(false))
    );
}

#[tokio::test(start_paused = true)]
async fn hanging_dry_runs_leave_time_for_the_evictions() {
    use guestcluster_runtime::apply::Writer;
    use kube::client::Body;
    use std::time::Duration;

    let service = tower::service_fn(|_: Request<Body>| {
        std::future::pending::<http::Result<http::Response<Body>>>()
    });
    let api = GuestApi {
        connection: crate::guest::api::Connection::Client(Client::new(service, "default")),
        calls: &Writer::new("test", Duration::from_secs(60)),
    };
    let pods = [GuestPod {
        goes_last: true,
        ..GuestPod::default()
    }];
    let half_an_action = tokio::time::timeout(Duration::from_secs(30), api.next_evictions(&pods));
    assert_eq!(half_an_action.await.unwrap().unwrap(), pods);
}
