//! Simulates class admission, and the cache that puts a spec in force.

use std::borrow::Cow;
use std::sync::Arc;

use guestcluster_api::class::{AppliedClass, GuestClusterClass};
use guestcluster_api::conditions::Reason;
use guestcluster_api::labels;
use guestcluster_api::spec::GuestCluster;
use guestcluster_planner::fleet::class::rollout::releases;
use guestcluster_planner::fleet::class::rollout::withdrawal::with_rollouts;
use guestcluster_planner::fleet::class::{Admission, admit, refuse_restore, reject};
use guestcluster_planner::model::access::only_revokes;
use guestcluster_planner::model::revision::put_in_force;
use guestcluster_planner::report::class::guest_status;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use k8s_openapi::jiff::Timestamp;
use serde_json::{from_value, json};

use super::{Fault, World};

pub(super) const CLASS: &str = "standard";
/// Everything that steps and waiting edits set.
const OVERRIDES: [&str; 22] = [
    "addons",
    "backup",
    "loadBalancers",
    "capacityPolicy",
    "security",
    "controlPlane",
    "credentials",
    "hibernated",
    "imageRepository",
    "maintenance",
    "maxPerHostPolicy",
    "network",
    "node",
    "profile",
    "volumes",
    "workers[].autoscaling",
    "workers[].devices",
    "workers[].image",
    "workers[].machine",
    "workers[].node",
    "workers[].placement",
    "workers[].rollout",
];

impl World {
    /// Returns the GuestCluster as the operator's cache has it.
    pub fn in_force(&self) -> Option<Cow<'_, GuestCluster>> {
        let mut cluster = Cow::Borrowed(self.cluster.as_ref()?);
        // Only to save time: the revision of a settled status is the spec itself.
        let is_settled = cluster.status.iter().all(|status| {
            status.observed_generation == cluster.metadata.generation
                && status.revision.iter().all(|own| own.waiting.is_empty())
                && (status.revision.is_some() || status.node_images.is_empty())
                && status
                    .conditions
                    .iter()
                    .all(|c| c.reason != Reason::InvalidSpec.as_str())
                && status.original_uid.is_none()
        });
        if !is_settled
            || self.class.is_some()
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
        self.admit_with(false)
    }

    /// Moves the guest to its class's current revision, as its turn in a rollout does.
    pub(crate) fn take_revision(&mut self) {
        self.admit_with(true);
    }

    fn admit_with(&mut self, update: bool) -> bool {
        let Some((class, cluster)) = self
            .class
            .as_ref()
            .and_then(|class| Some((class, self.in_force()?)))
        else {
            return true;
        };
        if cluster.metadata.deletion_timestamp.is_some() && !cluster.is_protected() {
            return true;
        }
        let rollout = self.fleet_rollout.as_deref();
        let update = update || rollout.is_some_and(|rollout| releases(rollout, class, &cluster));
        let next = next_class(&cluster, class, update, self.now)
            .map(|next| with_rollouts(next, &cluster, Some(class), rollout.into_iter(), self.now))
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
        let refused = self
            .in_force()
            .and_then(|own| refuse_restore(&own, || Some(Vec::new())));
        if let Some(status) = refused {
            self.write_status(status);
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
