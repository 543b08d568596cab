use clap::Parser;
use guestcluster_api::spec::GuestCluster;
use guestcluster_backup::archive::{Header, Manifest};
use guestcluster_planner::model::resolved::ResolvedGuest;
use http::StatusCode;

use super::*;
mod precautions;
use crate::connection::fake;

#[derive(Parser)]
struct Line {
    #[command(flatten)]
    options: Options,
}

fn cluster(phase: &str) -> Value {
    // As a tenant could write it.
    let patch = (phase == "Failed").then_some(r#"{"spec":{"paused":true}}"#);
    let request = json!({ "id": 4, "revertPatch": patch });
    json!({
        "apiVersion": "guestcluster.dev/v1alpha1", "kind": "GuestCluster",
        "metadata": { "name": "prod", "uid": "own" },
        "spec": { "version": "v1.36.3", "image": { "registry": "node" }, "restore": request },
        "status": {
            "controlPlane": { "lastOrdinal": 7, "machines": [{ "name": "prod-cp-7", "phase": "Ready" }] },
            "restore": { "request": { "id": 4 }, "version": "v1.36.3", "phase": phase, "message": "cause" },
        },
    })
}

fn backup(day: u8, uid: &str, passed: bool) -> Value {
    let time = format!("2026-01-0{day}T00:00:00Z");
    json!({
        "metadata": { "name": format!("day-{day}") },
        "spec": { "clusterName": "prod" },
        "status": {
            "clusterUID": uid, "startTime": time,
            "result": guestcluster_api::backup::BackupResult::default(),
            "rehearsal": { "time": time, "passed": passed, "damaged": !passed, "message": "" },
        },
    })
}

fn command<'a>(options: &'a Options, phase: &'static str) -> (Command<'a>, fake::Requests) {
    let mut precaution = backup(4, "own", true);
    precaution["metadata"]["name"] = json!("prod-before-restore-x");
    let items = [
        backup(1, "own", true),
        backup(2, "own", true),
        backup(3, "own", false),
        precaution,
    ];
    let (client, requests) = fake::client(move |line| {
        let list = json!({ "metadata": {}, "items": items });
        (
            StatusCode::OK,
            if line.contains("backups") {
                list
            } else {
                cluster(phase)
            },
        )
    });
    (
        Command {
            options,
            client,
            namespace: "a".to_owned(),
        },
        requests,
    )
}

#[tokio::test]
async fn picks_newest_good_backup_and_says_what_is_lost() {
    let options = Line::parse_from(["restore", "prod"]).options;
    let cluster = serde_json::from_value(cluster("Completed")).unwrap();
    let source = command(&options, "Completed")
        .0
        .source(Some(&cluster))
        .await
        .unwrap();
    let text = consequences(&cluster, &source);
    for expected in [
        "backup day-2",
        "since 2026-01-02T00:00:00Z will be lost",
        "prod-cp-7",
    ] {
        assert!(text.contains(expected), "{text}");
    }
}

#[tokio::test]
async fn dry_runs_and_refusals_write_nothing() {
    for (flag, phase, error) in [
        ("--dry-run", "Completed", ""),
        (
            "--backup=day-1",
            "Joining",
            "restore 4 is in progress: use --follow or --cancel",
        ),
        (
            "--cancel",
            "CleaningUp",
            "there is no restore that can be cancelled",
        ),
        (
            "--backup=day-1",
            "Failed",
            "the edit of the last restore is still in the spec: revert it with --cancel, or keep it by removing spec.restore",
        ),
        (
            "--follow",
            "Failed",
            "restore 4 failed, and the guest keeps its machines and data: cause",
        ),
    ] {
        let options = Line::parse_from(["restore", "prod", "--yes", flag]).options;
        let (command, requests) = command(&options, phase);
        assert_eq!(
            Box::pin(command.run())
                .await
                .err()
                .map_or_default(|e| e.to_string()),
            error
        );
        assert!(
            requests
                .lock()
                .unwrap()
                .iter()
                .all(|line| line.starts_with("GET") || line.contains("dryRun=All"))
        );
    }
}

#[tokio::test]
async fn waiting_request_with_an_edit_can_be_cancelled_but_not_replaced() {
    let options = Line::parse_from(["restore", "prod", "--yes"]).options;
    let (command, requests) = command(&options, "Failed");
    let mut guest: GuestCluster = serde_json::from_value(cluster("Failed")).unwrap();
    guest.spec.restore.as_mut().unwrap().id = 5;

    let error = command.request(&ResolvedGuest::new(guest.clone())).await;
    assert_eq!(
        error.unwrap_err().to_string(),
        "restore 5 is in progress: use --follow or --cancel"
    );
    assert!(requests.lock().unwrap().is_empty());

    assert_eq!(command.cancel(&guest.clone().into()).await.unwrap(), 5);
    let last = requests.lock().unwrap().pop().unwrap();
    assert!(
        last.starts_with("PATCH") && !last.contains("dryRun"),
        "{last}"
    );

    guest.spec.restore.as_mut().unwrap().revert_patch = None;
    assert_eq!(
        command.request(&ResolvedGuest::new(guest)).await.unwrap(),
        6
    );
}

#[test]
fn cancelling_before_a_take_back_warns_of_data_loss() {
    let mut guest: GuestCluster = serde_json::from_value(cluster("Joining")).unwrap();
    guest.status = None;
    for (uid, expected) in [("earlier", "will be lost"), ("own", "not been changed")] {
        guest.spec.restore.as_mut().unwrap().cluster_uid = Some(uid.to_owned());
        let (_, warning) = cancellable(&guest.clone().into()).unwrap();
        assert!(warning.contains(expected), "{warning}");
    }
}

#[test]
fn request_keeps_nothing_of_the_previous_one() {
    let mut stored = json!({ "sha256": "a", "location": { "destination": { "pvc": {} } } });
    let new = json!({ "location": { "destination": { "s3": {} } } });
    let patch = replacing(&stored, new.clone());
    json_patch::merge(&mut stored, &patch);
    assert_eq!(stored, new);
}

#[test]
fn recreates_with_the_version_of_the_data() {
    let manifest = Manifest {
        cluster: "prod".to_owned(),
        kubernetes_version: "v1.35.2".to_owned(),
        ..Manifest::default()
    };
    let header = Header {
        manifest,
        resources: vec![cluster("Completed")],
    };
    let build = |patch| recreate::manifest(&header, RestoreRequest::default(), patch);
    assert!(build(None).unwrap_err().to_string().contains("--patch"));
    let patch = json!({ "spec": { "version": "v1.35.2" } });
    assert_eq!(
        build(Some(&patch)).unwrap()["spec"]["restore"]["lastOrdinal"],
        7
    );
}

#[test]
fn recreates_guest_with_or_without_its_class() {
    let mut saved = cluster("Completed");
    saved["status"]["class"] = json!({ "effectiveSpec": saved["spec"].to_string() });
    saved["spec"] = json!({ "classRef": { "name": "standard" } });
    let header = Header {
        manifest: Manifest {
            cluster: "prod".to_owned(),
            kubernetes_version: "v1.36.3".to_owned(),
            ..Manifest::default()
        },
        resources: vec![saved],
    };
    let build = |patch: Value| {
        let spec =
            &recreate::manifest(&header, RestoreRequest::default(), Some(&patch)).unwrap()["spec"];
        json!([
            spec["classRef"]["name"],
            spec["version"],
            spec["image"]["registry"],
            spec["controlPlane"]["replicas"]
        ])
    };
    assert_eq!(build(json!({})), json!(["standard", "v1.36.3", null, null]));
    assert_eq!(
        build(json!({ "spec": { "classRef": null } })),
        json!([null, "v1.36.3", "node", 3])
    );
}

#[test]
fn recreation_keeps_a_waiting_upgrade_unless_it_is_patched() {
    let spec = |version| json!({ "version": version, "workers": [{ "name": "gpu", "replicas": 1, "image": { "registry": version } }] });
    let mut plain = cluster("Completed");
    plain["spec"] = spec("v1.37.1");
    plain["status"]["revision"]["spec"] = spec("v1.36.3").to_string().into();
    let mut with_class = plain.clone();
    with_class["status"]["class"]["effectiveSpec"] = plain["spec"].to_string().into();
    with_class["spec"]["classRef"]["name"] = "standard".into();
    for saved in [plain, with_class] {
        let mut header = Header {
            manifest: Manifest::default(),
            resources: vec![saved],
        };
        (header.manifest.cluster, header.manifest.kubernetes_version) =
            ("prod".into(), "v1.36.3".into());
        for (patch, version) in [(None, "v1.37.1"), (Some(json!({})), "v1.36.3")] {
            let spec = &recreate::manifest(&header, RestoreRequest::default(), patch.as_ref())
                .unwrap()["spec"];
            assert_eq!(
                [&spec["version"], &spec["workers"][0]["image"]["registry"]],
                [version; 2]
            );
        }
    }
}

fn with_admins(groups: &[&str]) -> Value {
    let binding = |group: &&str| json!({ "group": group, "clusterRole": "cluster-admin" });
    let mut cluster = cluster("Completed");
    cluster["spec"]["security"]["groupBindings"] = groups.iter().map(binding).collect();
    cluster
}

#[tokio::test]
async fn recreation_lists_the_access_that_returns() {
    // At the time of the backup, the edit that removed a group was waiting for quota.
    let mut saved = with_admins(&["dev"]);
    saved["spec"]["classRef"] = json!({ "name": "standard" });
    saved["status"]["class"] = json!({
        "effectiveSpec": with_admins(&["dev", "former"])["spec"].to_string(),
        "rejection": { "reason": "TenantQuotaExceeded", "message": "" },
    });
    let header = Header {
        resources: vec![saved],
        manifest: Manifest {
            kubernetes_version: "v1.36.3".to_owned(),
            cluster: "prod".to_owned(),
            ..Manifest::default()
        },
    };
    let options = Line::parse_from(["restore", "prod"]).options;
    let (mut command, _) = command(&options, "Completed");
    (command.client, _) = fake::client(|_| {
        let oidc = json!({ "issuerURL": "https://sso.example", "clientID": "guest" });
        let template = json!({ "controlPlane": { "oidc": oidc } });
        let spec = json!({ "revision": "2", "defaultVersion": "v1.36.3", "versions": [], "template": template });
        (StatusCode::OK, json!({ "metadata": {}, "spec": spec }))
    });
    let lines = [
        r#"group "dev" as "cluster-admin""#,
        r#"provider "https://sso.example", from class "standard""#,
        "former",
    ];
    for (spec, expected) in [
        (json!({}), [true, true, false]),
        (json!({ "classRef": null }), [true, false, false]),
        (json!({ "security": null }), [false, true, false]),
    ] {
        let patch = json!({ "spec": spec });
        let manifest = recreate::manifest(&header, RestoreRequest::default(), Some(&patch));
        let text = command.warning(&manifest.unwrap(), &Value::Null).await;
        assert_eq!(lines.map(|line| text.contains(line)), expected, "{text}");
    }
}

#[test]
fn revert_lists_only_the_access_that_returns() {
    let cluster = serde_json::from_value(with_admins(&["dev"])).unwrap();
    assert_eq!(access::of_revert(&cluster, &with_admins(&[])), "");
    assert_eq!(
        access::of_revert(&cluster, &with_admins(&["dev", "ops"])),
        "\nThis access returns:\n  group \"ops\" as \"cluster-admin\""
    );
}

#[test]
fn recreation_is_refused_if_the_class_no_longer_fits_the_data() {
    let check = |saved: &Value, template: &Value| {
        let spec = json!({ "revision": "2", "defaultVersion": "v1.36.3", "versions": [{ "version": "v1.36.3" }], "template": template });
        recreate::check_class(
            &serde_json::from_value(json!({ "metadata": {}, "spec": saved })).unwrap(),
            &json!({ "spec": { "classRef": { "name": "standard" } } }),
            &serde_json::from_value(json!({ "metadata": {}, "spec": spec })).unwrap(),
        )
    };
    let (plain, hardened) = (json!({}), json!({ "security": { "hardened": true } }));
    let moved = json!({ "network": { "podCIDR": "10.9.0.0/16" } });
    check(&plain, &hardened).unwrap();
    for (saved, needed) in [(hardened, "encryptionAtRest: true"), (moved, "10.9.0.0/16")] {
        check(&saved, &saved).unwrap();
        let error = check(&saved, &plain).unwrap_err().to_string();
        assert!(error.contains(needed), "{error}");
    }
}

#[test]
fn recreation_is_refused_if_the_patch_does_not_fit_the_data() {
    let check = |saved: &Value, spec: &Value| {
        recreate::check_patch(
            &serde_json::from_value(json!({ "metadata": {}, "spec": saved })).unwrap(),
            &json!({ "spec": spec }),
        )
    };
    let (plain, hardened) = (json!({}), json!({ "security": { "hardened": true } }));
    check(&plain, &hardened).unwrap();
    check(
        &hardened,
        &json!({ "controlPlane": { "encryptionAtRest": true } }),
    )
    .unwrap();
    let by_default = json!({ "metadata": {}, "spec": {}, "status": { "defaults": [guestcluster_api::defaults::ENCRYPTION] } });
    let by_default = &serde_json::from_value(by_default).unwrap();
    recreate::check_patch(by_default, &json!({ "spec": {} })).unwrap();
    let off = json!({ "spec": { "controlPlane": { "encryptionAtRest": false } } });
    recreate::check_patch(by_default, &off).unwrap_err();
    let renamed = json!({ "network": { "dnsDomain": "other.local" } });
    for (saved, needed) in [
        (hardened, "encryptionAtRest: true"),
        (renamed, "other.local"),
    ] {
        let error = check(&saved, &plain).unwrap_err().to_string();
        assert!(error.contains(needed), "{error}");
    }
}
