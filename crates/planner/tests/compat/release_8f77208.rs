//! What release 8f77208 stored, made like the fixtures of [`super::e36c536`]. Never regenerate it from
//! newer code.
//!
//! - `paths.json` lists the spec fields that it added, and `objects/secure.json` adds them to the
//!   earlier `full.json`. For the earlier objects, its own tests required the earlier hashes.
//! - `guests` are hardened and have baked images. One was upgraded and revoked, one clones an image of
//!   another namespace, and two were orphaned: together they set every field of the lasting record.
//! - `bakes.json` holds the annotation of an image in each phase.

use std::sync::Arc;

use guestcluster_api::spec::GuestCluster;
use guestcluster_planner::fleet::baking::{self, Builder};
use guestcluster_planner::lifecycle::record;
use guestcluster_planner::model::action::Action;
use guestcluster_planner::model::baking::NodeImage;
use guestcluster_planner::model::desired::{Desired, Settings};
use guestcluster_planner::model::observed::Disk;
use guestcluster_planner::plan::plan;
use rstest::rstest;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value, from_value, json};

use super::e36c536::{assert_parses_whole, digests, fields};
use super::stored_guest::StoredGuest;

const RELEASE: &str = "8f77208";

fn fixture<T: DeserializeOwned>(name: &str) -> T {
    super::fixture(&format!("{RELEASE}/{name}"))
}

fn load(name: &str) -> (StoredGuest, Settings) {
    let site = fixture::<Value>(&format!("guests/{name}"))["nodeImages"].to_string();
    let settings = Settings {
        node_images: Arc::new(site.parse().unwrap()),
        ..Settings::default()
    };
    let mut guest = StoredGuest::load(RELEASE, name);
    let usable = guest
        .images
        .iter()
        .filter(|image| image.serves(&settings.node_images, "tenant-a", &[]));
    guest.observed.node_images.baked = usable.map(|image| image.status().clone()).collect();
    (guest, settings)
}

#[test]
fn a_spec_sets_every_new_field() {
    let set = fields(&fixture::<Value>("objects/secure")["spec"], "", "spec");
    for path in fixture::<Vec<String>>("paths") {
        assert!(set.iter().any(|(_, own)| *own == path), "{path}");
    }
}

#[test]
fn the_specs_parse_whole_and_render_the_same_objects() {
    let objects = fixture::<Map<_, _>>("hashes").into_iter();
    let objects = objects.map(|(name, released)| (fixture(&format!("objects/{name}")), released));
    let guests = ["guests/upgraded", "guests/shared-image"].map(fixture::<Value>);
    let guests = guests.map(|mut guest| (guest["cluster"].take(), guest["hashes"].take()));
    for (stored, released) in objects.chain(guests) {
        assert_parses_whole::<GuestCluster>(&stored);
        assert_eq!(digests(from_value(stored).unwrap()), released);
    }
}

/// Both copies of the record gain one fact, and keep all else.
#[cfg(test)]
fn migrate_record(guest: &mut StoredGuest, settings: &Settings, key: &str, value: &Value) {
    let desired = Desired::parse(&guest.cluster, settings).unwrap();
    let previous = guest.cluster.status.as_ref().unwrap();
    let actions = plan(&desired, &guest.observed, previous, guest.now).actions;
    for name in ["prod-ca", "prod-kubeconfig"] {
        let written = actions.iter().find_map(|action| match action {
            Action::Annotate {
                object,
                annotations,
            } if object.name == name => Some(annotations),
            _ => None,
        });
        let secret = guest.observed.secrets.get_mut(name).unwrap();
        let mut record: Value = serde_json::from_str(secret.record.as_ref().unwrap()).unwrap();
        record[key] = value.clone();
        record["serial"] = json!(record["serial"].as_u64().unwrap() + 1);
        secret.record = Some(record.to_string());
        let mut expected = json!({
            "guestcluster.dev/immutable-spec": secret.immutable_spec,
            "guestcluster.dev/record": secret.record,
            "guestcluster.dev/revocations": secret.revocations,
        });
        expected
            .as_object_mut()
            .unwrap()
            .retain(|_, own| !own.is_null());
        assert_eq!(json!(written), expected);
    }
}

/// Each machine's Secret records its age, and that its kubelet asks for certificates.
#[cfg(test)]
fn migrate_user_data(guest: &mut StoredGuest, settings: &Settings) {
    let desired = Desired::parse(&guest.cluster, settings).unwrap();
    guest.isolate(&desired);
    let previous = guest.cluster.status.as_ref().unwrap();
    let actions = plan(&desired, &guest.observed, previous, guest.now).actions;
    assert_eq!(actions.len(), guest.observed.vms.len(), "{actions:?}");
    for action in actions {
        let Action::Annotate {
            object,
            annotations,
        } = action
        else {
            panic!("{action:?}");
        };
        let secret = guest.observed.secrets.get_mut(&object.name).unwrap();
        assert_eq!(
            json!(annotations),
            json!({
                "guestcluster.dev/created-at": secret.meta.created.unwrap().to_string(),
                "guestcluster.dev/signed-kubelet": "true",
            })
        );
        (secret.signed_kubelet, secret.created_at) = (true, secret.meta.created);
    }
}

#[rstest]
fn an_upgrade_only_adds_to_annotations(#[values("upgraded", "shared-image")] name: &str) {
    let (mut guest, settings) = load(name);
    let stored = guest.cluster.status.clone().unwrap();
    let images = guest.images.iter().cloned();
    let images: Vec<_> = images
        .map(|image| (image, Some(Builder::default())))
        .collect();
    if !guest.cluster.spec.security.group_bindings.is_empty() {
        migrate_record(&mut guest, &settings, "groups", &json!(true));
    }
    migrate_user_data(&mut guest, &settings);
    // The second reconcile starts from the status that the first one wrote.
    for _ in 0..2 {
        if let Some(revision) = &guest.cluster.status.as_ref().unwrap().revision {
            let spec = json!(revision.spec);
            migrate_record(&mut guest, &settings, "revision", &spec);
        }
        let (cluster, observed) = (&guest.cluster, &guest.observed);
        let desired = Desired::parse(cluster, &settings).unwrap();
        let previous = cluster.status.as_ref().unwrap();
        assert_eq!(plan(&desired, observed, previous, guest.now).actions, []);
        let bakes = baking::plan(
            &settings,
            &observed.infra,
            &[&cluster.clone().into()],
            &images,
            guest.now,
        );
        assert!(
            bakes.bakes.is_empty() && bakes.unused.is_empty(),
            "{bakes:?}"
        );
        let (_, status) = guest.reconcile();
        assert_eq!(status.node_images, stored.node_images);
        guest.cluster.status = Some(status);
    }
}

/// This also shows that the plan does not end early.
#[rstest]
fn a_new_machine_clones_the_stored_image(#[values("upgraded", "shared-image")] name: &str) {
    let (mut guest, _) = load(name);
    guest.cluster.spec.workers[0].replicas += 1;
    guest.cluster.status = Some(guest.reconcile().1);
    let (actions, _) = guest.reconcile();
    let source = actions.iter().find_map(|action| match action {
        Action::Create(disk) if disk.name.ends_with("-root") => Some(&disk.body["spec"]["source"]),
        _ => None,
    });
    let stored: Value = fixture(&format!("guests/{name}"));
    let mut objects = stored["objects"].as_array().unwrap().iter();
    let root =
        objects.find(|object| object["metadata"]["labels"]["guestcluster.dev/disk"] == "root");
    assert_eq!(
        source,
        Some(&root.unwrap()["spec"]["source"]),
        "{actions:?}"
    );
}

#[test]
fn the_annotation_of_a_bake_opens_whole_in_every_phase() {
    for text in fixture::<Vec<String>>("bakes") {
        let stored: Value = text.parse().unwrap();
        let name = stored["image"]["name"].as_str().unwrap();
        let parse = |text: &str| NodeImage::parse("images", name, Disk::default(), text);
        let image = parse(&text).unwrap();
        assert_eq!(json!(image.status()), stored["image"]);
        assert_eq!(image.is_baked(), stored["phase"] == "Baked");
        assert!(image.is_shared());
        for field in stored.as_object().unwrap().keys() {
            let mut wrong = stored.clone();
            wrong[field] = json!(-0.5);
            assert_eq!(parse(&wrong.to_string()), None, "{field} is ignored");
        }
    }
}

#[rstest]
#[case("orphaned", &[
    ("/addressChange", "/addressChange"),
    ("/certificateSettings/prod-cp-1", "/controlPlane/machines/0/certificateSettings"),
    ("/drainTimeouts/general", "/workers/0/drainTimeoutSeconds"),
    ("/nodeImages", "/nodeImages"),
    ("/sizes/general", "/workers/0/autoscaling"),
    ("/templateAliases", "/templateAliases"),
])]
#[case("orphaned-in-restore", &[
    ("/lastOrdinals/general", "/workers/0/lastOrdinal"),
    ("/specDigest", "/specDigest"),
])]
fn a_take_back_inherits_the_whole_record(#[case] name: &str, #[case] pointers: &[(&str, &str)]) {
    let mut guest = StoredGuest::load(RELEASE, name);
    let holders: Vec<_> = std::mem::take(&mut guest.observed.secrets)
        .into_values()
        .collect();
    guest.observed.predecessor = Some(record::predecessor("uid-of-prod", &holders));
    guest.cluster.status.get_or_insert_default();
    let stored: Value = holders[0].record.as_ref().unwrap().parse().unwrap();
    let status = json!(guest.reconcile().1);
    for (from, to) in pointers {
        assert_eq!(
            status.pointer(to),
            Some(stored.pointer(from).unwrap()),
            "{from}"
        );
    }
    assert_eq!(status["restore"], json!(holders[0].restore));
}
