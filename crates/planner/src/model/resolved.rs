//! A GuestCluster as it is stored, with the specs that follow from its class and revision (ADR 29).

use std::borrow::Cow;
use std::sync::Arc;

use guestcluster_api::class::AppliedClass;
use guestcluster_api::conditions::ConditionType;
use guestcluster_api::defaults::Defaults;
use guestcluster_api::operations::{Mode, Signals};
use guestcluster_api::requests::Request;
use guestcluster_api::restore::Edit;
use guestcluster_api::spec::{GuestCluster, GuestClusterSpec};
use guestcluster_api::status::GuestClusterStatus;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::{Condition, ObjectMeta};
use kube::Resource;
use kube::core::object::HasStatus;
use serde::Deserialize;

use super::migrate;
use super::revision::{self, Specs};

/// A GuestCluster, and the spec that it runs. It has no field `spec`, so that each reader chooses one.
#[derive(Clone, Debug, PartialEq, Deserialize, Resource)]
#[resource(inherit = GuestCluster)]
#[serde(from = "GuestCluster")]
pub struct ResolvedGuest {
    /// The stored metadata.
    pub metadata: ObjectMeta,
    /// The stored spec, as its owner wrote it.
    pub requested: Arc<GuestClusterSpec>,
    /// The stored status.
    pub status: Option<GuestClusterStatus>,
    /// The spec in force: merged with the class and the defaults, and without the edits that wait.
    pub running: Arc<GuestClusterSpec>,
    /// False until the operator has accepted a spec for a class. `running` then lacks the class.
    pub is_accepted: bool,
    /// Set while the spec in force is not the newest accepted one.
    pub(crate) specs: Option<Arc<Specs>>,
}

impl ResolvedGuest {
    /// Applies the class, and takes out the edits that wait.
    pub fn new(stored: GuestCluster) -> Self {
        Self::with_revision(stored, None)
    }

    /// Like [`Self::new`], given the spec in the ControllerRevision that [`Self::revision_name`] names.
    pub fn with_revision(stored: GuestCluster, revision: Option<&str>) -> Self {
        let mut guest = Self::as_promoted(stored);
        if let Some((running, specs)) = revision::resolve(&guest, revision) {
            (guest.running, guest.specs) = (Arc::new(running), Some(Arc::new(specs)));
        }
        guest
    }

    /// Applies the class, and assumes that no edit waits.
    pub fn as_promoted(mut stored: GuestCluster) -> Self {
        migrate::unset_switches(&mut stored.spec, stored.status.as_ref());
        let effective = stored.effective_spec();
        let is_accepted = effective.is_some();
        let mut merged = match effective {
            Some(Cow::Owned(spec)) => Some(spec),
            Some(Cow::Borrowed(_)) => None,
            // Revocations and the lasting record use even a spec that no class has accepted.
            None => Some(stored.defaults().filled(&stored.spec)),
        };
        if let Some(spec) = &mut merged {
            migrate::unset_switches(spec, stored.status.as_ref());
        }
        let requested = Arc::new(stored.spec);
        Self {
            metadata: stored.metadata,
            status: stored.status,
            running: merged.map_or_else(|| Arc::clone(&requested), Arc::new),
            requested,
            is_accepted,
            specs: None,
        }
    }

    /// Assumes that this spec is in force.
    pub(crate) fn assuming(&self, running: GuestClusterSpec) -> Self {
        Self {
            running: Arc::new(running),
            specs: None,
            ..self.clone()
        }
    }

    /// Returns the object as it is stored.
    pub fn to_stored(&self) -> GuestCluster {
        GuestCluster {
            metadata: self.metadata.clone(),
            spec: GuestClusterSpec::clone(&self.requested),
            status: self.status.clone(),
        }
    }

    /// Like [`Self::to_stored`], with a revision of any size in its status.
    pub fn to_backup(&self) -> GuestCluster {
        let mut stored = self.to_stored();
        let revision = stored.status.as_mut().and_then(|own| own.revision.as_mut());
        if let Some(revision) = revision.filter(|_| self.revision_name().is_some()) {
            revision.spec = self.revision().map(|spec| revision::encode(spec));
        }
        stored
    }

    /// Returns the ControllerRevision that holds the running spec, if that is too large for status.
    pub fn revision_name(&self) -> Option<&str> {
        let revision = self.status.as_ref()?.revision.as_ref()?;
        let name = revision.stored_in.as_deref();
        name.filter(|_| revision.spec.is_none())
    }

    /// Returns the revision to store, unless the spec from before a restore's edit is unknown.
    pub fn revision(&self) -> Option<&Arc<GuestClusterSpec>> {
        let known = self.specs.as_ref().map(|specs| &specs.revision);
        known.or_else(|| (self.restore_edit() == Edit::None).then_some(&self.running))
    }

    /// Returns the newest accepted spec, without the edit of a restore that has not completed.
    pub fn newest(&self) -> &GuestClusterSpec {
        self.specs
            .as_ref()
            .map_or(&self.running, |own| &own.candidate)
    }

    /// Returns the fields whose edits wait.
    pub fn waiting(&self) -> &[String] {
        self.specs.as_ref().map_or(&[], |specs| &specs.waiting)
    }

    /// Returns the spec that waits to be promoted: the newest one, or the next step towards it.
    pub fn candidate(&self) -> Option<&GuestClusterSpec> {
        let step = self.specs.as_ref()?.steps.iter().flatten().next();
        (!self.waiting().is_empty()).then(|| step.unwrap_or_else(|| self.newest()))
    }

    /// Returns the spec with the edit of a restore, while the one from before is in force.
    pub fn after_restore(&self) -> Option<&GuestClusterSpec> {
        self.specs.as_ref()?.after_restore.as_ref()
    }

    /// Returns every spec that the guest may come to run. The one in force is last.
    pub fn possible_specs(&self) -> impl Iterator<Item = &GuestClusterSpec> {
        let others = self.after_restore().into_iter().chain(self.candidate());
        others.chain([&*self.running])
    }

    /// Returns `status.class`.
    pub fn class(&self) -> Option<&AppliedClass> {
        self.status.as_ref()?.class.as_deref()
    }

    /// Returns the recorded defaults.
    pub fn defaults(&self) -> Defaults {
        self.status.as_ref().map_or_default(Defaults::of)
    }

    /// Returns the entries of `status.defaults` whose fields neither the spec nor its class sets.
    pub fn defaults_in_force(&self) -> Vec<&'static str> {
        let merged = self.class().and_then(AppliedClass::spec);
        self.defaults()
            .fill(&mut merged.unwrap_or_else(|| GuestClusterSpec::clone(&self.requested)))
    }

    /// Returns whether backups snapshot the volumes, given whether the site can.
    pub fn takes_snapshots(&self, is_possible: bool) -> bool {
        self.running.backups().is_some_and(|policy| {
            let has_default = policy.is_built_in() || !self.defaults().is_empty();
            policy
                .volume_snapshots
                .unwrap_or(has_default && is_possible)
        })
    }

    /// Returns the tenant in the labels of the guest's objects.
    pub fn tenant(&self) -> &str {
        let tenant = self
            .running
            .tenant
            .as_ref()
            .or(self.metadata.namespace.as_ref());
        tenant.map_or("", String::as_str)
    }

    /// Returns a condition in status.
    pub fn condition(&self, type_: ConditionType) -> Option<&Condition> {
        let mut all = self.status.as_ref()?.conditions.iter();
        all.find(|own| own.type_ == type_.as_str())
    }

    /// Returns whether the guest is protected from deletion.
    pub fn is_protected(&self) -> bool {
        self.requested.is_protected(self.class())
    }

    /// Returns the state of the edit that `spec.restore.revertPatch` reverts.
    pub fn restore_edit(&self) -> Edit {
        let request = self.requested.restore.as_ref();
        let request = request.filter(|request| request.revert_patch.is_some());
        let last = self.status.as_ref().and_then(|own| own.restore.as_ref());
        // The class may have rejected the revert.
        let saved = || Some(self.class()?.before_restore.as_ref()?.id);
        let id = request.map(|request| request.id).or_else(saved);
        id.map_or(Edit::None, |id| Edit::of(id, last))
    }

    /// Returns the value that makes a request for a machine now. A request with any other is spent.
    pub fn request_value(&self, request: Request, machine: &str) -> Option<&String> {
        let status = self.status.as_ref()?;
        let workers = status.workers.iter().flat_map(|pool| &pool.machines);
        let mut machines = workers.chain(&status.control_plane.machines);
        let machine = machines.find(|m| m.name == machine)?;
        match request {
            Request::Replace => status.original_uid.as_ref().or(self.metadata.uid.as_ref()),
            Request::Restart => machine.instance.as_ref().or(machine.boot_instance.as_ref()),
        }
    }

    /// Returns what decides the guest's mode.
    pub fn signals(&self) -> Signals {
        let (spec, meta, empty) = (&self.running, &self.metadata, GuestClusterStatus::default());
        Signals {
            paused: spec.paused,
            hibernated: spec.hibernated,
            protected: self.is_protected(),
            deleting: meta.deletion_timestamp.is_some(),
            orphaning: meta.finalizers.iter().flatten().any(|f| f == "orphan"),
            has_held_edit: self.restore_edit() == Edit::Held,
            has_earlier_spec: self.after_restore().is_some(),
            ..Signals::new(
                self.status.as_ref().unwrap_or(&empty),
                spec.restore.as_ref(),
            )
        }
    }

    /// Returns the guest's mode.
    pub fn mode(&self) -> Mode {
        self.signals().mode()
    }
}

impl From<GuestCluster> for ResolvedGuest {
    fn from(stored: GuestCluster) -> Self {
        Self::new(stored)
    }
}

impl HasStatus for ResolvedGuest {
    type Status = GuestClusterStatus;

    fn status(&self) -> Option<&GuestClusterStatus> {
        self.status.as_ref()
    }

    fn status_mut(&mut self) -> &mut Option<GuestClusterStatus> {
        &mut self.status
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    #[test]
    fn runs_the_effective_spec_and_stores_the_requested_one() {
        let effective = json!({ "version": "v1.36.3" }).to_string();
        let stored: GuestCluster = from_value(json!({
            "metadata": { "name": "a" }, "spec": { "classRef": { "name": "small" } },
            "status": { "class": { "effectiveSpec": effective } },
        }))
        .unwrap();
        let guest = ResolvedGuest::new(stored.clone());
        assert_eq!(guest.running.version, "v1.36.3");
        assert_eq!(guest.to_stored(), stored);
    }
}
