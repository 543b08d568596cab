//! Checks that revoked kubeconfigs and dropped keys stay dead.

use std::collections::BTreeSet;

use guestcluster_api::conditions::ConditionType;
use guestcluster_api::{labels, names};
use guestcluster_planner::model::action::{Kind, Object};
use k8s_openapi::jiff::Timestamp;

use super::World;

#[derive(Clone, Debug, Default)]
pub(super) struct Revocations {
    /// Groups that a user has asked to revoke.
    requested: BTreeSet<String>,
    /// Those that the user has reason to believe dead.
    dead: BTreeSet<String>,
    /// The highest generation of keys that has been the only one.
    oldest_keys: u32,
    pub(super) kubeconfig_expires: Option<Timestamp>,
    /// The endpoint Service selects no Pod.
    pub(super) is_endpoint_closed: bool,
    pub(super) groups: super::groups::Groups,
}

impl World {
    fn issued_group(&self) -> Option<&String> {
        let name = names::secrets::kubeconfig(self.cluster_name());
        self.objects.secrets.get(&name)?.admin_group.as_ref()
    }

    /// Nobody expects a resume to let in what was withdrawn meanwhile.
    pub(super) fn is_asleep(&self) -> bool {
        self.is_true(ConditionType::Hibernated)
            && self.objects.vms.values().all(|vm| {
                vm.hibernated_at.is_some() && vm.run_strategy.as_deref() == Some("Halted")
            })
    }

    /// That holds for a start by hand only once the operator has seen the withdrawal, and may write.
    pub(super) fn note_start_by_hand(&mut self) {
        let could_act = self.cluster.as_ref().is_some_and(|own| {
            !own.spec.paused && self.status().observed_generation == own.metadata.generation
        });
        if !could_act && !self.revocations.is_endpoint_closed {
            self.revive_bound_groups();
            let bound = self.guest.admin_group.as_ref();
            self.revocations.dead.retain(|group| Some(group) != bound);
        }
    }

    pub(super) fn note_revocation(&mut self) {
        let group = self.issued_group().cloned();
        if self.is_asleep() {
            self.revocations.dead.extend(group.clone());
        }
        self.revocations.requested.extend(group);
    }

    pub(super) fn note_selector(&mut self, object: &Object) {
        if object.kind == Kind::Service
            && object.name == names::endpoint_service(self.cluster_name())
        {
            self.revocations.is_endpoint_closed =
                object.body["spec"]["selector"][labels::ENDPOINT] != labels::ENDPOINT_SERVING;
        }
    }

    /// Whether the kubeconfig in the Secret works, and no revoked one or removed group does.
    pub fn accepts_only_current_kubeconfig(&self) -> bool {
        let bound = self.guest.admin_group.as_ref();
        self.endpoint_serves()
            && bound == self.issued_group()
            && !self.binds_removed_group()
            && bound.is_some_and(|group| !self.revocations.requested.contains(group))
    }

    /// Whether clients reach an API server through the endpoint.
    pub fn endpoint_serves(&self) -> bool {
        !self.revocations.is_endpoint_closed && self.api_reachable()
    }

    pub(super) fn check_revoked(&mut self) {
        let Some(cluster) = &self.cluster else {
            return;
        };
        // As `kubectl wait` judges it.
        let mut conditions = cluster.status.iter().flat_map(|status| &status.conditions);
        let is_reported = conditions.any(|c| {
            c.type_ == ConditionType::CredentialsUpToDate.as_str()
                && c.status == "True"
                && c.observed_generation == cluster.metadata.generation
        });
        self.check_groups(is_reported);
        if is_reported {
            self.revocations
                .dead
                .clone_from(&self.revocations.requested);
        }
        let bound = self.guest.admin_group.as_ref();
        if bound.is_some_and(|group| self.revocations.dead.contains(group))
            && self.endpoint_serves()
        {
            self.invariants.violate("a revoked kubeconfig works");
        }
    }

    /// Nothing is issued from a CA that a rotation has dropped.
    pub(super) fn check_issuer(&mut self) {
        let Some(ca) = self
            .objects
            .secrets
            .get(&names::secrets::ca(self.cluster_name()))
        else {
            return;
        };
        if ca.keys.signing < self.revocations.oldest_keys {
            self.invariants.violate("a dropped CA has signed");
        } else if ca.keys.other.is_none() {
            self.revocations.oldest_keys = ca.keys.signing;
        }
    }
}
