//! The default of `deletion.protected`.

#![cfg(test)]

use guestcluster_api::spec::Profile;
use guestcluster_simulator::build::ClusterBuilder;
use rstest::rstest;
use serde_json::{Value, json};

use crate::situations::classes::{Site, guest};
use crate::situations::{cluster, settled};

fn unset(profile: Profile) -> ClusterBuilder {
    cluster("prod").with(|spec| (spec.deletion.protected, spec.profile) = (None, profile))
}

#[rstest]
#[case(Profile::Production, true)]
#[case(Profile::Lab, false)]
fn a_deletion_that_gets_past_admission_follows_the_profile(
    #[case] profile: Profile,
    #[case] stays: bool,
) {
    let mut world = settled(unset(profile).build());
    world.delete_cluster();
    world.run_until(200, |world, _| world.cluster().is_none());
    assert_eq!(world.cluster().is_some(), stays);
}

#[rstest]
#[case(json!({}), None, true)]
#[case(json!({}), Some(false), false)]
#[case(json!({ "profile": "Lab" }), None, false)]
#[case(json!({ "profile": "Lab", "deletion": { "protected": true } }), None, true)]
#[case(json!({ "deletion": { "protected": false } }), None, false)]
#[case(json!({ "deletion": { "protected": false } }), Some(true), true)]
fn a_class_sets_the_default(
    #[case] template: Value,
    #[case] own: Option<bool>,
    #[case] expected: bool,
) {
    let site = Site::new(&json!({ "template": template }));
    let mut guest = guest("a", &json!({ "deletion": { "protected": own } }));
    assert_eq!(site.admit(&mut guest), "");
    assert_eq!(guest.is_protected(), expected);
    // As in the effective specs of 0.3.0, which would otherwise count as changed.
    let stored = guest.class().and_then(|class| class.effective_spec.clone());
    assert!(stored.unwrap().contains(r#""protected":false"#));
}
