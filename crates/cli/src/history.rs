//! `kubectl guestcluster history`.

use anyhow::Result;
use clap::Args;
use guestcluster_api::labels;
use guestcluster_api::spec::EndpointType;
use guestcluster_planner::model::desired::Identity;
use guestcluster_planner::model::history::{CHANGE_CAUSE, Content, DIGEST, FIELD_MANAGER};
use guestcluster_planner::model::resolved::ResolvedGuest;
use guestcluster_planner::model::revision::halves::{machines, with_one_way_of};
use k8s_openapi::api::apps::v1::ControllerRevision;
use k8s_openapi::jiff::Timestamp;
use kube::api::ListParams;
use kube::{Api, Client, ResourceExt};
use serde::Serialize;
use serde_json::json;

use crate::connection::{Connection, server_error};
use crate::guests::{self, object_name};
use crate::output::Format;
use crate::plan::diff::{self, FieldChange};

/// The field manager of an undo, and the start of its change cause.
pub const PLUGIN: &str = "kubectl-guestcluster";
pub const UNDO_CAUSE: &str = "undo to ";

/// List a guest's last ten revisions, and what each changed.
///
/// A revision holds the version, images, node settings, control plane and pools.
#[derive(Args)]
pub struct Options {
    /// Name of the GuestCluster.
    #[arg(value_parser = object_name)]
    name: String,
    /// Namespace of the GuestCluster; default: the context's namespace.
    #[arg(short, long, value_name = "NAME", value_parser = object_name)]
    namespace: Option<String>,
    /// Output format.
    #[arg(short, long, value_enum, default_value = "text")]
    output: Format,
}

/// A stored revision.
pub struct Revision {
    pub number: i64,
    pub content: Content,
    metadata: ControllerRevision,
}

#[derive(Serialize)]
struct History {
    revisions: Vec<Entry>,
    /// The edit that no revision has yet.
    waiting: Vec<FieldChange>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Entry {
    revision: i64,
    time: Option<Timestamp>,
    field_manager: Option<String>,
    change_cause: Option<String>,
    /// Empty for the oldest revision.
    changes: Vec<FieldChange>,
}

pub async fn run(connection: &Connection, options: &Options) -> Result<()> {
    let (client, default) = connection.open().await?;
    let namespace = options.namespace.as_ref().unwrap_or(&default);
    let guest = guests::get(&client, namespace, &options.name).await?;
    let revisions = read(&client, &guest).await?;
    options.output.print(&history(&guest, &revisions), text)
}

/// Returns the guest's revisions, oldest first.
pub async fn read(client: &Client, guest: &ResolvedGuest) -> Result<Vec<Revision>> {
    let identity = Identity::of(guest);
    let api = Api::<ControllerRevision>::namespaced(client.clone(), &identity.namespace);
    let own = ListParams::default().labels(&format!("{}={}", labels::CLUSTER_UID, identity.uid));
    let mut all = Vec::new();
    for mut metadata in api.list(&own).await.map_err(server_error)? {
        // KubeVirt keeps ControllerRevisions too.
        if let Some(data) = metadata
            .data
            .take()
            .filter(|_| metadata.annotations().contains_key(DIGEST))
        {
            let mut content: Content = serde_json::from_value(data.0)?;
            content.spec = machines(&content.spec);
            all.push(Revision {
                number: metadata.revision,
                content,
                metadata,
            });
        }
    }
    all.sort_by_key(|own| own.number);
    // Release 0.3.0 left the endpoint's type out. One of these never follows another type.
    let mut later = guest.running.control_plane.endpoint.type_;
    for revision in all.iter_mut().rev() {
        let own = &mut revision.content.spec.control_plane.endpoint.type_;
        if matches!(later, EndpointType::NodePort | EndpointType::ClusterIp) {
            *own = later;
        }
        later = *own;
    }
    Ok(all)
}

fn history(guest: &ResolvedGuest, revisions: &[Revision]) -> History {
    let earlier = std::iter::once(None).chain(revisions.iter().map(|own| Some(&own.content)));
    History {
        revisions: revisions
            .iter()
            .zip(earlier)
            .map(|(own, before)| entry(own, before))
            .collect(),
        waiting: guest.candidate().map_or_default(|_| {
            let [old, new] =
                [&guest.running, guest.newest()].map(|spec| with_one_way_of(machines(spec), spec));
            diff::changes(&old, &new)
        }),
    }
}

fn entry(own: &Revision, before: Option<&Content>) -> Entry {
    let new = &own.content;
    let changes = before.into_iter().flat_map(|old| {
        let class = diff::compare("class".to_owned(), &json!(old.class), &json!(new.class));
        let images = diff::compare("images".to_owned(), &json!(old.images), &json!(new.images));
        let [(from, old_step), (to, new_step)] = [old, new].map(|own| {
            let mut spec = own.spec.clone();
            let step = spec
                .control_plane
                .machine
                .annotations
                .remove(labels::ACCEPTS_ONLY);
            (spec, step)
        });
        // The operator marks a step with that annotation, so it is nobody's edit.
        let used = old_step.filter(|_| new_step.is_none());
        let steps = [("step.prepares", new_step), ("step.turnsOn", used)];
        let steps = steps
            .map(|(name, settings)| diff::compare(name.to_owned(), &json!(null), &json!(settings)));
        diff::changes(&from, &to)
            .into_iter()
            .chain(steps.into_iter().flatten())
            .chain(class)
            .chain(images)
    });
    // A new image or class revision is no work of whoever edited the guest last.
    let is_edited = before.is_none_or(|old| {
        old.spec != new.spec && (new.requested.is_none() || old.requested != new.requested)
    });
    let annotation = |key: &str| {
        own.metadata
            .annotations()
            .get(key)
            .filter(|_| is_edited)
            .cloned()
    };
    Entry {
        revision: own.number,
        time: own.metadata.creation_timestamp().map(|time| time.0),
        field_manager: annotation(FIELD_MANAGER)
            .or_else(|| (!is_edited).then(|| labels::OPERATOR.to_owned())),
        // The annotation of an undo stays on the guest through later edits.
        change_cause: annotation(CHANGE_CAUSE).filter(|cause| {
            !cause.starts_with(UNDO_CAUSE)
                || annotation(FIELD_MANAGER).is_some_and(|own| own == PLUGIN)
        }),
        changes: changes.collect(),
    }
}

fn text(history: &History) -> String {
    let mut lines = Vec::new();
    let indented = |changes: &[FieldChange]| -> Vec<_> {
        changes.iter().map(|own| format!("  {own}\n")).collect()
    };
    for entry in &history.revisions {
        let parts = [
            Some(format!("Revision {}", entry.revision)),
            entry.time.map(|time| time.to_string()),
            entry
                .field_manager
                .as_ref()
                .map(|manager| format!("by {manager}")),
            entry
                .change_cause
                .as_ref()
                .map(|cause| format!("cause: {cause:?}")),
        ];
        lines.push(parts.into_iter().flatten().collect::<Vec<_>>().join(", ") + "\n");
        lines.extend(indented(&entry.changes));
    }
    if lines.is_empty() {
        lines.push("No revision is stored yet\n".to_owned());
    }
    if !history.waiting.is_empty() {
        lines.push("Waiting\n".to_owned());
        lines.extend(indented(&history.waiting));
    }
    lines.concat()
}

#[cfg(test)]
pub mod tests {
    use serde_json::{Value, from_value};

    use super::*;

    pub fn spec(cpu: i32) -> Value {
        json!({ "version": "v1.36.3", "workers": [{ "name": "w", "replicas": 1, "machine": { "cpu": cpu } }] })
    }

    pub fn guest(requested: &Value, running: &Value) -> ResolvedGuest {
        let status = json!({ "initialised": true, "revision": { "spec": running.to_string() } });
        from_value(json!({ "metadata": { "name": "a" }, "spec": requested, "status": status }))
            .unwrap()
    }

    pub fn revision(number: i64, content: Value) -> Revision {
        let annotations = json!({ FIELD_MANAGER: "argocd", CHANGE_CAUSE: "more CPUs" });
        let metadata =
            json!({ "creationTimestamp": "2027-01-02T03:04:05Z", "annotations": annotations });
        Revision {
            number,
            content: from_value(content).unwrap(),
            metadata: from_value(json!({ "metadata": metadata, "revision": number })).unwrap(),
        }
    }

    #[test]
    fn omits_applied_growth_and_the_cause_of_an_earlier_undo() {
        let (mut later, mut grown) = (revision(2, json!({ "spec": spec(4) })), spec(8));
        later
            .metadata
            .annotations_mut()
            .insert(CHANGE_CAUSE.to_owned(), "undo to revision 1".to_owned());
        grown["workers"][0]["replicas"] = json!(2);
        let text = text(&history(&guest(&grown, &spec(4)), &[later]));
        assert!(
            text.contains("cpu") && !text.contains("replicas") && !text.contains("undo"),
            "{text}"
        );
    }

    #[test]
    fn names_the_settings_of_a_step() {
        let mut step = spec(4);
        step["controlPlane"] =
            json!({ "machine": { "annotations": { labels::ACCEPTS_ONLY: "issuer" } } });
        let revisions = [(1, spec(4)), (2, step), (3, spec(4))]
            .map(|(number, spec)| revision(number, json!({ "spec": spec })));
        let text = text(&history(&guest(&spec(4), &spec(4)), &revisions));
        let changes: Vec<_> = text.lines().filter(|line| line.starts_with(' ')).collect();
        assert_eq!(
            changes,
            [
                r#"  step.prepares: set to "issuer""#,
                r#"  step.turnsOn: set to "issuer""#
            ]
        );
    }

    #[test]
    fn lists_each_change_with_its_author() {
        let revisions = vec![
            revision(4, json!({ "spec": spec(2) })),
            revision(5, json!({ "spec": spec(4), "images": { "node": "old" } })),
            revision(6, json!({ "spec": spec(4), "images": { "node": "new" } })),
        ];
        insta::assert_snapshot!(text(&history(&guest(&spec(8), &spec(4)), &revisions)), @r#"
        Revision 4, 2027-01-02T03:04:05Z, by argocd, cause: "more CPUs"
        Revision 5, 2027-01-02T03:04:05Z, by argocd, cause: "more CPUs"
          spec.workers[w].machine.cpu: 2 -> 4
          images.node: set to "old"
        Revision 6, 2027-01-02T03:04:05Z, by guestcluster-operator
          images.node: "old" -> "new"
        Waiting
          spec.workers[w].machine.cpu: 4 -> 8
        "#);
    }
}
