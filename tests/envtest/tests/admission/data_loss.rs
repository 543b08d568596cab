//! Edits that destroy data or set a risky flag are admitted with a warning, and other edits without one.

use guestcluster_api::spec::GuestCluster;
use guestcluster_api::updates::Effect;
use guestcluster_planner::fleet::preview::{Change, preview};
use guestcluster_planner::model::desired::{Desired, Settings};
use serde_json::{Value, json};

use crate::admission::cluster::{Cluster, GUESTS, User, eventually, guest};

/// Rows of `warnings | stored guest | edit`.
const EDITS: &str = include_str!("data_loss.txt");

/// Merges YAML into the spec. The key `a` stands for the first pool, and `status` for the status.
fn edited(mut object: Value, yaml: &str) -> Value {
    let mut patch: Value = serde_saphyr::from_str(&format!("{{{yaml}}}")).unwrap();
    for (key, path) in [("a", "/spec/workers/0"), ("status", "/status")] {
        if let Some(part) = patch.as_object_mut().unwrap().remove(key) {
            json_patch::merge(object.pointer_mut(path).unwrap(), &part);
        }
    }
    json_patch::merge(&mut object["spec"], &patch);
    object
}

/// The control plane and pool `a` have data disks, and pool `b` has none.
fn running(name: &str) -> Value {
    let machine = json!({ "dataDisks": [{ "name": "x" }, { "name": "z" }] });
    let spec = json!({
        "controlPlane": { "replicas": 1, "machine": machine },
        "workers": [{ "name": "a", "replicas": 1, "machine": machine }, { "name": "b", "replicas": 1 }],
    });
    let [cp, a, b] = ["cp", "a", "b"].map(|pool| {
        let machine = json!({ "name": format!("{name}-{pool}-1"), "phase": "Ready", "host": "h" });
        json!({ "name": pool, "replicas": 1, "lastOrdinal": 1, "machines": [machine] })
    });
    let mut object = guest(name, &spec);
    object["status"] = json!({ "observedGeneration": 1, "initialised": true, "revision": {}, "endpoint": "192.0.2.1:6443", "controlPlane": cp, "workers": [a, b] });
    edited(object, "status: {controlPlane: {name: null}}")
}

fn path(object: &Value) -> String {
    format!("{GUESTS}/{}", object["metadata"]["name"].as_str().unwrap())
}

async fn store(admin: &User, object: &Value) -> Value {
    let mut created = admin.send("POST", GUESTS, object).await.unwrap();
    created["status"] = object["status"].clone();
    let (stored, warnings) = admin.put(&(path(object) + "/status"), &created).await;
    assert_eq!(warnings, [""; 0]);
    stored
}

async fn try_edit(admin: &User, object: &Value) -> (Value, Vec<String>) {
    let path = path(object) + "?dryRun=All&fieldValidation=Strict";
    admin.put(&path, object).await
}

/// Returns the pools of which the planner deletes data disks.
fn planned_losses(before: &Value, after: &Value) -> Vec<&'static str> {
    let clusters =
        [before, after].map(|o| serde_json::from_value::<GuestCluster>(o.clone()).unwrap());
    let [current, desired] = clusters
        .each_ref()
        .map(|c| Desired::parse(c, &Settings::default()).unwrap());
    let change = Change {
        current: Some(&current),
        desired: &desired,
        status: clusters[0].status.as_ref().unwrap(),
        observed: None,
    };
    let disks = preview(&change, current.identity.created.unwrap()).data_disks;
    let loses = |pool: &&str| disks.iter().any(|disk| disk.contains(&format!("-{pool}-")));
    ["cp", "a"].into_iter().filter(loses).collect()
}

#[tokio::test]
#[ignore = "needs tools"]
async fn edits_that_destroy_data_get_a_warning() {
    let cluster = Cluster::start(&[]).await;
    cluster.install_chart("admission.warnings=true").await;
    // An error in the CEL then shows as a warning, and cannot pass for silence.
    for policy in ["risky-args", "data-loss"] {
        cluster.kubectl(&format!(
            r#"patch validatingadmissionpolicy guestcluster-operator-{policy} -p {{"spec":{{"failurePolicy":"Fail"}}}}"#
        ));
    }
    let admin = &cluster.admin();
    let emptied = edited(store(admin, &running("g")).await, "workers: []");
    eventually("removes pool", async || {
        Err(try_edit(admin, &emptied).await.1.concat())
    })
    .await;

    let (mut failures, mut all) = (Vec::new(), String::new());
    let rows = EDITS.lines().filter(|row| row.contains('|'));
    for (number, row) in rows.enumerate() {
        let cells: Vec<_> = row.split('|').map(str::trim).collect();
        let before = store(admin, &edited(running(&format!("g{number}")), cells[1])).await;
        let (after, warnings) = try_edit(admin, &edited(before.clone(), cells[2])).await;
        let expected = match cells[0] {
            "as planned" => format!(
                "machines of pool {}, which",
                planned_losses(&before, &after).join(", ")
            ),
            "none" if cells[1].is_empty() => planned_losses(&before, &after).join("; "),
            "none" => String::new(),
            text => text.to_owned(),
        };
        let expected: Vec<_> = expected.split_terminator("; ").collect();
        if warnings.len() != expected.len()
            || warnings.iter().zip(&expected).any(|(w, e)| !w.contains(e))
        {
            failures.push(format!("{row}: expected {expected:?}, got {warnings:?}"));
        }
        all.extend(warnings.iter().filter_map(|w| w.split("It changes").nth(1)));
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    for field in Effect::Rollout.fields() {
        let name = field
            .trim_start_matches("workers[].")
            .trim_start_matches("controlPlane.");
        // A new name removes the pool.
        assert!(
            name == "name" || all.contains(name),
            "no row changes {field}"
        );
    }
    largest_spec_stays_within_the_cost_limits(admin).await;
    risky_flags_get_the_warnings_of_plan(admin).await;
}

async fn risky_flags_get_the_warnings_of_plan(admin: &User) {
    for (number, row) in include_str!("risky_args.txt").lines().enumerate() {
        let cells: Vec<_> = row.split('|').map(str::trim).collect();
        let before = store(admin, &edited(running(&format!("f{number}")), cells[1])).await;
        let (after, warnings) = try_edit(admin, &edited(before.clone(), cells[2])).await;
        let found = warnings
            .iter()
            .filter(|warning| warning.contains("-risky-args"));
        let found: Vec<_> = found
            .map(|warning| &warning[warning.find("extraArgs changes").unwrap_or(0)..])
            .collect();
        let [old, new] = [&before, &after].map(|o| {
            serde_json::from_value::<GuestCluster>(o.clone())
                .unwrap()
                .spec
        });
        let old = (before["status"]["initialised"] == true).then_some(&old);
        let planned = guestcluster_api::risky_args::warnings(old, &new);
        assert_eq!(found.len(), planned.len(), "{row}: {found:?}");
        assert!(
            found
                .iter()
                .zip(&planned)
                .all(|(found, text)| found.starts_with(text)),
            "{row}: {found:?}"
        );
        assert!(
            found.first().unwrap_or(&"none").contains(cells[0]),
            "{row}: {found:?}"
        );
    }
}

async fn largest_spec_stays_within_the_cost_limits(admin: &User) {
    let list = |count: usize, item: &dyn Fn(String) -> Value| -> Value {
        (0..count).map(|n| item(format!("n{n:019}"))).collect()
    };
    let disks = list(
        8,
        &|name| json!({ "name": name, "storageClassName": "s", "accessMode": "ReadWriteMany", "volumeMode": "Block" }),
    );
    let node = json!({ "preKubeadmCommands": vec!["x".repeat(100); 64] });
    let pool = |name| json!({ "name": name, "replicas": 2, "maxPerHost": 9, "machine": { "dataDisks": disks }, "node": node });
    let mut object = edited(
        running("largest"),
        "maxPerHostPolicy: Enforce, classRef: {name: c}",
    );
    object["spec"]["workers"] = list(50, &pool);
    object["spec"]["addons"]["manifests"] =
        list(32, &|name| json!({ "name": name, "configMap": name }));
    object["status"]["class"]["effectiveSpec"] = json!("x".repeat(512 << 10));
    let mut object = edited(
        store(admin, &object).await,
        "version: v1.37.2, a: {replicas: 1}",
    );
    object["spec"]["addons"]["manifests"] = list(
        32,
        &|name| json!({ "name": format!("o{name}"), "secret": name }),
    );
    let (_, warnings) = try_edit(admin, &object).await;
    let expected = ["shrinks pool", "and 46 more", "and 27 more"];
    assert_eq!(warnings.len(), expected.len(), "{warnings:#?}");
    for (warning, expected) in warnings.iter().zip(expected) {
        assert!(warning.contains(expected), "{warning}");
    }
}
