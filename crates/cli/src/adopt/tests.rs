//! Tests of the dry-run output.

use guestcluster_cluster_api::adopt::observed::{Backup, Kind, Observed};
use guestcluster_cluster_api::adopt::{COPY_KEY, Change, adopt};
use guestcluster_planner::model::observed::Probe;
use k8s_openapi::ByteString;
use serde_json::{Value, json};

use super::*;

#[path = "../../../cluster-api/tests/adopt/fixture.rs"]
#[allow(
    dead_code,
    clippy::unwrap_used,
    clippy::panic,
    reason = "shared test fixtures"
)]
pub(super) mod fixture;

fn render_text(observed: &Observed) -> String {
    render(observed, evaluate(observed).as_ref(), Output::Text).unwrap()
}

fn backup() -> Backup {
    let steps = adopt(&fixture::healthy_cluster()).plan.unwrap().steps;
    let mut changes = steps.into_iter().flat_map(|step| step.changes);
    let body = changes.find_map(|change| match change {
        Change::Create { object, body } if object == Backup::secret("prod") => Some(body),
        _ => None,
    });
    let packed = body.unwrap()["data"][COPY_KEY].clone();
    let packed: ByteString = serde_json::from_value(packed).unwrap();
    Backup::unpack(&packed.0).unwrap()
}

/// Builds an adoption that has written its backup.
fn in_progress(is_paused: bool) -> Observed {
    let mut observed = fixture::healthy_cluster();
    observed.backup = Probe::Known(Some(backup()));
    if is_paused {
        let cluster = fixture::first(&mut observed, Kind::Cluster);
        cluster["spec"]["paused"] = json!(true);
        cluster["metadata"]["annotations"] =
            json!({ "cluster.x-k8s.io/paused": "kubectl-guestcluster-adopt" });
    }
    observed
}

/// Builds an adoption whose takeover has started.
fn taking_over() -> Observed {
    let mut observed = in_progress(true);
    let labels = json!({ "guestcluster.dev/leaving": "true" });
    let mark = json!({ "metadata": { "name": "prod-adoption", "labels": labels } });
    let Probe::Known(secrets) = &mut observed.secrets else {
        panic!("Secrets are not known");
    };
    secrets.push(serde_json::from_value(mark).unwrap());
    observed
}

#[test]
fn prints_steps() {
    insta::assert_snapshot!(render_text(&fixture::healthy_cluster()));
}

#[test]
fn prints_blockers_without_steps() {
    let mut observed = fixture::healthy_cluster();
    fixture::first(&mut observed, Kind::MachineDeployment)["spec"]["replicas"] = json!(3);
    observed.guest = Probe::Unreachable("reading Secret prod-kubeconfig is forbidden".to_owned());
    insta::assert_snapshot!(render_text(&observed));
}

/// Machines are deleted before their Cluster, and a recreated Cluster has none, so the running VMs
/// look orphaned.
#[test]
fn never_suggests_deleting_adopted_vms() {
    let mut recreated = in_progress(false);
    fixture::first(&mut recreated, Kind::Cluster)["metadata"]["uid"] = json!("another");
    for (mut observed, advice) in [
        (
            taking_over(),
            "resume with --take-over, or revert with --undo",
        ),
        (in_progress(false), "revert with --undo"),
        (recreated, "run --undo for instructions"),
    ] {
        for kind in [Kind::Machine, Kind::KubevirtMachine] {
            fixture::all(&mut observed, kind).clear();
        }
        let text = render_text(&observed);
        assert!(text.contains(advice) && text.lines().count() == 1, "{text}");
        let document = render(&observed, evaluate(&observed).as_ref(), Output::Json).unwrap();
        assert!(!document.contains("delete"), "{document}");
    }
}

#[test]
fn prints_state_before_new_blockers() {
    let mut observed = in_progress(true);
    fixture::first(&mut observed, Kind::MachineDeployment)["spec"]["replicas"] = json!(3);
    let text = render_text(&observed);
    let (state, blockers) = text.split_once("Blockers (1)").unwrap();
    assert!(state.contains("is shadowed by GuestCluster prod"), "{text}");
    assert!(blockers.contains("1 of 3 machines exist"), "{text}");
}

/// Scaling a shadowed Cluster blocks the takeover.
#[test]
fn warns_about_autoscaler() {
    let mut observed = fixture::healthy_cluster();
    let key = "cluster.x-k8s.io/cluster-api-autoscaler-node-group-max-size";
    fixture::first(&mut observed, Kind::MachineDeployment)["metadata"]["annotations"] =
        json!({ key: "3" });
    assert!(text::warnings(&adopt(&observed)).contains("stop the autoscaler first"));
}

#[test]
fn undo_warns_if_namespace_stays_labelled() {
    let mut observed = fixture::healthy_cluster();
    let outcome = |observed: &Observed| text::outcome(observed, Goal::Undo, true);
    assert!(!outcome(&observed).contains("cannot create machines"));
    let label = ("guestcluster.dev/guests".to_owned(), "true".to_owned());
    observed.namespace_labels = Probe::Known([label].into());
    assert!(outcome(&observed).contains("cannot create machines in namespace tenant-a"));
}

#[test]
fn json_and_yaml_are_complete() {
    let observed = fixture::healthy_cluster();
    let adoption = adopt(&observed);
    let document: Value =
        serde_json::from_str(&render(&observed, Some(&adoption), Output::Json).unwrap()).unwrap();
    assert_eq!(document["accepted"], json!(true));
    assert_eq!(document["machines"][0]["etcd"], json!("prod-cp-abc"));
    assert_eq!(document["guestCluster"]["spec"]["paused"], json!(true));
    assert_eq!(
        document["plan"]["steps"][0]["changes"][0]["does"],
        json!("pause")
    );
    let yaml = render(&observed, Some(&adoption), Output::Yaml).unwrap();
    let yaml: Value = serde_saphyr::from_str(&yaml).unwrap();
    assert_eq!(yaml, document);
}

#[test]
fn never_prints_secret_values() {
    let observed = fixture::healthy_cluster();
    for output in [Output::Text, Output::Json, Output::Yaml] {
        let text = render(&observed, evaluate(&observed).as_ref(), output).unwrap();
        assert!(text.contains("prod-ca") && !text.contains("c2VjcmV0"));
    }
}
