use clap::Parser;
use guestcluster_api::GuestCluster;
use guestcluster_api::spec::Deletion;
use http::StatusCode;
use serde_json::json;

use super::*;
use crate::connection::fake;

#[derive(Parser)]
struct Command {
    #[command(flatten)]
    options: Options,
}

fn selected(flags: &str) -> Result<Vec<&'static str>> {
    let command = Command::try_parse_from(format!("gameday -f a {flags}").split_whitespace())?;
    Ok(command
        .options
        .selected()
        .into_iter()
        .map(Experiment::name)
        .collect())
}

fn template() -> GuestCluster {
    serde_json::from_value(json!({
        "apiVersion": "guestcluster.dev/v1alpha1", "kind": "GuestCluster",
        "metadata": { "name": "prod", "namespace": "n", "labels": { "fleet": "prod" } },
        "spec": {
            "version": "v1.36.3", "image": { "registry": "r/n:1" }, "paused": true,
            "deletion": { "protected": true, "disks": "Retain" },
            "restore": { "id": 1, "machine": "prod-cp-1" },
            "backup": { "keySecret": "k", "destination": { "pvc": { "claimName": "b" } } },
        },
    }))
    .unwrap()
}

#[test]
fn drains_only_a_named_host() {
    assert!(!selected("").unwrap().contains(&"drain"));
    assert!(selected("--experiments restore,drain").is_err());
    assert_eq!(
        selected("--experiments restore,kill-member --drain h").unwrap(),
        ["drain", "kill-member", "restore"]
    );
}

#[test]
fn guest_is_disposable_whatever_the_manifest_says() {
    let GuestCluster { metadata, spec, .. } = guest::disposable(&template(), "g", true);
    assert_eq!(
        json!(metadata),
        json!({ "name": "g", "labels": { "guestcluster.dev/gameday": "g" } })
    );
    assert_eq!(
        (spec.deletion, spec.paused, spec.restore),
        (Deletion::default(), false, None)
    );
    assert!(spec.backup.unwrap().suspend && spec.network.mtu.verify);
}

#[test]
fn skips_what_a_class_does_not_offer() {
    let skipped = |spec: serde_json::Value| {
        let machines =
            ["a", "b"].map(|host| json!({ "name": host, "phase": "Ready", "host": host }));
        let status = json!({
            "class": { "effectiveSpec": spec.to_string() },
            "controlPlane": { "machines": machines },
        });
        let status = serde_json::from_value(status).unwrap();
        [Experiment::LargePackets, Experiment::Restore]
            .map(|experiment| experiment.skip_reason(&status).is_some())
    };
    let mut spec = guest::disposable(&template(), "g", true).spec;
    assert_eq!(skipped(json!(spec)), [false, false]);
    (spec.backup, spec.network.mtu.verify) = (None, false);
    assert_eq!(skipped(json!(spec)), [true, true]);
}

#[tokio::test]
async fn refuses_the_manifest_of_a_running_guest() {
    let (client, requests) = fake::client(|_| (StatusCode::OK, json!(template())));
    let error = Box::pin(Guest::create(client, &template(), false))
        .await
        .err()
        .unwrap();
    assert!(error.to_string().contains("n/prod exists"), "{error}");
    assert_eq!(requests.lock().unwrap().len(), 1);
}

#[tokio::test]
async fn refuses_the_endpoint_of_a_running_guest() {
    let (client, _) = fake::client(|line| {
        if line.contains("/namespaces/") {
            return (
                StatusCode::NOT_FOUND,
                json!({ "code": 404, "reason": "NotFound" }),
            );
        }
        let mut other = json!(template());
        other["status"] = json!({ "endpoint": "a.example.com:6443" });
        (StatusCode::OK, json!({ "metadata": {}, "items": [other] }))
    });
    let mut copy = template();
    copy.spec.control_plane.endpoint.host = Some("a.example.com".to_owned());
    let error = Box::pin(Guest::create(client, &copy, false))
        .await
        .err()
        .unwrap();
    assert!(error.to_string().contains("belongs to"), "{error}");
}

#[test]
fn long_outage_fails_only_where_the_api_should_stay_up() {
    for (limit, passed) in [(None, true), (Some(60), true), (Some(30), false)] {
        let mut step = Step::new("kill-member", Verdict::Passed, String::new());
        step.record_requests(
            (500, 200),
            Duration::from_secs(40),
            limit.map(Duration::from_secs),
        );
        let mut report = Report::new("n/g".to_owned());
        report.add(step);
        assert_eq!(report.passed, passed);
        assert!(report.text().contains("200/500"));
    }
}

#[test]
fn lost_write_fails_the_step() {
    for (lost, cell) in [(vec![], "0/90"), (vec!["the write".to_owned()], "1/90")] {
        let mut step = Step::new("restart-all", Verdict::Passed, String::new());
        step.record_writes(90, &lost);
        let mut report = Report::new("n/g".to_owned());
        report.add(step);
        assert_eq!(report.passed, lost.is_empty());
        assert!(report.text().contains(cell));
    }
}
