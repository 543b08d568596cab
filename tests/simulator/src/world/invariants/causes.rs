//! Checks that the reason for which a joined machine is removed is true.
//!
//! This holds only while the operator's view is current, so it is not a violation: a test asks for it.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};

use guestcluster_api::labels::Role;
use guestcluster_api::names;
use guestcluster_api::restore::RestorePhase;
use guestcluster_api::spec::GuestClusterSpec;
use guestcluster_api::status::GuestClusterStatus;
use guestcluster_planner::facts::machines::recorded;
use guestcluster_planner::model::action::{Action, Kind};
use guestcluster_planner::model::observed::Observed;
use guestcluster_planner::model::resolved::ResolvedGuest;
use serde_json::json;

use super::super::guest::Stage;
use super::super::kubevirt::role_of;
use super::super::{ELASTIC_POOL, World};

#[derive(Clone, Debug, Default)]
pub(in crate::world) struct Causes {
    /// What each machine was made from.
    inputs: BTreeMap<String, u64>,
    /// The least that the autoscaler has asked for, or that a spec has allowed it.
    elastic_size: Option<i64>,
    /// The workers that could not reach the endpoint that the last restore began with.
    cut_off: BTreeSet<String>,
    needless: Option<String>,
}

impl Causes {
    pub(in crate::world) fn note_elastic_size(&mut self, size: i64) {
        self.elastic_size = Some(size.min(self.elastic_size.unwrap_or(size)));
    }

    pub(in crate::world) fn note_edit(&mut self, spec: &GuestClusterSpec) {
        for range in spec.workers.iter().flat_map(|pool| &pool.autoscaling) {
            self.note_elastic_size(range.max_replicas.into());
        }
    }
}

/// Hashes the settings that operations edit and that only a new machine can take.
fn inputs(spec: &GuestClusterSpec, pool: &str) -> u64 {
    let workers = spec.workers.iter().find(|own| own.name == pool);
    let inputs = json!([
        spec.version,
        spec.image,
        spec.node,
        spec.rollout_after,
        spec.security.kubelet_certificates,
        spec.security.hardened,
        spec.control_plane.endpoint.host,
        workers.map_or(&spec.control_plane.machine, |pool| &pool.machine),
    ]);
    let mut hasher = DefaultHasher::new();
    inputs.to_string().hash(&mut hasher);
    hasher.finish()
}

impl World {
    /// Describes the first removal of a joined machine that had no cause.
    pub fn needless_removal(&self) -> Option<&str> {
        self.invariants.causes.needless.as_deref()
    }

    /// Checks the step of a removal that cannot be undone. `status` is that of its plan.
    pub(in crate::world) fn check_cause(
        &mut self,
        observed: &Observed,
        status: &GuestClusterStatus,
        action: &Action,
    ) {
        if self.restore_phase() == Some(RestorePhase::Verifying)
            && let Some(cluster) = self.in_force()
        {
            let machines = self.objects.vms.keys();
            let cut_off = machines.filter(|name| self.uses_old_host(&cluster.running, name));
            self.invariants.causes.cut_off = cut_off.cloned().collect();
        }
        let name = match action {
            Action::WriteUserData(data) => {
                let made = self.in_force().map(|c| inputs(&c.running, &data.pool));
                let made = made.map(|inputs| (data.machine.clone(), inputs));
                return self.invariants.causes.inputs.extend(made);
            }
            Action::RemoveEtcdMember { machine, .. } => machine,
            Action::Delete { object, .. }
                if object.kind == Kind::VirtualMachine && role_of(&object.name) == Role::Worker =>
            {
                &object.name
            }
            _ => return,
        };
        let machine = recorded(status).find(|m| m.name == *name);
        let reason = if self.is_restore_cleanup(action) {
            "Restore"
        } else {
            machine.and_then(|m| m.leaving.as_deref()).unwrap_or("None")
        };
        if self.is_true_reason(observed, name, reason) == Some(false) {
            let error = format!("{name} was removed without a cause (reason: {reason})");
            self.record(&error);
            self.invariants.causes.needless.get_or_insert(error);
        }
    }

    /// Returns `None` for a machine that has not joined, or whose VM is already gone.
    fn is_true_reason(&self, observed: &Observed, name: &str, reason: &str) -> Option<bool> {
        self.machines.get(name).filter(|m| m.stage == Stage::Done)?;
        let vm = self.objects.vms.get(name).filter(|vm| !vm.meta.deleting)?;
        let (cluster, pool) = (self.in_force()?, vm.meta.pool.as_deref()?);
        Some(match reason {
            _ if cluster.metadata.deletion_timestamp.is_some() => true,
            "Restore" => !self.is_in_backup(name) || self.invariants.causes.cut_off.contains(name),
            "Surplus" => self.exceeds_size(observed, &cluster.running, pool),
            "Outdated" => self.is_outdated(&cluster, pool, name)?,
            "Displaced" => vm.meta.adopted,
            "Unhealthy" => {
                self.frozen.contains(name)
                    || self.broken_nodes.contains(name)
                    || self.is_on_dead_host(name)
                    || !self.has_node(name)
            }
            _ => false,
        })
    }

    /// A user may have deleted another VM since the operator looked.
    fn exceeds_size(&self, observed: &Observed, spec: &GuestClusterSpec, pool: &str) -> bool {
        let workers = spec.workers.iter().find(|own| own.name == pool);
        let size = match (pool, self.invariants.causes.elastic_size) {
            (names::CONTROL_PLANE_POOL, _) => spec.control_plane.replicas.into(),
            (ELASTIC_POOL, Some(size)) => size,
            _ => workers.map_or(0, |pool| pool.replicas.into()),
        };
        let is_kept = |name: &String| {
            !self.invariants.removed.contains(name)
                || self
                    .objects
                    .vms
                    .get(name)
                    .is_some_and(|vm| !vm.meta.deleting)
        };
        let vms = observed
            .vms
            .iter()
            .filter(|(name, vm)| !vm.meta.deleting && is_kept(name));
        let own = vms.filter(|(_, vm)| vm.meta.pool.as_deref() == Some(pool));
        own.count() > usize::try_from(size).unwrap_or_default()
    }

    fn uses_old_host(&self, spec: &GuestClusterSpec, name: &str) -> bool {
        let user_data = self.objects.secrets.get(&names::user_data_secret(name));
        let server = user_data.and_then(|secret| secret.server.as_ref());
        let mut both = spec.control_plane.endpoint.host.iter().zip(server);
        both.any(|(host, server)| !server.starts_with(&format!("{host}:")))
    }

    fn is_outdated(&self, cluster: &ResolvedGuest, pool: &str, name: &str) -> Option<bool> {
        let (spec, secrets) = (&cluster.running, &self.objects.secrets);
        let own = secrets.get(&names::user_data_secret(name))?;
        let current = secrets.get(&names::secrets::etcd(self.cluster_name()))?;
        let disk = self.objects.disks.get(&names::root_disk(name))?;
        let left = self.machines[name].expires.duration_since(self.now);
        let request = format!("replace.guestcluster.dev/{name}");
        // A member gets its SANs when it joins, which can be long after it was made.
        let mut host = spec.control_plane.endpoint.host.iter();
        let lacks_san = host.any(|host| !self.machines[name].sans.contains(host));
        let mut annotations = cluster.metadata.annotations.iter();
        Some(
            self.invariants.causes.inputs.get(name) != Some(&inputs(spec, pool))
                // During a bake, machines are made from the previous image.
                || self.images.get(name) != Some(&spec.version)
                || disk.node_image.is_some() != spec.image.is_baked()
                || own.keys != current.keys
                // A worker that joins while the endpoint changes still gets the old host.
                || (role_of(name) == Role::Worker && self.uses_old_host(spec, name))
                || (role_of(name) == Role::ControlPlane && left < self.certificate_validity() / 3)
                || (role_of(name) == Role::ControlPlane && lacks_san)
                || annotations.any(|all| all.contains_key(&request)),
        )
    }
}
