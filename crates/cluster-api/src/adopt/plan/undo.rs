//! Undoes an adoption: restores the backup and resumes Cluster API.

use std::collections::BTreeMap;

use guestcluster_api::labels;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde_json::{Map, Value, json};

use super::shadow::{PAUSED_KINDS, launcher, set_labels};
use super::step::{Goal, Step};
use super::take_over::unpause;
use crate::adopt::change::{Change, PAUSED_BY_ADOPTION};
use crate::adopt::inventory::{Member, deletion_order, inventory};
use crate::adopt::observed::{
    Backup, Kind, Object, Observed, annotation, finalizers, kind_and_name, label, name,
};
use crate::capi;

/// Builds the steps that restore the backup, owners before dependents. Cluster API stays paused
/// until [`resume`].
pub(in crate::adopt) fn restore_steps(
    now: &Observed,
    before: &Observed,
    members: &[Member],
) -> Vec<Step> {
    let restore = Restore {
        now,
        before,
        members,
    };
    let remove = |kind, name: &str| {
        let finalizers = now.named(kind, name).map_or_default(finalizers);
        let object = Object::new(kind, name);
        Change::Remove { object, finalizers }
    };
    vec![
        step(
            "Pause the GuestCluster",
            "the operator must not act on machines that return to Cluster API",
            restore.pause(),
        ),
        step(
            "Recreate the Cluster API objects",
            "they are created paused, owners first; CAPK's status is restored too, because CAPK \
             checks each machine only once",
            restore.objects(),
        ),
        step(
            "Restore labels, owners and the endpoint's selector",
            "every object must match the backup",
            restore.metadata(),
        ),
        step(
            "Delete the GuestCluster",
            "it has no machines left; objects that the operator created for it are deleted too",
            [
                restore.images(),
                vec![remove(Kind::GuestCluster, &before.name)],
            ]
            .concat(),
        ),
        step(
            "Delete the backup",
            "everything in it has been restored",
            vec![remove(Kind::Secret, &Backup::secret(&before.name).name)],
        ),
    ]
}

/// Builds the last undo step. Owners go first because CAPK checks the Cluster first.
pub(in crate::adopt) fn resume(now: &Observed) -> Step {
    let objects = deletion_order(now, &inventory(now)).into_iter().rev();
    let objects = objects
        .filter(|object| has_adoption_pause(object))
        .filter_map(Object::from_manifest);
    step(
        "Unpause Cluster API and CAPK",
        "they resume managing the cluster",
        objects.map(|object| Change::Resume { object }).collect(),
    )
}

/// Builds the step that reverts the pause of an undo that has become impossible.
pub(in crate::adopt) fn abort_undo(guest_cluster: Object) -> Step {
    // The label identifies the pause as ours, so remove it last.
    let [unlabel, paused] = unpause(guest_cluster);
    step(
        "Unpause the GuestCluster again",
        "a machine was deleted before the operator saw the pause, so the adoption cannot be undone",
        vec![paused, unlabel],
    )
}

/// Returns whether an adoption or undo paused the GuestCluster.
pub(in crate::adopt) fn is_paused_by_us(guest_cluster: &Value) -> bool {
    guest_cluster["spec"]["paused"] == true && label(guest_cluster, labels::ADOPTED).is_some()
}

pub(in crate::adopt) fn has_adoption_pause(object: &Value) -> bool {
    annotation(object, capi::PAUSED) == Some(PAUSED_BY_ADOPTION)
}

fn step(title: &str, reason: &str, changes: Vec<Change>) -> Step {
    Step {
        goal: Goal::Undo,
        title: title.to_owned(),
        why: reason.to_owned(),
        undo: Some("run --shadow again".to_owned()),
        changes,
    }
}

struct Restore<'a> {
    now: &'a Observed,
    before: &'a Observed,
    members: &'a [Member],
}

impl Restore<'_> {
    /// Skips a GuestCluster that was always paused: the operator never acted on it.
    fn pause(&self) -> Vec<Change> {
        let guest_cluster = self.now.named(Kind::GuestCluster, &self.before.name);
        let was_reconciled =
            |object: &&Value| object["spec"]["paused"] != true || !finalizers(object).is_empty();
        let Some((guest_cluster, object)) = guest_cluster
            .filter(was_reconciled)
            .and_then(|live| Some((live, Object::from_manifest(live)?)))
        else {
            return Vec::new();
        };
        let is_paused_by_user =
            guest_cluster["spec"]["paused"] == true && !is_paused_by_us(guest_cluster);
        let adopted = [(labels::ADOPTED.to_owned(), "true".to_owned())];
        let add_label = (!is_paused_by_user).then(|| set_labels(object.clone(), adopted.into()));
        add_label
            .into_iter()
            .chain([Change::Pause { object }])
            .collect()
    }

    /// Recreates objects whose owners exist. The rest follow in later passes.
    fn objects(&self) -> Vec<Change> {
        let objects = deletion_order(self.before, self.members).into_iter().rev();
        objects.flat_map(|before| self.object(before)).collect()
    }

    fn object(&self, before: &Value) -> Vec<Change> {
        let Some((object, owners)) =
            Object::from_manifest(before).zip(self.owners(&before["metadata"]))
        else {
            return Vec::new();
        };
        let restore_status = |object: &Object| {
            let needs_status = object.kind.is_capk() && before["status"].is_object();
            needs_status.then(|| Change::Report {
                object: object.clone(),
                status: before["status"].clone(),
            })
        };
        let Some(now) = self.now.document(&object) else {
            if self.belongs_to_deleted_vm(&object) {
                return Vec::new();
            }
            let body = recreate_manifest(before, &owners);
            let restore_status = restore_status(&object);
            let create = Change::Create { object, body };
            return std::iter::once(create).chain(restore_status).collect();
        };
        if !now["metadata"]["deletionTimestamp"].is_null() {
            // A deletion cannot be cancelled, so finish it without cascading.
            let mut changes = self.disown(&now);
            let finalizers = finalizers(&now);
            changes.push(Change::Remove { object, finalizers });
            return changes;
        }
        let restore_status = restore_status(&object);
        restore_status
            .into_iter()
            .chain([Change::Own { object, owners }])
            .collect()
    }

    /// Orphans the dependents of a terminating object before they are garbage-collected.
    fn disown(&self, deleting: &Value) -> Vec<Change> {
        let uid = &deleting["metadata"]["uid"];
        let objects = Kind::ALL.into_iter().flat_map(|kind| self.now.all(kind));
        let objects = objects.filter_map(|object| {
            Some((Object::from_manifest(object)?, object["metadata"].clone()))
        });
        let secrets = self.now.secrets.known().into_iter().flatten();
        let secrets = secrets.filter_map(|secret| {
            let object = Object::new(Kind::Secret, secret.metadata.name.as_deref()?);
            Some((object, serde_json::to_value(&secret.metadata).ok()?))
        });
        let owned = objects.chain(secrets).filter(|(_, meta)| {
            let mut owners = meta["ownerReferences"].as_array().into_iter().flatten();
            owners.any(|owner| owner["uid"] == *uid)
        });
        let owners = vec![kind_and_name(deleting)];
        let disown = |object| Change::Disown {
            object,
            owners: owners.clone(),
        };
        owned.map(|(object, _)| disown(object)).collect()
    }

    /// Such objects are not recreated: they would boot a VM with an expired token. The pool creates
    /// a new machine instead.
    fn belongs_to_deleted_vm(&self, object: &Object) -> bool {
        let mut members = self.members.iter();
        let member = members.find(|m| match object.kind {
            Kind::Machine => m.machine == object.name,
            Kind::KubeadmConfig => m.bootstrap.as_ref() == Some(&object.name),
            Kind::KubevirtMachine => m.infrastructure == object.name,
            _ => false,
        });
        member.is_some_and(|member| {
            let vm = self
                .before
                .named(Kind::VirtualMachine, &member.infrastructure);
            !vm.is_some_and(|vm| self.now.still_exists(vm))
        })
    }

    /// Returns the owner references with current UIDs; `None` until all owners are recreated.
    fn owners(&self, meta: &Value) -> Option<Vec<Value>> {
        let owners = meta["ownerReferences"].as_array();
        let owners = owners.into_iter().flatten().map(|owner| {
            let mut owner = owner.clone();
            let stub = json!({ "kind": owner["kind"], "metadata": { "name": owner["name"] } });
            if let Some(object) = Object::from_manifest(&stub)
                && self.before.document(&object).is_some()
            {
                let now = self.now.document(&object)?;
                let is_live = now["metadata"]["deletionTimestamp"].is_null();
                owner["uid"] = is_live.then(|| now["metadata"]["uid"].clone())?;
            }
            Some(owner)
        });
        owners.collect()
    }

    /// Restores labels, owners and annotations of the objects that were kept.
    fn metadata(&self) -> Vec<Change> {
        // Restore the selector before the Pod labels, so the guest API stays reachable.
        let mut changes: Vec<_> = self.selector().into_iter().collect();
        for member in self.members {
            let name = &member.infrastructure;
            let vm = self.before.named(Kind::VirtualMachine, name);
            let Some(vm) = vm else { continue };
            // A VMI and its Pod get their labels from the VM's template.
            let template_labels = &vm["spec"]["template"]["metadata"]["labels"];
            let vmi = Object::new(Kind::VirtualMachineInstance, name);
            let pod = launcher(self.now, name);
            changes.extend(
                Object::from_manifest(vm)
                    .and_then(|object| self.restore_labels(object, &vm["metadata"]["labels"])),
            );
            for object in pod.into_iter().chain([vmi]) {
                changes.extend(self.restore_labels(object, template_labels));
            }
        }
        for secret in self.before.secrets.known().into_iter().flatten() {
            changes.extend(self.secret(&secret.metadata));
        }
        changes.extend(self.before.endpoint_service().and_then(|service| {
            let object = Object::from_manifest(service)?;
            self.restore_labels(object, &service["metadata"]["labels"])
        }));
        changes.extend(self.namespace());
        // All objects are back, so another takeover must pass preflight again.
        changes.push(Change::Label {
            object: Backup::secret(&self.before.name),
            labels: [(labels::LEAVING.to_owned(), None)].into(),
        });
        changes
    }

    fn restore_labels(&self, object: Object, before: &Value) -> Option<Change> {
        let now = self.now.document(&object)?;
        let labels = differing(&now["metadata"]["labels"], before);
        let labels: BTreeMap<_, _> = labels
            .filter(|(key, _)| is_managed_key(key))
            .map(|(key, value)| (key.clone(), value.as_str().map(str::to_owned)))
            .collect();
        (!labels.is_empty()).then_some(Change::Label { object, labels })
    }

    fn secret(&self, before: &ObjectMeta) -> Vec<Change> {
        let object = Object::new(Kind::Secret, before.name.as_deref().unwrap_or_default());
        let before = serde_json::to_value(before).unwrap_or_default();
        let Some(now) = self.now.document(&object) else {
            return Vec::new();
        };
        let annotations = differing(&now["metadata"]["annotations"], &before["annotations"]);
        let annotations: Map<_, _> = annotations
            .filter(|(key, _)| is_managed_key(key))
            .map(|(key, value)| (key.clone(), value.clone()))
            .collect();
        let annotations = (!annotations.is_empty()).then(|| Change::Set {
            object: object.clone(),
            field: "metadata.annotations".to_owned(),
            value: Value::Object(annotations),
        });
        let labels = self.restore_labels(object.clone(), &before["labels"]);
        let owners = self.owners(&before);
        let owners = owners.map(|owners| Change::Own { object, owners });
        labels
            .into_iter()
            .chain(annotations)
            .chain(owners)
            .collect()
    }

    fn selector(&self) -> Option<Change> {
        let before = self.before.endpoint_service()?;
        let now = self.now.endpoint_service()?;
        let keys = differing(&now["spec"]["selector"], &before["spec"]["selector"]);
        let keys: Map<_, _> = keys
            .map(|(key, value)| (key.clone(), value.clone()))
            .collect();
        (!keys.is_empty()).then(|| Change::Set {
            object: Object::new(Kind::Service, name(before)),
            field: "spec.selector".to_owned(),
            value: Value::Object(keys),
        })
    }

    fn is_last_guest(&self) -> bool {
        let mut all = self.now.all(Kind::GuestCluster).iter();
        all.all(|object| name(object) == self.before.name)
    }

    /// Golden images are shared within the namespace, so only the last guest deletes them.
    fn images(&self) -> Vec<Change> {
        let all = self.now.all(Kind::DataVolume).iter();
        let imported = all.filter(|disk| label(disk, labels::DISK) == Some(labels::DISK_GOLDEN));
        let removed = imported
            .filter_map(Object::from_manifest)
            .map(|object| Change::Remove {
                object,
                finalizers: Vec::new(),
            });
        removed.filter(|_| self.is_last_guest()).collect()
    }

    /// Keeps the namespace label if another guest needs it or a user set it.
    fn namespace(&self) -> Option<Change> {
        let is_due = self.is_last_guest() && self.now.is_labelled(labels::ADOPTED);
        let keys = [labels::GUESTS_NAMESPACE, labels::ADOPTED];
        is_due.then(|| Change::Label {
            object: Object::new(Kind::Namespace, &self.before.namespace),
            labels: keys.map(|key| (key.to_owned(), None)).into(),
        })
    }
}

/// Returns whether an adoption writes this label or annotation.
fn is_managed_key(key: &str) -> bool {
    let others = [labels::MANAGED_BY, labels::CAPI_CLUSTER, labels::CAPI_ROLE];
    key.starts_with(labels::GROUP) || others.contains(&key)
}

/// Yields each changed key with its previous value, or null if it had none.
fn differing<'a>(
    now: &'a Value,
    before: &'a Value,
) -> impl Iterator<Item = (&'a String, &'a Value)> {
    let keys = |map: &'a Value| map.as_object().into_iter().flat_map(Map::keys);
    let keys = keys(now).chain(keys(before));
    keys.filter(move |key| now[key.as_str()] != before[key.as_str()])
        .map(move |key| (key, &before[key.as_str()]))
}

/// Builds a paused manifest without server-populated fields.
fn recreate_manifest(before: &Value, owners: &[Value]) -> Value {
    let meta = &before["metadata"];
    let mut body = before.clone();
    body["metadata"] = json!({
        "name": meta["name"],
        "namespace": meta["namespace"],
        "labels": meta["labels"],
        "annotations": meta["annotations"],
        "finalizers": meta["finalizers"],
        "ownerReferences": owners,
    });
    if let Some(fields) = body.as_object_mut() {
        fields.remove("status");
    }
    let kind = Object::from_manifest(before).map(|object| object.kind);
    if kind.is_some_and(|kind| PAUSED_KINDS.contains(&kind)) {
        body["metadata"]["annotations"][capi::PAUSED] = json!(PAUSED_BY_ADOPTION);
    }
    if kind == Some(Kind::Cluster) {
        body["spec"]["paused"] = json!(true);
    }
    body
}
