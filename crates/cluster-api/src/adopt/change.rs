//! An idempotent change to one object.
//!
//! To apply a change, read the object and send what [`Change::next`] returns until it is done. This
//! can be interrupted and resumed at any point.

use std::collections::BTreeMap;
use std::fmt;

use guestcluster_api::labels;
use k8s_openapi::ByteString;
use serde::Serialize;
use serde_json::{Value, json};

use super::observed::{Kind, Object, annotation, has_condition};
use crate::capi;
use crate::serve::user_data::scrubbed;

/// Value of the pause annotation that distinguishes our pauses from others.
pub(crate) const PAUSED_BY_ADOPTION: &str = "kubectl-guestcluster-adopt";
const USER_DATA_KEY: &str = "userdata";
/// Finalizers of the Kubernetes garbage collector.
const GC_FINALIZERS: [&str; 2] = ["orphan", "foregroundDeletion"];

/// A change to one object.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(tag = "does", rename_all = "camelCase")]
pub enum Change {
    /// Pauses the object and waits for its controller to acknowledge.
    Pause {
        /// Kind and name.
        object: Object,
    },
    /// Unpauses the object.
    Resume {
        /// Kind and name.
        object: Object,
    },
    /// Sets a field.
    Set {
        /// Kind and name.
        object: Object,
        /// Dot-separated field path.
        field: String,
        /// The value, with merge-patch semantics.
        value: Value,
    },
    /// Sets labels, or removes those without a value.
    Label {
        /// Kind and name.
        object: Object,
        /// Keys and values.
        labels: BTreeMap<String, Option<String>>,
    },
    /// Removes all owner references, so the object outlives its owners.
    Disown {
        /// Kind and name.
        object: Object,
        /// Kinds and names of the owners.
        owners: Vec<String>,
    },
    /// Replaces the owner references.
    Own {
        /// Kind and name.
        object: Object,
        /// Owner references.
        owners: Vec<Value>,
    },
    /// Creates the object.
    Create {
        /// Kind and name.
        object: Object,
        /// The full manifest.
        #[serde(skip)]
        body: Value,
    },
    /// Restores the status, unless the object already has conditions.
    Report {
        /// Kind and name.
        object: Object,
        /// The saved status.
        #[serde(skip)]
        status: Value,
    },
    /// Removes keys and tokens from user-data.
    Scrub {
        /// Kind and name.
        object: Object,
    },
    /// Deletes the object, orphaning its dependents, then removes its finalizers.
    Remove {
        /// Kind and name.
        object: Object,
        /// The object's finalizers.
        finalizers: Vec<String>,
    },
}

/// The next operation needed to apply a change.
#[derive(Clone, Debug, PartialEq)]
pub enum Next {
    /// The change is in effect.
    Done,
    /// Wait for another controller; holds the reason.
    Wait(String),
    /// Send this request, then read the object again.
    Write(Write),
}

/// A write request.
#[derive(Clone, Debug, PartialEq)]
pub enum Write {
    /// Create this object.
    Create(Value),
    /// Merge this into the object (RFC 7396), or into its status.
    Patch {
        /// The merge patch.
        body: Value,
        /// Whether the patch targets the status subresource.
        of_status: bool,
    },
    /// Delete the object with this UID.
    Delete {
        /// UID.
        uid: String,
        /// Whether to orphan its dependents.
        orphans: bool,
    },
}

impl Change {
    /// Returns the target object.
    pub const fn object(&self) -> &Object {
        match self {
            Self::Pause { object }
            | Self::Resume { object }
            | Self::Set { object, .. }
            | Self::Label { object, .. }
            | Self::Disown { object, .. }
            | Self::Own { object, .. }
            | Self::Create { object, .. }
            | Self::Report { object, .. }
            | Self::Scrub { object }
            | Self::Remove { object, .. } => object,
        }
    }

    /// Returns the next operation, given the live object.
    ///
    /// # Errors
    /// If the change cannot be applied.
    pub fn next(&self, live: Option<&Value>) -> Result<Next, String> {
        let Some(live) = live else {
            return match self {
                Self::Create { body, .. } => Ok(Next::Write(Write::Create(body.clone()))),
                Self::Set { object, .. } => Err(format!(
                    "{object} no longer exists: recreate it, or run --undo"
                )),
                // The other changes do not apply to a deleted object.
                _ => Ok(Next::Done),
            };
        };
        let is_deleting = !live["metadata"]["deletionTimestamp"].is_null();
        Ok(match self {
            Self::Create { object, .. } if is_deleting => {
                Next::Wait(format!("the previous {object} is still terminating"))
            }
            Self::Create { .. } => Next::Done,
            Self::Remove { object, .. } => removal(object, live),
            Self::Report { .. } if !live["status"]["conditions"].is_null() => Next::Done,
            Self::Scrub { .. } if annotation(live, labels::SCRUBBED).is_some() => Next::Done,
            Self::Scrub { object } => patch(scrub(object, live)?),
            Self::Pause { object } => pause(object, live),
            _ => {
                let body = self.merge_patch(live);
                let is_applied = is_applied(live, &body);
                if is_applied { Next::Done } else { patch(body) }
            }
        })
    }

    /// Returns the object that must survive this change untouched.
    pub fn preserved_object(&self) -> Option<Object> {
        match self {
            Self::Remove { object, .. } if object.kind == Kind::KubevirtMachine => {
                Some(Object::new(Kind::VirtualMachine, &object.name))
            }
            _ => None,
        }
    }

    /// Returns whether the change is already applied.
    pub fn is_done(&self, live: Option<&Value>) -> bool {
        matches!(self.next(live), Ok(Next::Done))
    }

    fn merge_patch(&self, live: &Value) -> Value {
        match self {
            Self::Set { field, value, .. } => field
                .rsplit('.')
                .fold(value.clone(), |inner, key| json!({ key: inner })),
            Self::Label { labels, .. } => json!({ "metadata": { "labels": labels } }),
            // The patch replaces the whole list, so guard against concurrent updates.
            Self::Disown { .. } => guarded_patch(live, "ownerReferences", &Value::Null),
            Self::Own { owners, .. } => {
                let none = owners.is_empty();
                let owners = if none { Value::Null } else { json!(owners) };
                guarded_patch(live, "ownerReferences", &owners)
            }
            Self::Report { status, .. } => json!({ "status": status }),
            Self::Resume { object } if object.kind == Kind::Cluster => json!({
                "metadata": { "annotations": { capi::PAUSED: null } }, "spec": { "paused": null },
            }),
            Self::Resume { .. } if annotation(live, capi::PAUSED) == Some(PAUSED_BY_ADOPTION) => {
                json!({ "metadata": { "annotations": { capi::PAUSED: null } } })
            }
            _ => json!({}),
        }
    }
}

/// Builds a metadata patch with UID and resourceVersion preconditions.
fn guarded_patch(live: &Value, field: &str, value: &Value) -> Value {
    let meta = &live["metadata"];
    json!({ "metadata": {
        "uid": meta["uid"], "resourceVersion": meta["resourceVersion"], field: value,
    } })
}

fn patch(body: Value) -> Next {
    let of_status = body.get("status").is_some();
    Next::Write(Write::Patch { body, of_status })
}

/// Returns whether the merge patch would be a no-op.
fn is_applied(live: &Value, merged: &Value) -> bool {
    match merged {
        Value::Object(fields) => fields
            .iter()
            .all(|(key, value)| is_applied(&live[key], value)),
        _ => live == merged,
    }
}

/// Cluster API and the operator acknowledge a pause with a condition; CAPK does not.
fn pause(object: &Object, live: &Value) -> Next {
    let annotated = json!({ "metadata": { "annotations": { capi::PAUSED: PAUSED_BY_ADOPTION } } });
    let body = match object.kind {
        Kind::GuestCluster => json!({ "spec": { "paused": true } }),
        Kind::Cluster => {
            let mut body = annotated;
            body["spec"] = json!({ "paused": true });
            body
        }
        _ => annotated,
    };
    if !is_applied(live, &body) {
        return patch(body);
    }
    let is_acknowledged = has_condition(live, "Paused", "True")
        && (object.kind != Kind::GuestCluster
            || live["status"]["observedGeneration"] == live["metadata"]["generation"]);
    if is_acknowledged || object.kind.is_capk() {
        return Next::Done;
    }
    let controller = if object.kind == Kind::GuestCluster {
        "the operator"
    } else {
        "Cluster API"
    };
    Next::Wait(format!(
        "{controller} has not set the Paused condition on {object}"
    ))
}

/// CAPK reconciles even a paused KubevirtMachine when its Machine changes, and deletes the VM of a
/// terminating one unless it has no owner. Cluster API honours the pause, but restores finalizers
/// removed before the deletion.
fn removal(object: &Object, live: &Value) -> Next {
    let meta = &live["metadata"];
    if meta["deletionTimestamp"].is_null() {
        if object.kind.is_capk() && !meta["ownerReferences"].is_null() {
            return patch(guarded_patch(live, "ownerReferences", &Value::Null));
        }
        if object.kind == Kind::GuestCluster && live["spec"]["deletion"]["protected"] != false {
            return patch(json!({ "spec": { "deletion": { "protected": false } } }));
        }
        return Next::Write(Write::Delete {
            uid: meta["uid"].as_str().unwrap_or_default().to_owned(),
            orphans: object.kind.is_cluster_api(),
        });
    }
    if object.kind == Kind::DataVolume {
        // CDI removes its own finalizers.
        return Next::Done;
    }
    let all = meta["finalizers"].as_array().into_iter().flatten();
    let (kept, others): (Vec<_>, Vec<_>) = all.partition(|finalizer| {
        GC_FINALIZERS
            .iter()
            .any(|collector| *finalizer == collector)
    });
    if others.is_empty() {
        return Next::Wait(format!(
            "the garbage collector has not orphaned the dependents of {object}"
        ));
    }
    patch(guarded_patch(live, "finalizers", &json!(kept)))
}

fn scrub(object: &Object, live: &Value) -> Result<Value, String> {
    let user_data: Option<ByteString> =
        serde_json::from_value(live["data"][USER_DATA_KEY].clone()).unwrap_or_default();
    let user_data = user_data
        .ok_or_else(|| format!("{object} has no key {USER_DATA_KEY}: check what modified it"))?;
    let user_data =
        scrubbed(&user_data.0).map_err(|error| format!("cannot scrub {object}: {error}"))?;
    Ok(json!({
        "metadata": { "annotations": { labels::SCRUBBED: "true" } },
        "data": { USER_DATA_KEY: ByteString(user_data) },
    }))
}

/// The alternate form omits the lengthy label keys.
impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let object = self.object();
        match self {
            Self::Pause { .. } => write!(f, "{object}: pause"),
            Self::Resume { .. } => write!(f, "{object}: unpause"),
            Self::Set { field, value, .. } => write!(f, "{object}: set {field} to {value}"),
            Self::Label { labels, .. } if f.alternate() => {
                let adds = labels.values().any(Option::is_some);
                write!(
                    f,
                    "{object}: {}",
                    if adds { "label" } else { "remove labels" }
                )
            }
            Self::Label { labels, .. } => write!(f, "{object}: {}", describe_labels(labels)),
            Self::Disown { owners, .. } => {
                write!(f, "{object}: remove owner {}", owners.join(", "))
            }
            Self::Own { owners, .. } => {
                let owners = owners.iter().map(owner_name);
                write!(
                    f,
                    "{object}: set owner {}",
                    owners.collect::<Vec<_>>().join(", ")
                )
            }
            Self::Create { .. } => write!(f, "{object}: create"),
            Self::Report { .. } => write!(f, "{object}: restore status"),
            Self::Scrub { .. } => write!(f, "{object}: remove keys and tokens"),
            Self::Remove { finalizers, .. } => {
                write!(f, "{object}: delete")?;
                if object.kind.is_cluster_api() {
                    f.write_str(", orphaning dependents")?;
                }
                if !finalizers.is_empty() {
                    write!(f, "; then remove finalizers {}", finalizers.join(", "))?;
                }
                Ok(())
            }
        }
    }
}

/// Formats an owner reference as `Kind name`.
pub(super) fn owner_name(reference: &Value) -> String {
    let field = |name: &str| reference[name].as_str().unwrap_or_default();
    format!("{} {}", field("kind"), field("name"))
}

fn describe_labels(labels: &BTreeMap<String, Option<String>>) -> String {
    let added = labels
        .iter()
        .filter_map(|(key, value)| Some(format!("{key}={}", value.as_ref()?)));
    let removed = labels.iter().filter(|(_, value)| value.is_none());
    let (added, removed) = (
        added.collect::<Vec<_>>().join(", "),
        removed
            .map(|(key, _)| key.as_str())
            .collect::<Vec<_>>()
            .join(", "),
    );
    match (added.is_empty(), removed.is_empty()) {
        (_, true) => format!("label {added}"),
        (true, _) => format!("remove labels {removed}"),
        _ => format!("label {added} and remove {removed}"),
    }
}
