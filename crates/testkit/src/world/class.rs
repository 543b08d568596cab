//! Simulates class admission, and the cache that puts a spec in force.

use std::borrow::Cow;
use std::sync::Arc;

use guestcluster_api::class::AppliedClass;
use guestcluster_api::{GuestCluster, GuestClusterClass, Reason, labels};
use guestcluster_planner::class::rollout::{releases, with_refresh};
use guestcluster_planner::class::{Admission, admit, guest_status, reject};
use guestcluster_planner::credentials::only_revokes;
use guestcluster_planner::desired::put_in_force;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use k8s_openapi::jiff::Timestamp;
use serde_json::{from_value, json};

use super::{Fault, World};

pub(super) const CLASS: &str = "standard";
/// Everything that steps edit.
const OVERRIDES: [&str; 15] = [
    "addons",
    "backup",
    "loadBalancers",
    "capacityPolicy",
    "security",
    "controlPlane",
    "credentials",
    "hibernated",
    "maintenance",
    "network",
    "node",
    "volumes",
    "workers[].autoscaling",
    "workers[].machine",
    "workers[].rollout",
];

impl World {
    /// Returns the GuestCluster as the operator's cache has it.
    pub fn in_force(&self) -> Option<Cow<'_, GuestCluster>> {
        let mut cluster = Cow::Borrowed(self.cluster.as_ref()?);
        if self.class.is_some()
            || cluster
                .spec
                .restore
                .iter()
                .any(|r| r.revert_patch.is_some())
        {
            put_in_force(cluster.to_mut());
        }
        Some(cluster)
    }

    /// Gives the guest a class that changes none of its settings.
    pub(super) fn add_class(&mut self) {
        let Some(cluster) = self.cluster.as_ref().filter(|_| self.class.is_none()) else {
            return;
        };
        let version = |version| json!({ "version": version, "image": cluster.spec.image });
        let versions = ["v1.36.3", "v1.36.4", "v1.36.5", "v1.35.0"].map(version);
        let spec = json!({
            "revision": "1",
            "defaultVersion": "v1.36.3",
            "versions": versions,
            "allowedOverrides": OVERRIDES.map(|path| json!({ "path": path })),
        });
        self.class = from_value(spec)
            .ok()
            .map(|spec| Arc::new(GuestClusterClass::new(CLASS, spec)));
        // The CRD refuses a new `classRef` until the operator has recorded the current spec.
        if cluster.spec.class_ref.is_none() && self.status().initialised {
            self.admit();
        }
        self.edit(|cluster| cluster.spec.class_ref = from_value(json!({ "name": CLASS })).ok());
    }

    /// Lowers the class's quota below any guest's usage, or removes it.
    pub(super) fn limit_quota(&mut self, is_limited: bool) {
        if let Some(class) = &mut self.class {
            Arc::make_mut(class).spec.quota.get_or_insert_default().cpu = is_limited.then_some(1);
        }
    }

    /// Updates `status.class`. Returns whether the reconcile goes on.
    pub(super) fn admit(&mut self) -> bool {
        let Some((class, cluster)) = self
            .class
            .as_ref()
            .and_then(|class| Some((class, self.in_force()?)))
        else {
            return true;
        };
        if cluster.metadata.deletion_timestamp.is_some() && !cluster.spec.deletion.protected {
            return true;
        }
        let rollout = self.fleet_rollout.as_deref();
        let update = rollout.is_some_and(|rollout| releases(rollout, class, &cluster));
        let next = next_class(&cluster, class, update, self.now)
            .map(|next| with_refresh(next, &cluster, Some(class), rollout.into_iter(), self.now))
            .map(|next| self.validate_merged(&cluster, next));
        let has_spec = next
            .as_ref()
            .is_none_or(|next| next.effective_spec.is_some());
        if next.as_ref() != cluster.class() {
            // The API server stores only what is serialized.
            let status = from_value(json!(guest_status(&cluster, next, self.now))).ok();
            if let Some(cluster) = &mut self.cluster {
                cluster.status = status;
            }
        }
        has_spec || self.cluster.as_ref().is_some_and(only_revokes)
    }

    /// The operator sends each new effective spec to the API server as a dry run.
    fn validate_merged(&self, cluster: &GuestCluster, next: AppliedClass) -> AppliedClass {
        let is_same = |class: &AppliedClass| class.effective_spec == next.effective_spec;
        let is_new = next.name.is_some() && !cluster.class().is_some_and(is_same);
        if is_new && self.has(Fault::DryRunFails) {
            reject(cluster, Reason::Pending, "the dry run timed out")
        } else if is_new && self.has(Fault::MergedSpecInvalid) {
            reject(
                cluster,
                Reason::ClassViolation,
                "the merged spec is invalid",
            )
        } else {
            next
        }
    }
}

pub(super) fn next_class(
    cluster: &GuestCluster,
    class: &GuestClusterClass,
    update: bool,
    now: Timestamp,
) -> Option<AppliedClass> {
    let namespace = ObjectMeta {
        name: cluster.metadata.namespace.clone(),
        annotations: class
            .metadata
            .name
            .clone()
            .map(|name| [(labels::CLASSES.to_owned(), name)].into()),
        ..ObjectMeta::default()
    };
    admit(&Admission {
        cluster,
        namespace: &namespace,
        class: Some(class).filter(|_| {
            cluster
                .requested_spec()
                .class_ref
                .iter()
                .all(|own| Some(&own.name) == class.metadata.name.as_ref())
        }),
        update,
        tenant_guests: &Vec::new,
        now,
    })
}
