//! A restore neither guesses at the backup nor discards a state that it could have saved.

use guestcluster_api::backup::BackupLocation;
use guestcluster_planner::model::resolved::ResolvedGuest;

use super::*;

/// Every new backup ends with `outcome`.
fn site(options: &Options, items: Vec<Value>, outcome: Value) -> (Command<'_>, fake::Requests) {
    let (client, requests) = fake::client(move |line| {
        let body = if line.starts_with("GET") && line.contains("backups?") {
            json!({ "metadata": {}, "items": items })
        } else if line.contains("backups") {
            json!({ "metadata": { "name": "new" }, "spec": { "clusterName": "prod" }, "status": outcome })
        } else {
            cluster("Completed")
        };
        (StatusCode::OK, body)
    });
    let namespace = "a".to_owned();
    (
        Command {
            options,
            client,
            namespace,
        },
        requests,
    )
}

#[tokio::test]
async fn makes_no_guess_between_histories() {
    let options = Line::parse_from(["restore", "prod"]).options;
    let items = vec![
        backup(3, "own", true),
        backup(1, "lost", true),
        backup(2, "lost", true),
    ];
    let (command, _) = site(&options, items, Value::Null);
    let successor: GuestCluster = serde_json::from_value(cluster("Completed")).unwrap();
    for guest in [None, Some(&successor)] {
        let error = command
            .source(guest.cloned().map(Into::into).as_ref())
            .await
            .err()
            .unwrap()
            .to_string();
        for line in [
            "(guest lost): --backup day-2",
            "(guest own): --backup day-3",
        ] {
            assert!(error.contains(line), "{error}");
        }
    }
}

/// Returns the error, and the methods of the writes.
async fn restore(flag: &str, answers: &str, has_policy: bool, outcome: &Value) -> (String, String) {
    let mut guest = cluster("Completed");
    guest["status"]["conditions"] = json!([{
        "type": "ControlPlaneAvailable", "status": answers, "reason": "R", "message": "",
        "lastTransitionTime": "2026-01-01T00:00:00Z",
    }]);
    if has_policy {
        guest["spec"]["backup"] =
            json!({ "keySecret": "k", "destination": { "pvc": { "claimName": "b" } } });
    }
    let line = format!("restore prod --yes {flag}");
    let options = Line::parse_from(line.split_whitespace()).options;
    let (command, requests) = site(&options, vec![backup(1, "own", true)], outcome.clone());
    let guest = ResolvedGuest::new(serde_json::from_value(guest).unwrap());
    let error = Box::pin(command.request(&guest)).await.err();
    let requests = requests.lock().unwrap();
    let writes = requests
        .iter()
        .filter(|line| !line.starts_with("GET") && !line.contains("dryRun"));
    let writes: Vec<_> = writes.filter_map(|line| line.split(' ').next()).collect();
    (
        error.map_or_default(|error| format!("{error:#}")),
        writes.join(" "),
    )
}

#[tokio::test]
async fn backs_up_a_guest_that_answers_before_it_writes_the_request() {
    let mut stored = backup(2, "own", true)["status"].take();
    stored["location"] = json!(BackupLocation::default());
    stored["clusterGeneration"] = json!(1);
    let failed = json!({ "phase": "Failed", "message": "the PVC is full" });
    for (flag, answers, has_policy, outcome, writes, error) in [
        ("", "True", true, &stored, "POST PATCH", ""),
        ("", "True", true, &failed, "POST", "the PVC is full"),
        ("", "True", false, &stored, "", "--skip-backup"),
        ("", "False", true, &failed, "PATCH", ""),
        ("--skip-backup", "True", true, &failed, "PATCH", ""),
        ("--dry-run", "True", true, &failed, "", ""),
    ] {
        let actual = restore(flag, answers, has_policy, outcome).await;
        assert_eq!(actual.1, writes, "{flag} {answers}: {actual:?}");
        assert_eq!(actual.0.is_empty(), error.is_empty(), "{actual:?}");
        assert!(actual.0.contains(error), "{actual:?}");
    }
}
