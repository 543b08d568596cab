//! The check that precedes hardening, with the API server's own Pod Security.

use std::time::Duration;

use serde_json::{Value, json};

use super::guest::{Guest, POLICY, calls, object};

fn workloads(namespace: &str, mut pod: Value) -> Vec<Value> {
    let name = format!("{namespace}/a");
    pod["containers"] = json!([{ "name": "c", "image": "i" }]);
    let labels = json!({ "a": "b" });
    let template = json!({ "metadata": { "labels": labels }, "spec": pod });
    let daemon = json!({ "selector": { "matchLabels": labels }, "template": template });
    let (mut idle, mut job) = (
        daemon.clone(),
        json!({ "suspend": true, "template": template }),
    );
    idle["replicas"] = json!(0);
    job["template"]["spec"]["restartPolicy"] = json!("Never");
    let cron = json!({ "schedule": "@daily", "jobTemplate": { "spec": job } });
    let mut stateful = idle.clone();
    let claim = json!({ "accessModes": ["ReadWriteOnce"], "resources": { "requests": { "storage": "1Gi" } } });
    stateful["volumeClaimTemplates"] = json!([{ "metadata": { "name": "data" }, "spec": claim }]);
    stateful["template"]["spec"]["containers"][0]["volumeMounts"] =
        json!([{ "name": "data", "mountPath": "/d" }]);
    let all = [
        (
            "v1",
            "ServiceAccount",
            format!("{namespace}/default"),
            json!(null),
        ),
        ("v1", "Pod", name.clone(), pod),
        ("batch/v1", "CronJob", name.clone(), cron),
        ("batch/v1", "Job", name.clone(), job),
        ("apps/v1", "ReplicaSet", name.clone(), idle.clone()),
        ("apps/v1", "Deployment", name.clone(), idle),
        (
            "v1",
            "ReplicationController",
            name.clone(),
            json!({ "replicas": 0, "template": template }),
        ),
        ("apps/v1", "StatefulSet", name.clone(), stateful),
        ("apps/v1", "DaemonSet", name, daemon),
    ];
    let with_spec = |spec: Value| {
        if spec.is_null() {
            json!({})
        } else {
            json!({ "spec": spec })
        }
    };
    all.map(|(version, kind, name, spec)| object(version, kind, &name, with_spec(spec)))
        .into()
}

#[tokio::test]
#[ignore = "needs tools"]
async fn names_workloads_with_and_without_pods() {
    let (guest, calls) = (Guest::start().await, calls());
    let privileged = json!({ "pod-security.kubernetes.io/enforce": "privileged" });
    for (name, labels, has_host) in [
        ("plain", json!({}), false),
        ("host", json!({}), true),
        ("allowed", privileged, true),
    ] {
        let namespace = object(
            "v1",
            "Namespace",
            name,
            json!({ "metadata": { "labels": labels } }),
        );
        guest.apply(&[namespace]).await;
        guest
            .apply(&workloads(name, json!({ "hostPID": has_host })))
            .await;
    }
    let api = guest.api(&calls);
    assert_eq!(api.refused_workloads(1).await.unwrap(), None);
    api.label_check_namespace().await.unwrap();
    let check = async || {
        for _ in 0..100 {
            if let Ok(refused) = api.refused_workloads(1).await {
                return refused.unwrap();
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        api.refused_workloads(1).await.unwrap().unwrap()
    };
    let kinds = [
        "cronjobs",
        "jobs",
        "deployments",
        "statefulsets",
        "daemonsets",
        "replicasets",
        "replicationcontrollers",
    ];
    let mut expected = vec!["host/a: host namespaces".to_owned()];
    expected.extend(kinds.map(|kind| format!("{kind} host/a: host namespaces (hostPID=true)")));
    assert_eq!(check().await, expected);

    guest.refuse("cronjobs", "no").await;
    let (cron, mut attempts) = (&workloads("plain", json!({}))[2..3], 0..300);
    let mut cron = cron.to_vec();
    while !api
        .apply(&cron)
        .await
        .is_err_and(|error| error.explain().contains(POLICY))
    {
        cron[0]["metadata"]["labels"] = json!({ "attempt": attempts.next().unwrap().to_string() });
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    assert_eq!(check().await, expected, "the guest's policy hides nothing");
}
