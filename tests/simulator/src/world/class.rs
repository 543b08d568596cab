//! Simulates class admission, and the cache that puts a spec in force.

use std::sync::Arc;

use guestcluster_api::class::GuestClusterClass;
use guestcluster_api::conditions::Reason;
use guestcluster_api::labels;
use guestcluster_planner::fleet::class::Admission;
use guestcluster_planner::fleet::class::sequence::{DryRun, Outcome, Sequence, Step, next_step};
use guestcluster_planner::model::resolved::ResolvedGuest;
use guestcluster_planner::report::class::guest_status;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use serde_json::{from_value, json};

use super::{Fault, World};

pub(super) const CLASS: &str = "standard";
/// Everything that steps and waiting edits set.
const OVERRIDES: [&str; 23] = [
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
    "workers[].maxPerHost",
    "workers[].node",
    "workers[].placement",
    "workers[].rollout",
];

impl World {
    /// Returns the GuestCluster as the operator's cache has it.
    pub fn in_force(&self) -> Option<ResolvedGuest> {
        let cluster = self.cluster.clone()?;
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
        let has_patch = cluster
            .spec
            .restore
            .iter()
            .any(|r| r.revert_patch.is_some());
        if is_settled && self.class.is_none() && !has_patch {
            return Some(ResolvedGuest::as_promoted(cluster));
        }
        let large = self.large_revision(&cluster);
        Some(ResolvedGuest::with_revision(cluster, large.as_deref()))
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

    fn admit_with(&mut self, mut update: bool) -> bool {
        let (Some(class), mut dry_run) = (self.class.clone(), None) else {
            return true;
        };
        while let Some(cluster) = self.in_force() {
            let step = with_admission(&cluster, &class, self.now, |admission| {
                next_step(&Sequence {
                    admission: Admission {
                        update,
                        ..admission
                    },
                    classes: Some(&|name| {
                        Some(Arc::clone(&class)).filter(|own| own.name_any() == name)
                    }),
                    rollouts: self.fleet_rollout.as_slice(),
                    tenant: &|| None,
                    backups: &|| Some(Vec::new()),
                    dry_run: dry_run.as_ref(),
                })
            });
            match step {
                Step::DryRun(spec) => dry_run = Some((spec, self.validate_merged())),
                Step::Record(next) => {
                    let status = guest_status(&cluster, next.map(|next| *next), self.now);
                    // The API server stores only what is serialized.
                    self.write_status(from_value(json!(status)).unwrap_or(status));
                    update = false;
                }
                Step::Conclude(Outcome::RefuseRestore(status)) => self.write_status(*status),
                Step::Conclude(outcome) => return outcome == Outcome::Plan,
            }
        }
        true
    }

    fn validate_merged(&self) -> DryRun {
        if self.has(Fault::DryRunFails) {
            DryRun::Failed("the dry run timed out".to_owned())
        } else if self.has(Fault::MergedSpecInvalid) {
            DryRun::Invalid("the merged spec is invalid".to_owned())
        } else {
            DryRun::Valid
        }
    }
}

pub(super) fn with_admission<T>(
    cluster: &ResolvedGuest,
    class: &GuestClusterClass,
    now: Timestamp,
    decide: impl FnOnce(Admission<'_>) -> T,
) -> T {
    let namespace = ObjectMeta {
        name: cluster.metadata.namespace.clone(),
        annotations: class
            .metadata
            .name
            .clone()
            .map(|name| [(labels::CLASSES.to_owned(), name)].into()),
        ..ObjectMeta::default()
    };
    let mut named = cluster.requested.class_ref.iter();
    let is_named = named.all(|own| Some(&own.name) == class.metadata.name.as_ref());
    decide(Admission {
        cluster,
        namespace: &namespace,
        class: is_named.then_some(class),
        update: false,
        tenant_guests: &Vec::new,
        now,
    })
}
