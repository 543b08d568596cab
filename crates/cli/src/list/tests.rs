use http::StatusCode;
use serde_json::{Value, json};

use super::*;
use crate::connection::fake;

const NOW: &str = "2027-01-05T12:00:00Z";

/// Each condition is `TYPE STATUS REASON`.
fn guest(name: &str, spec: &Value, conditions: &[&str]) -> Value {
    let condition = |text: &&str| {
        let words: Vec<_> = text.split(' ').collect();
        json!({ "type": words[0], "status": words[1], "reason": words[2], "message": "", "lastTransitionTime": NOW })
    };
    let mut guest = json!({
        "metadata": { "namespace": "team", "name": name },
        "spec": { "version": "v1.36.3", "workers": [{ "name": "w", "replicas": 2 }] },
        "status": {
            "version": "v1.36.3", "initialised": true, "lastBackup": "2027-01-05T03:00:00Z",
            "controlPlane": { "certificatesExpire": "2027-11-01T12:00:00Z" },
            "conditions": conditions.iter().map(condition).collect::<Vec<_>>(),
        },
    });
    json_patch::merge(&mut guest["spec"], spec);
    guest
}

async fn list(items: Vec<Value>) -> (Fleet, Vec<String>) {
    let (client, requests) =
        fake::client(move |_| (StatusCode::OK, json!({ "metadata": {}, "items": items })));
    let fleet = read(client, None).await.unwrap();
    (fleet, requests.lock().unwrap().clone())
}

#[tokio::test]
async fn shows_what_ready_hides() {
    let (ready, none) = ("Ready True Available", &json!({}));
    let items = vec![
        guest("fine", none, &[ready, "LiveMigratable False NotMigratable"]),
        guest(
            "neglected",
            none,
            &[
                ready,
                "BackupHealthy False BackupFailed",
                "UpToDate False AwaitingWindow",
            ],
        ),
        guest(
            "down",
            none,
            &["WorkersAvailable False Degraded", "Ready False QuorumLost"],
        ),
        guest(
            "asleep",
            &json!({ "hibernated": true }),
            &["Ready False Hibernated", "Hibernated True Hibernated"],
        ),
        guest("awake", none, &[ready, "Hibernated False Running"]),
        json!({ "metadata": { "namespace": "lab", "name": "new", "generation": 1 }, "spec": { "version": "v1.36.3", "profile": "Lab" } }),
    ];
    insta::assert_snapshot!(text(&list(items).await.0, NOW.parse().unwrap()));
}

#[tokio::test]
async fn a_thousand_guests_take_one_request_without_pages() {
    let (fleet, requests) = list(vec![guest("a", &json!({ "tenant": "shop" }), &[]); 1000]).await;
    assert_eq!(
        requests,
        ["GET /apis/guestcluster.dev/v1alpha1/guestclusters?"]
    );
    let total = &json!(fleet)["tenants"][0];
    assert_eq!(
        json!([total["tenant"], total["guests"], total["size"]["cpus"]]),
        json!(["shop", 1000, 20_000])
    );
}
