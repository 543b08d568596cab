//! Takeover steps: delete the Cluster API objects and hand the machines to the operator.

use std::collections::BTreeMap;

use guestcluster_api::labels;
use guestcluster_planner::manifests;
use serde_json::{Map, Value, json};

use super::shadow::set_labels;
use super::step::{Context, Goal, Step};
use crate::adopt::change::Change;
use crate::adopt::inventory::{Member, deletion_order};
use crate::adopt::observed::{Backup, Kind, Object, finalizers, name};

pub(in crate::adopt) fn take_over(context: &Context<'_>) -> Vec<Step> {
    vec![
        delete_cluster_api_objects(context),
        scrub(context),
        hand_over(context),
    ]
}

fn delete_cluster_api_objects(context: &Context<'_>) -> Step {
    let backup = Backup::secret(&context.before.name);
    let mark_started = set_labels(
        backup,
        [(labels::LEAVING.to_owned(), "true".to_owned())].into(),
    );
    let objects = deletion_order(context.before, context.members).into_iter();
    let removals = objects.filter_map(|object| {
        Some(Change::Remove {
            object: Object::from_manifest(object)?,
            finalizers: finalizers(object),
        })
    });
    Step {
        goal: Goal::TakeOver,
        title: "Delete the Cluster API objects, dependents first".to_owned(),
        why:
            "their finalizers must not run, because CAPK's deletes the VM and its user-data. CAPK \
             objects first lose their owner, so CAPK ignores them. Each object is then deleted \
             with propagation policy Orphan, and loses its finalizers only afterwards, or Cluster \
             API would restore them. First remove the manifests from Git and anything else that \
             applies them: a recreated Cluster claims the guest's keys and endpoint"
                .to_owned(),
        undo: Some(
            "they are recreated from the backup, paused, with the same owners and new UIDs; their \
             controllers rebuild the status"
                .to_owned(),
        ),
        changes: std::iter::once(mark_started).chain(removals).collect(),
    }
}

fn scrub(context: &Context<'_>) -> Step {
    let user_data = context
        .members
        .iter()
        .filter_map(|member| member.user_data.as_ref());
    let user_data = user_data.map(|name| Change::Scrub {
        object: Object::new(Kind::Secret, name),
    });
    let bootstrap = context.members.iter().filter_map(Member::bootstrap_secret);
    let bootstrap = bootstrap.filter(|name| context.before.secret(name).is_some());
    let retained = bootstrap.map(|name| Object::new(Kind::Secret, name));
    let mut labels = manifests::cluster_labels(context.desired);
    let purpose = labels::secret_purpose::ADOPTION.to_owned();
    labels.insert(labels::SECRET.to_owned(), purpose);
    let retained = retained.chain([Backup::secret(&context.before.name)]);
    Step {
        goal: Goal::TakeOver,
        title: "Remove keys and tokens from user-data".to_owned(),
        why: "joined machines no longer need them; Cluster API's bootstrap Secrets are kept for \
             --undo and labelled to be deleted with the GuestCluster"
            .to_owned(),
        undo: Some("CAPK regenerates the user-data from the bootstrap Secrets".to_owned()),
        changes: user_data
            .chain(retained.map(|secret| set_labels(secret, labels.clone())))
            .collect(),
    }
}

fn hand_over(context: &Context<'_>) -> Step {
    let vmis = context.members.iter().filter_map(|member| {
        let uid = member.instance_uid.as_ref()?;
        Some(format!("{} {uid}", member.infrastructure))
    });
    let vmis: Vec<_> = vmis.collect();
    let service = context.before.endpoint_service();
    let service = service.map(|service| Change::Set {
        object: Object::new(Kind::Service, name(service)),
        field: "spec.selector".to_owned(),
        value: selector(service),
    });
    let guest_cluster = Object::new(Kind::GuestCluster, &context.before.name);
    Step {
        goal: Goal::TakeOver,
        title: "Hand the machines over: unpause the GuestCluster".to_owned(),
        why: format!(
            "this is the last step: the operator now manages the machines and may replace one at \
             any time. The VMIs must still have these UIDs: {}",
            vmis.join(", ")
        ),
        undo: None,
        changes: service.into_iter().chain(unpause(guest_cluster)).collect(),
    }
}

pub(super) fn unpause(guest_cluster: Object) -> [Change; 2] {
    // Without the label, a later pause also stops status updates, as for any guest.
    let unlabel = Change::Label {
        object: guest_cluster.clone(),
        labels: [(labels::ADOPTED.to_owned(), None)].into(),
    };
    let paused = Change::Set {
        object: guest_cluster,
        field: "spec.paused".to_owned(),
        value: json!(false),
    };
    [unlabel, paused]
}

/// Adds the label that the operator uses to take Pods out of the endpoint, and drops keys that new
/// machines lack.
fn selector(service: &Value) -> Value {
    let kept = [labels::CAPI_CLUSTER, labels::CAPI_ROLE];
    let current = service["spec"]["selector"].as_object();
    let keys = current.into_iter().flat_map(Map::keys);
    let removed = keys.filter(|key| !kept.contains(&key.as_str()));
    let mut selector: BTreeMap<&str, Value> =
        removed.map(|key| (key.as_str(), Value::Null)).collect();
    selector.insert(labels::ENDPOINT, json!(labels::ENDPOINT_SERVING));
    json!(selector)
}
