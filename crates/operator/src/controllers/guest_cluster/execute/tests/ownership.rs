//! Orphaning while the cache is stale.

use guestcluster_planner::model::observed::{Probe, Secret};

use super::*;
use crate::controllers::guest_cluster::observe::ownership::probe_orphaned;

#[rstest]
#[case::live(json!({ "uid": "ours" }), true)]
#[case::deleting(json!({ "uid": "ours", "deletionTimestamp": "2027-01-01T00:00:00Z" }), false)]
#[case::recreated(json!({ "uid": "other" }), false)]
#[tokio::test]
async fn sets_owner_only_for_live_cluster(#[case] metadata: Value, #[case] patches: bool) {
    let (client, requests) = client(move |_| (StatusCode::OK, json!({ "metadata": metadata })));
    let action = Action::SetOwner(VersionedRef {
        kind: Kind::Secret,
        name: "a-ca".to_owned(),
        uid: "s".to_owned(),
        resource_version: "1".to_owned(),
    });
    let _ = execute(&context(&client, Leader::Alone), vec![action]).await;
    assert_eq!(methods(&requests).contains(&Method::PATCH), patches);
}

#[rstest]
#[case::owned(service("ours"), Probe::Known(false))]
#[case::orphaned(json!({ "metadata": {} }), Probe::Known(true))]
#[case::other_controller(service("theirs"), Probe::NotProbed)]
#[tokio::test]
async fn detects_orphaning_past_the_cache(#[case] live: Value, #[case] expected: Probe<bool>) {
    let (client, _) = client(move |_| (StatusCode::OK, live.clone()));
    let mut desired = Desired::parse(&cluster(), &Settings::default()).unwrap();
    desired.identity.deleting = true;
    let scope = Scope {
        key: &NamespacedName::new("n", "a"),
        cluster: &ResolvedGuest::new(cluster()),
        desired: &desired,
    };
    let mut cached = Observed::default();
    cached.secrets.insert("a-ca".to_owned(), Secret::default());
    let context = context(&client, Leader::Alone);
    assert_eq!(
        probe_orphaned(context.infra(), &scope, &cached).await,
        expected
    );
}
