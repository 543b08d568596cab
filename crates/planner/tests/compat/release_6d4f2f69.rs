//! What release 6d4f2f69 (0.3.0) stored. Never regenerate it from newer code.
//!
//! - `guests` were read from the local infrastructure while its operator and plugin ran. Secrets
//!   lack their data, and VMs their templates. The window is closed, so `status.revision` and its
//!   copy in the lasting record differ from `spec`.
//!   - `waiting`: an edit of all machines and one of the pool wait.
//!   - `waiting-rename`: the pool's new name waits.
//!   - `restore-*`: the edits of `waiting`, and a restore whose patch resizes the control plane, at
//!     the end of that phase.
//! - `objects`, `class.json` and `rollout.json` are what kube-apiserver returned under its CRDs.
//!   They set the fields that it added, of which `paths.json` lists those of a GuestCluster.
//!   `shared-names` has node files at paths that the operator writes too.
//!
//! All hashes are what [`digests`] returned when compiled against it.

use guestcluster_api::backup::GuestClusterBackup;
use guestcluster_api::class::GuestClusterClass;
use guestcluster_api::restore::RestorePhase;
use guestcluster_api::rollout::GuestClusterRollout;
use guestcluster_api::spec::GuestCluster;
use rstest::rstest;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value, from_value, json};

use super::e36c536::{assert_parses_whole, digests, fields};
use super::release_8df3e22::running;
use super::release_8df3e22::{assert_enters, in_force, load_from, new_root_disk, run, status};
use super::stored_guest::StoredGuest;

const RELEASE: &str = "6d4f2f69";
const OPENING: &str = "2027-01-09T01:00:00Z";

fn fixture<T: DeserializeOwned>(name: &str) -> T {
    super::fixture(&format!("{RELEASE}/{name}"))
}

fn assert_keeps_waiting(mut guest: StoredGuest, name: &str) {
    assert_eq!(run(&mut guest), []);
    let mut conditions = status(&guest).conditions.iter();
    let wait = conditions.find(|own| own.type_ == "UpToDate").unwrap();
    assert_eq!(wait.reason, "AwaitingWindow");
    assert!(wait.message.contains(OPENING), "{wait:?}");
    let stored = load_from(RELEASE, name);
    let waiting = |guest| &status(guest).revision.as_ref().unwrap().waiting;
    assert_eq!(waiting(&guest), waiting(&stored));
    assert_eq!(*in_force(&guest).running, *in_force(&stored).running);
}

#[test]
fn a_spec_sets_every_new_field() {
    let spec = &fixture::<Value>("objects/audit-webhook")["spec"];
    let set = fields(spec, "", "spec");
    for path in fixture::<Vec<String>>("paths") {
        assert!(set.iter().any(|(_, own)| *own == path), "{path}");
    }
}

#[test]
fn the_specs_parse_whole_and_render_the_same_objects() {
    assert_parses_whole::<GuestClusterClass>(&fixture("class"));
    assert_parses_whole::<GuestClusterRollout>(&fixture("rollout"));
    for (name, released) in fixture::<Map<_, _>>("hashes") {
        let stored = fixture(&format!("objects/{name}"));
        assert_parses_whole::<GuestCluster>(&stored);
        assert_eq!(digests(from_value(stored).unwrap()), released, "{name}");
    }
}

#[rstest]
fn a_guest_parses_whole_and_renders_the_same_objects(
    #[values("waiting", "waiting-rename", "restore-verifying", "restore-joining")] name: &str,
) {
    let stored: Value = fixture(&format!("guests/{name}"));
    assert_parses_whole::<GuestCluster>(&stored["cluster"]);
    for backup in stored["backups"].as_array().unwrap() {
        assert_parses_whole::<GuestClusterBackup>(backup);
    }
    let cluster = in_force(&load_from(RELEASE, name));
    assert_eq!(digests(running(&cluster)), stored["hashes"]);
}

#[rstest]
fn an_edit_keeps_waiting(#[values("waiting", "waiting-rename")] name: &str) {
    assert_keeps_waiting(load_from(RELEASE, name), name);
}

#[rstest]
fn the_record_returns_a_pruned_revision(#[values("waiting", "waiting-rename")] name: &str) {
    let mut guest = load_from(RELEASE, name);
    guest.cluster.status.as_mut().unwrap().revision = None;
    assert_keeps_waiting(guest, name);
}

/// This also shows that the plan does not end early.
#[rstest]
#[case("waiting", "prod-cp-2-root")]
#[case("waiting-rename", "prod-renamed-1-root")]
fn the_edit_applies_when_the_window_opens(#[case] name: &str, #[case] disk: &str) {
    let mut guest = load_from(RELEASE, name);
    run(&mut guest);
    guest.now = OPENING.parse().unwrap();
    assert_eq!(new_root_disk(&run(&mut guest))["metadata"]["name"], disk);
    assert_eq!(*in_force(&guest).running, guest.cluster.spec);
}

#[rstest]
#[case::continues_to_stop("restore-verifying", false, RestorePhase::Stopping, ["4Gi", "5Gi"])]
#[case::continues_to_clean_up("restore-joining", false, RestorePhase::CleaningUp, ["5Gi", "5Gi"])]
#[case::is_cancelled("restore-joining", true, RestorePhase::Cancelling, ["5Gi", "4Gi"])]
fn a_restore_applies_its_patch_but_no_waiting_edit(
    #[case] name: &str,
    #[case] cancel: bool,
    #[case] next: RestorePhase,
    #[case] memory: [&str; 2],
) {
    let mut guest = load_from(RELEASE, name);
    guest.cluster.spec.restore.as_mut().unwrap().cancel = cancel;
    assert_enters(&mut guest, next, memory);
    let spec = in_force(&guest).running;
    assert_eq!(json!(spec.workers[0].machine)["memory"], "4Gi");
    assert_eq!(spec.node.kubelet.max_pods, None);
}
