//! Sets, changes and removes every field of the GuestCluster CRD, in each [`Circumstance`]. Once the
//! guest has settled, it must equal a fresh one with the same spec, in both clusters.
//!
//! The fields come from the schema. `samples.yaml` has values where a type's generic ones are invalid,
//! and `differences.yaml` lists what an edit is meant to leave behind.

#![allow(
    clippy::unwrap_used,
    clippy::missing_panics_doc,
    reason = "a test fails by panicking"
)]

mod circumstance;
mod compare;
mod fields;
mod guest;
mod waiting;

use std::collections::BTreeSet;

use guestcluster_api::defaults::Defaults;
use guestcluster_api::status::GuestClusterStatus;
use guestcluster_api::updates::{immutable_values, refused};
use serde_json::{Value, json};

pub use circumstance::{Circumstance, Origin, Run};
pub use compare::{Findings, Intended};
pub use fields::{Field, Samples};
pub use guest::offering_samples;

/// An edit of one field.
pub struct Edit {
    /// The path below `spec`.
    pub field: String,
    /// `set`, `change` or `remove`.
    pub verb: &'static str,
    before: Value,
    after: Value,
}

impl Edit {
    /// Returns the distinct edits of a field between valid specs.
    pub fn of(field: &Field, base: &Value) -> Vec<Self> {
        let path = field.path.trim_start_matches("spec.");
        let mut variants = field.variants.clone();
        for spec in variants.iter_mut().filter(|_| path == "workers[].size") {
            spec["classRef"]["name"] = "a".into();
        }
        // A load balancer cannot take over the host of another type.
        if path == "controlPlane.endpoint.type" {
            json_patch::merge(
                &mut variants[0],
                &json!({ "controlPlane": { "endpoint": null } }),
            );
        }
        let [unset, first, second] = &variants;
        let unset = &without_incomplete(unset.clone(), path);
        let edits = [
            ("set", unset, first),
            ("change", first, second),
            ("remove", first, unset),
            ("set", unset, second),
            ("remove", second, unset),
        ];
        let mut verbs = BTreeSet::new();
        let edits = edits.into_iter().filter_map(|(verb, before, after)| {
            let mut edit = Self {
                field: path.to_owned(),
                verb,
                before: before.clone(),
                after: after.clone(),
            };
            guest::parse(before)
                .zip(guest::parse(after))
                .filter(|(old, new)| old != new)?;
            if edit.is_refused() {
                // Not every endpoint can be simulated, but each can be refused.
                edit.before = base.clone();
                edit.is_refused().then_some(())?;
            }
            verbs.insert(verb).then_some(edit)
        });
        edits.collect()
    }

    /// Whether it changes an immutable value, which the API server allows only on a new object.
    fn is_refused(&self) -> bool {
        let [old, new] = [&self.before, &self.after].map(guest::spec).map(|spec| {
            immutable_values(&Defaults::for_new_guest(&spec).filled(&spec), "tenant-a")
        });
        let status = GuestClusterStatus {
            initialised: true,
            revision: Some(Box::default()),
            ..GuestClusterStatus::default()
        };
        refused(&old, &new, &status).is_some()
    }

    /// Whether it can be taken back once it has begun.
    fn is_reversible(&self) -> bool {
        let back = Self {
            field: self.field.clone(),
            verb: self.verb,
            before: self.after.clone(),
            after: self.before.clone(),
        };
        // Downgrades are refused too.
        self.field != "version" && !back.is_refused()
    }
}

/// A required field is removed with the section that it belongs to.
fn without_incomplete(mut spec: Value, path: &str) -> Value {
    let pointer = format!("/{}", path.replace("[]", ".0").replace('.', "/"));
    let mut rest = pointer.as_str();
    while guest::parse(&spec).is_none()
        && let Some((parent, name)) = rest.rsplit_once('/')
    {
        if let Some(Value::Object(fields)) = spec.pointer_mut(parent) {
            fields.remove(name);
        }
        rest = parent;
    }
    spec
}
