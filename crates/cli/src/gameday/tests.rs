use clap::Parser;
use guestcluster_api::spec::{Deletion, GuestCluster};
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
        (Deletion::DISPOSABLE, false, None)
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

#[test]
fn later_experiments_are_opt_in() {
    for (flags, expected) in [
        (
            "",
            "large-packets kill-member restart-all replace-control-plane restore",
        ),
        ("--experiments recreate --load h", "contention recreate"),
        (
            "--experiments long-connections --tenant t --upgrade-to v",
            "long-connections tenant upgrade undo-upgrade",
        ),
    ] {
        assert_eq!(selected(flags).unwrap().join(" "), expected);
    }
    for name in ["faults", "tenant", "upgrade", "undo-upgrade"] {
        assert!(selected(&format!("--experiments {name}")).is_err());
    }
}

#[test]
fn refuses_what_could_not_finish() {
    for (flags, expected) in [
        ("--timeout 20s", "Ok"),
        ("--timeout 20s --load h", "--hold"),
        ("--upgrade-to v1.37.0", "--upgrade-image"),
    ] {
        let command = Command::parse_from(format!("gameday -f a {flags}").split(' '));
        let result = format!("{:?}", command.options.check(&template()));
        assert!(result.contains(expected), "{result}");
    }
}

#[test]
fn refuses_incomplete_faults() {
    let fault = "- {name: a, command: b, undo: c}\n";
    assert_eq!(faults::parse(fault).unwrap()[0].name, "fault/a");
    for (text, expected) in [
        ("[]", "1 to 50"),
        (&fault.repeat(2), "unique"),
        ("- {name: A B, command: b, undo: c}", "lowercase"),
        ("- {name: a, command: b}", "undo"),
        ("- {name: a, command: b, undo: ' '}", "an undo"),
        ("- {name: a, command: b, undo: c, outage: true}", "unknown"),
    ] {
        let error = faults::parse(text).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}

/// Returns a guest on a fake API server, and a status with one member.
async fn fake_guest() -> (Guest, GuestClusterStatus) {
    let (client, _) = fake::client(|line| {
        if line.contains("/prod") {
            return (
                StatusCode::NOT_FOUND,
                json!({ "code": 404, "reason": "NotFound" }),
            );
        }
        (StatusCode::OK, json!(template()))
    });
    let guest = Box::pin(Guest::create(client, &template(), false)).await;
    (guest.unwrap(), members(&[("m", None)]))
}

fn members(machines: &[(&str, Option<&str>)]) -> GuestClusterStatus {
    let machine = |(name, vmi): &(_, _)| json!({ "name": name, "phase": "Ready", "host": "h", "instance": vmi });
    let machines: Value = machines.iter().map(machine).collect();
    serde_json::from_value(json!({ "controlPlane": { "machines": machines } })).unwrap()
}

#[tokio::test]
async fn failed_command_is_killed_and_undone_in_the_same_context() {
    let ((guest, status), dir) = (fake_guest().await, tempfile::tempdir().unwrap());
    let file = |name| dir.path().join(name);
    let [command, undo] = [
        "for _ in $(seq 300); do touch fault; sleep 0.1; done & false; true",
        // The first attempt fails.
        "mkdir tried && exit 3; rm -f fault; cp ${KUBECONFIG%%:*} $GAMEDAY_HOST",
    ]
    .map(|script| format!("cd {}; {script}", dir.path().display()));
    let text = json!([{ "name": "a", "command": command, "undo": undo }]).to_string();
    let fault = &faults::parse(&text).unwrap()[0];
    let connection = |name| Connection {
        kubeconfig: Some(file(name)),
        ..Connection::default()
    };
    std::fs::write(file("config"), "current-context: staging").unwrap();
    let result = Box::pin(faults::run(
        &guest,
        &status,
        &connection("config"),
        fault,
        Duration::ZERO,
    ))
    .await;
    assert!(result.unwrap_err().to_string().contains("command failed"));
    std::fs::write(file("config"), "current-context: production").unwrap();
    Box::pin(guest.release_site()).await.unwrap();
    assert!(!file("fault").exists() && guest.fault.take().is_none());
    let seen = connection("h").read().await.unwrap().clone();
    assert_eq!(seen.current_context.unwrap(), "staging");
}

#[test]
fn metrics_are_published_only_on_request() {
    let port = |has_metrics| {
        application::service(has_metrics)["spec"]["ports"]
            .get(1)
            .is_some()
    };
    assert_eq!([false, true].map(port), [false, true]);
}

#[tokio::test]
async fn user_who_is_refused_everything_is_no_tenant() {
    let (tenant, _) = fake::client(|_| (StatusCode::FORBIDDEN, json!({ "code": 403 })));
    let result = tenant::ensure_refused(&fake_guest().await.0, "m", tenant).await;
    assert!(result.unwrap_err().to_string().contains("prove nothing"));
}

#[test]
fn drain_says_how_machines_moved() {
    let before = members(&[("a", None), ("b", None), ("c", Some("1")), ("d", None)]);
    let after = members(&[("a", None), ("b", Some("2")), ("c", Some("3")), ("e", None)]);
    let text = experiments::describe_drain(&before, &after, "h");
    assert!(text.ends_with("1 live-migrated, 2 restarted, 1 replaced"));
}

#[test]
fn election_or_unknown_term_fails_only_contention() {
    for (elections, are_allowed, expected) in [
        (Some(0), false, Verdict::Passed),
        (Some(1), false, Verdict::Failed),
        (None, false, Verdict::Failed),
        (Some(1), true, Verdict::Passed),
        (None, true, Verdict::Passed),
    ] {
        let mut step = Step::new("any", Verdict::Passed, String::new());
        step.record_elections(elections.ok_or(anyhow!("no answer")), are_allowed);
        assert_eq!((step.result, step.elections), (expected, elections));
    }
}

#[tokio::test]
async fn closed_connection_is_not_reopened() {
    use tokio::io::AsyncWriteExt as _;
    let server = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = ("127.0.0.1".to_owned(), server.local_addr().unwrap().port());
    let client = tokio::spawn(long_connections::keep_open(address, Duration::MAX));
    let (mut stream, _) = server.accept().await.unwrap();
    stream
        .write_all(b"HTTP/1.1 200 OK\r\n\r\n0\r\n\r\n")
        .await
        .unwrap();
    stream.shutdown().await.unwrap();
    let error = format!("{:#}", client.await.unwrap().unwrap_err());
    assert!(error.ends_with("it was closed"), "{error}");
}
