//! What release 8df3e22 stored. Never regenerate it from newer code.
//!
//! - `paths.json` lists the spec fields that it added, and `objects/windows.json` adds them to the
//!   earlier `secure.json`. `class.json` sets the fields that it added to classes.
//! - `guests` come from its planner on its simulator, like those of [`super::e36c536`]. Their window
//!   is closed. All hashes are what [`digests`] returned when compiled against it.
//!   - `waiting*`: an upgrade and a pool edit wait, with named images, baked images or the class.
//!   - `pinned-images`: a pool edit waits. The release has changed no default image and so records
//!     none: its simulator was given another default for flannel.
//!   - `requests`: one restart is spent. Another and a replacement have just been requested.
//!   - `restore-*`: a restore whose patch resizes the control plane, at the end of that phase.
//!
//! Each spec is what kube-apiserver returned under its CRDs. Its operator and plugin did not run:
//! the executor's annotations and labels, and `spec.restore`, were written in their formats.

use guestcluster_api::class::GuestClusterClass;
use guestcluster_api::labels;
use guestcluster_api::restore::RestorePhase;
use guestcluster_api::spec::GuestCluster;
use guestcluster_api::status::GuestClusterStatus;
use guestcluster_planner::fleet::class;
use guestcluster_planner::lifecycle::promotion::promote;
use guestcluster_planner::lifecycle::record;
use guestcluster_planner::model::action::{Action, Kind};
use guestcluster_planner::model::desired::{Desired, Settings};
use guestcluster_planner::model::observed::{Observed, Probe};
use guestcluster_planner::model::resolved::ResolvedGuest;
use guestcluster_planner::model::restore::SnapshotServer;
use guestcluster_planner::plan::plan;
use guestcluster_planner::report;
use rstest::rstest;
use serde::de::DeserializeOwned;
use serde_json::{Value, from_value, json};

use super::e36c536::{assert_parses_whole, digests, fields};
use super::stored_guest::StoredGuest;

const RELEASE: &str = "8df3e22";
const OPENING: &str = "2027-01-16T01:00:00Z";
const NEWER_FLANNEL: &str = "registry.example.com/flannel:newer";
const RESTART: &str = "restart.guestcluster.dev/prod-general-1";
const REPLACE: &str = "replace.guestcluster.dev/prod-general-2";

fn fixture<T: DeserializeOwned>(name: &str) -> T {
    super::fixture(&format!("{RELEASE}/{name}"))
}

fn load(name: &str) -> StoredGuest {
    load_from(RELEASE, name)
}

pub(super) fn load_from(release: &str, name: &str) -> StoredGuest {
    let mut guest = StoredGuest::load(release, name);
    let images = guest.images.iter().map(|image| image.status().clone());
    guest.observed.node_images.baked = images.collect();
    if guest.cluster.spec.restore.is_some() {
        guest.observed.snapshot_server = Probe::Known(SnapshotServer::Ready);
    }
    guest
}

pub(super) fn status(guest: &StoredGuest) -> &GuestClusterStatus {
    guest.cluster.status.as_ref().unwrap()
}

pub(super) fn in_force(guest: &StoredGuest) -> ResolvedGuest {
    guest.cluster.clone().into()
}

/// Returns a new GuestCluster with the spec that this one runs.
pub(super) fn running(guest: &ResolvedGuest) -> GuestCluster {
    let mut cluster = guest.to_stored();
    cluster.spec = (*guest.running).clone();
    cluster.status.get_or_insert_default().class = None;
    cluster
}

fn admit(guest: &mut StoredGuest) {
    let cluster = &in_force(guest);
    let namespace = json!({ "name": "tenant-a", "annotations": { labels::CLASSES: "weekly" } });
    let applied = class::admit(&class::Admission {
        cluster,
        namespace: &from_value(namespace).unwrap(),
        class: Some(&fixture("class")),
        update: false,
        tenant_guests: &Vec::new,
        now: guest.now,
    });
    assert_eq!(applied.as_ref().unwrap().rejection, None);
    let status = guestcluster_planner::report::class::guest_status(cluster, applied, guest.now);
    guest.cluster.status = from_value(json!(status)).unwrap();
}

/// Reconciles as an operator with a newer default for flannel. Stores the status and the lasting
/// record, which an upgrade may migrate, and returns the actions that annotate no Secret.
fn reconcile(guest: &mut StoredGuest) -> Vec<Action> {
    if guest.cluster.spec.class_ref.is_some() {
        admit(guest);
    }
    let (cluster, mut settings) = (in_force(guest), Settings::default());
    settings.default_images.changed = [("flannel".to_owned(), NEWER_FLANNEL.to_owned())].into();
    let desired = Desired::of(&cluster, &settings).unwrap();
    let previous = cluster.status.as_ref().unwrap();
    if let Some(status) = promote(&desired, &guest.observed, previous, guest.now) {
        guest.cluster.status = from_value(json!(status)).unwrap();
        return reconcile(guest);
    }
    guest.isolate(&desired);
    let mut plan = plan(&desired, &guest.observed, previous, guest.now);
    let status = report::status(&desired, &guest.observed, &plan, previous, guest.now);
    guest.cluster.status = from_value(json!(status)).unwrap();
    plan.actions.retain(|action| match action {
        Action::Annotate {
            object,
            annotations,
        } if object.kind == Kind::Secret => {
            let secret = guest.observed.secrets.get_mut(&object.name).unwrap();
            if let Some(text) = annotations.get(labels::RECORD) {
                secret.record = Some(text.clone());
            }
            if let Some(text) = annotations.get(labels::RESTORE_STATUS) {
                secret.restore = serde_json::from_str(text).unwrap();
            }
            false
        }
        _ => true,
    });
    plan.actions
}

/// Reconciles often enough to act on what the first reconciles only record.
pub(super) fn run(guest: &mut StoredGuest) -> Vec<Action> {
    (0..6).flat_map(|_| reconcile(guest)).collect()
}

/// Returns the first root disk that these actions create.
pub(super) fn new_root_disk(actions: &[Action]) -> &Value {
    let disk = actions.iter().find_map(|action| match action {
        Action::Create(disk) if disk.name.ends_with("-root") => Some(&disk.body),
        _ => None,
    });
    assert!(disk.is_some(), "{actions:?}");
    disk.unwrap()
}

fn deletes(actions: &[Action]) -> bool {
    actions
        .iter()
        .any(|action| matches!(action, Action::Delete { .. }))
}

#[test]
fn a_spec_sets_every_new_field() {
    let set = fields(&fixture::<Value>("objects/windows")["spec"], "", "spec");
    for path in fixture::<Vec<String>>("paths") {
        assert!(set.iter().any(|(_, own)| *own == path), "{path}");
    }
}

#[test]
fn the_specs_parse_whole_and_render_the_same_objects() {
    assert_parses_whole::<GuestClusterClass>(&fixture("class"));
    assert_parses_whole::<GuestCluster>(&fixture("objects/windows"));
    let released: Value = fixture("hashes");
    assert_eq!(digests(fixture("objects/windows")), released["windows"]);
}

#[rstest]
fn a_guest_parses_whole_and_renders_the_same_objects(
    #[values(
        "waiting",
        "waiting-baked",
        "waiting-class",
        "pinned-images",
        "requests",
        "restore-verifying",
        "restore-joining"
    )]
    name: &str,
) {
    let stored: Value = fixture(&format!("guests/{name}"));
    assert_parses_whole::<GuestCluster>(&stored["cluster"]);
    let mut cluster = running(&in_force(&load(name)));
    // The class is merged already.
    cluster.spec.class_ref = None;
    assert_eq!(digests(cluster), stored["hashes"]);
}

#[rstest]
fn an_edit_keeps_waiting(
    #[values("waiting", "waiting-baked", "waiting-class", "pinned-images")] name: &str,
) {
    let mut guest = load(name);
    let images = status(&guest).default_images.clone();
    assert_eq!(run(&mut guest), []);
    let mut conditions = status(&guest).conditions.iter();
    let wait = conditions.find(|own| own.type_ == "UpToDate").unwrap();
    assert_eq!(wait.reason, "AwaitingWindow");
    assert!(wait.message.contains(OPENING), "{wait:?}");
    assert_eq!(status(&guest).default_images, images);
}

/// This also shows that the plan does not end early.
#[rstest]
#[case("waiting", "prod-cp-2-root")]
#[case("waiting-baked", "prod-cp-2-root")]
#[case("waiting-class", "prod-cp-2-root")]
#[case("pinned-images", "prod-general-2-root")]
fn the_rollout_begins_when_the_window_opens(#[case] name: &str, #[case] disk: &str) {
    let mut guest = load(name);
    run(&mut guest);
    guest.now = OPENING.parse().unwrap();
    let actions = run(&mut guest);
    assert_eq!(new_root_disk(&actions)["metadata"]["name"], disk);
    assert_eq!(status(&guest).default_images["flannel"], NEWER_FLANNEL);
    let applies_cni = |action: &Action| matches!(action, Action::ApplyCni { .. });
    assert!(actions.iter().any(applies_cni), "{actions:?}");
}

#[rstest]
fn a_new_worker_clones_the_old_image_while_the_upgrade_waits(
    #[values("waiting", "waiting-baked", "waiting-class")] name: &str,
) {
    let mut guest = load(name);
    guest.cluster.spec.workers[0].replicas += 1;
    *guest.cluster.metadata.generation.as_mut().unwrap() += 1;
    let stored: Value = fixture(&format!("guests/{name}"));
    let mut objects = stored["objects"].as_array().unwrap().iter();
    let old = objects.find(|object| object["metadata"]["name"] == "prod-general-1-root");
    assert_eq!(
        new_root_disk(&run(&mut guest))["spec"],
        old.unwrap()["spec"]
    );
}

#[rstest]
#[case("waiting", "pinnedRelease")]
#[case("pinned-images", "defaultImages")]
#[case("restore-verifying", "specDigest")]
fn a_take_back_inherits_from_the_record(#[case] name: &str, #[case] field: &str) {
    let mut guest = load(name);
    let stored = json!(guest.cluster.status.replace(GuestClusterStatus::default()));
    let holders = record::holders("prod").map(|name| guest.observed.secrets[&name].clone());
    guest.cluster.metadata.uid = Some("another".to_owned());
    guest.observed = Observed {
        predecessor: Some(record::predecessor("uid-of-prod", &holders)),
        infra: guest.observed.infra,
        ..Observed::default()
    };
    reconcile(&mut guest);
    assert_eq!(json!(status(&guest)).get(field), Some(&stored[field]));
}

fn requests_without(keys: &[&str]) -> StoredGuest {
    let mut guest = load("requests");
    let annotations = guest.cluster.metadata.annotations.as_mut().unwrap();
    for key in keys {
        annotations.remove(*key).unwrap();
    }
    guest
}

#[test]
fn a_spent_restart_does_not_run_again() {
    assert_eq!(run(&mut requests_without(&[RESTART, REPLACE])), []);
}

#[test]
fn a_pending_restart_drains_only_its_machine() {
    let actions = run(&mut requests_without(&[REPLACE]));
    let drains = |action: &Action| match action {
        Action::SetDrain { node, since, .. } => node == "prod-general-1" && since.is_some(),
        _ => false,
    };
    assert!(
        !actions.is_empty() && actions.iter().all(drains),
        "{actions:?}"
    );
}

#[test]
fn a_pending_replacement_adds_a_machine_first() {
    let actions = run(&mut requests_without(&[RESTART]));
    assert_eq!(
        new_root_disk(&actions)["metadata"]["name"],
        "prod-general-3-root"
    );
    assert!(!deletes(&actions), "{actions:?}");
}

/// The edit is held only while `revertPatch` still yields the stored `status.specDigest`.
#[rstest]
#[case::continues_to_stop("restore-verifying", false, RestorePhase::Stopping, ["8Gi", "16Gi"])]
#[case::continues_to_clean_up("restore-joining", false, RestorePhase::CleaningUp, ["16Gi", "16Gi"])]
#[case::is_cancelled("restore-joining", true, RestorePhase::Cancelling, ["16Gi", "8Gi"])]
fn a_restore_with_a_patch(
    #[case] name: &str,
    #[case] cancel: bool,
    #[case] next: RestorePhase,
    #[case] memory: [&str; 2],
) {
    let mut guest = load(name);
    guest.cluster.spec.restore.as_mut().unwrap().cancel = cancel;
    assert_enters(&mut guest, next, memory);
}

/// `memory` is that of the control plane in force, before and after the next phase begins.
pub(super) fn assert_enters(guest: &mut StoredGuest, next: RestorePhase, memory: [&str; 2]) {
    let phase = |guest: &StoredGuest| status(guest).restore.as_ref().unwrap().phase;
    let machine = |guest: &StoredGuest| json!(in_force(guest).running.control_plane.machine);
    let stored = phase(guest);
    for _ in 0..3 {
        assert_eq!(machine(guest)["memory"], memory[0]);
        let actions = reconcile(guest);
        assert!(!deletes(&actions), "{actions:?}");
        if phase(guest) != stored {
            break;
        }
    }
    assert_eq!(phase(guest), next);
    assert_eq!(machine(guest)["memory"], memory[1]);
}
