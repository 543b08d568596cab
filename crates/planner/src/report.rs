//! Computes the status of a GuestCluster.

pub mod class;
mod conditions;

use guestcluster_api::defaults::Defaults;
use guestcluster_api::labels::Role;
use guestcluster_api::names;
use guestcluster_api::operations::{Activity, Mode};
use guestcluster_api::spec::Topology;
use guestcluster_api::status::{ControlPlaneStatus, GuestClusterStatus, MachineStatus, PoolStatus};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;

use crate::facts::availability::{self, handover};
use crate::facts::machines::{MachineView, Phase, machines};
use crate::facts::ordinals::Ordinals;
use crate::facts::verdict::Facts;
use crate::facts::{
    drain_timeout, endpoint, initialised, kept_address, local_volumes, mode, newer_settings,
};
use crate::features::{addons, autoscaling, baking, credentials, drift, hibernation, mtu, restore};
use crate::lifecycle::disruption::{REMEDIATION_RESET_AFTER, remediations};
use crate::lifecycle::{operator_change, promotion, record};
use crate::manifests;
use crate::model::access::only_revokes;
use crate::model::action::{Action, Kind, Plan};
use crate::model::desired::{Desired, SpecErrors};
use crate::model::disruption::DisruptionReason;
use crate::model::observed::Observed;
use crate::model::resolved::ResolvedGuest;
use crate::model::version::parse_version;

/// Keeps status from growing without limit when pools are renamed.
const MAX_PAST_POOLS: usize = 500;

/// Returns the status of a cluster with a valid spec.
#[allow(clippy::too_many_lines, reason = "one entry for each field")]
pub fn status(
    desired: &Desired,
    observed: &Observed,
    plan: &Plan,
    previous: &GuestClusterStatus,
    now: Timestamp,
) -> GuestClusterStatus {
    let access = credentials::groups::status(desired, observed, previous);
    let observed = &*restore::visible(desired, observed, previous);
    let machines = machines(desired, observed, previous, now);
    let facts = Pools {
        desired,
        mode: mode::signals(desired, observed, previous, &machines).mode(),
        plan,
        now,
        ordinals: Ordinals {
            cluster: &desired.identity.name,
            observed,
            previous,
            machines: &machines,
        },
    };
    let control_plane = control_plane(&facts);
    let workers = workers(&facts);
    let ready_workers: i32 = workers.iter().map(|pool| pool.ready).sum();
    let (node_images, next_node_image) = baking::choice::statuses(desired, observed, previous, now);
    let initialised = initialised(previous, &machines);
    let revision = promotion::status(desired, observed, previous, initialised, now);
    let mut status = GuestClusterStatus {
        observed_generation: Some(desired.identity.generation),
        conditions: Vec::new(),
        rejected_writes: conditions::rejected_writes(observed, plan),
        addons: addons::statuses(desired, observed, plan.addons.as_ref(), previous),
        keeps_kube_proxy: addons::kube_proxy::is_kept(desired, observed, previous),
        node_images,
        next_node_image,
        pinned_release: previous.pinned_release.clone().filter(|_| {
            revision
                .iter()
                .all(|own| own.spec.is_none() && own.stored_in.is_none())
        }),
        revision,
        node_image_time: baking::choice::oldest_in_use(observed).map(Time),
        enforced: drift::enforced(observed, previous),
        template_aliases: manifests::template_aliases(desired, observed),
        defaults: Defaults::of(previous).entries(),
        default_images: operator_change::default_images(desired, plan, previous),
        newer_settings: newer_settings::status(desired, observed, previous),
        last_backup: match &observed.backups {
            Some(backups) => backups.last.map(Time),
            None => desired.backup.as_ref().and(previous.last_backup.clone()),
        },
        restore: previous.restore.clone(),
        spec_digest: desired
            .source
            .digest()
            .or_else(|| previous.spec_digest.clone()),
        class: previous.class.clone(),
        resume_by: hibernation::renewal::resume_by(desired, &machines, &control_plane, previous)
            .map(Time),
        credentials: credentials::condition::status(desired, observed, previous),
        access,
        mtu: mtu::status(desired, observed, previous),
        address_change: kept_address::status(desired, &machines, previous, now),
        original_uid: previous.original_uid.clone(),
        history_uid: record::history_uid(desired, observed, previous),
        endpoint: endpoint::in_use(desired, observed, previous, &machines)
            .as_ref()
            .map(endpoint::server),
        version: lowest_version(&control_plane).or_else(|| previous.version.clone()),
        initialised,
        control_plane,
        workers,
        capacity: conditions::capacity(desired, observed, previous),
        workers_summary: (desired.topology == Topology::Dedicated || desired.pools.len() > 1)
            .then(|| format!("{ready_workers}/{}", desired.worker_count())),
    };
    take_back(&mut status, observed, plan);
    restore::update_status(&mut status, desired, plan);
    let facts = Facts {
        desired,
        observed,
        plan,
        machines: &machines,
        status: &status,
        now,
    };
    status.conditions = conditions::conditions(&facts, &previous.conditions, now);
    status
}

fn take_back(status: &mut GuestClusterStatus, observed: &Observed, plan: &Plan) {
    let is_planned = plan
        .actions
        .iter()
        .any(|action| matches!(action, Action::RecordTakeBack(_)));
    if let Some(predecessor) = observed.predecessor.as_ref().filter(|_| is_planned) {
        status.original_uid = Some(predecessor.uid.clone());
        record::inherit(status, predecessor);
    }
}

/// Adds to the result of [`invalid`] what a revocation has achieved, which needs no valid spec.
pub fn add_revocation(
    status: &mut GuestClusterStatus,
    desired: &Desired,
    observed: &Observed,
    previous: &GuestClusterStatus,
    now: Timestamp,
) {
    status.access = credentials::groups::status(desired, observed, previous);
    status.credentials = credentials::condition::status(desired, observed, previous);
    let facts = Facts {
        desired,
        observed,
        plan: &Plan::default(),
        machines: &machines(desired, observed, previous, now),
        status,
        now,
    };
    if let Some(condition) = conditions::credentials_only(&facts, &previous.conditions) {
        status
            .conditions
            .retain(|other| other.type_ != condition.type_);
        status.conditions.push(condition);
    }
}

/// Returns the status of a cluster with an invalid spec. Only the conditions change.
pub fn invalid(
    cluster: &ResolvedGuest,
    errors: &SpecErrors,
    previous: &GuestClusterStatus,
    now: Timestamp,
) -> GuestClusterStatus {
    let generation = cluster.metadata.generation.unwrap_or_default();
    GuestClusterStatus {
        observed_generation: Some(generation),
        conditions: conditions::invalid(&errors.to_string(), generation, &previous.conditions, now),
        ..previous.clone()
    }
}

/// Returns the status to start from if the spec is invalid, or if no spec is in force. The plan is then
/// that of [`crate::plan_for_invalid_spec`].
pub fn unusable(
    cluster: &ResolvedGuest,
    errors: Option<&SpecErrors>,
    now: Timestamp,
) -> Option<GuestClusterStatus> {
    let previous = || cluster.status.clone().unwrap_or_default();
    // Class admission has written the conditions.
    only_revokes(cluster)
        .then(previous)
        .or_else(|| Some(invalid(cluster, errors?, &previous(), now)))
}

/// Inputs of the pool statuses.
struct Pools<'a> {
    mode: Mode,
    desired: &'a Desired,
    plan: &'a Plan,
    now: Timestamp,
    ordinals: Ordinals<'a>,
}

fn control_plane(facts: &Pools<'_>) -> ControlPlaneStatus {
    let pool = facts.pool(names::CONTROL_PLANE_POOL);
    ControlPlaneStatus {
        replicas: pool.replicas,
        ready: pool.ready,
        summary: Some(format!(
            "{}/{}",
            pool.ready,
            facts.desired.control_plane_size()
        )),
        last_ordinal: pool.last_ordinal,
        repairs: pool.repairs,
        last_repair: pool.last_repair,
        certificates_expire: certificates_expire(facts),
        disks_sharing_storage: conditions::disks_sharing_storage(
            facts.desired,
            facts.ordinals.observed,
            facts.ordinals.previous,
        ),
        machines: pool.machines,
    }
}

/// Returns the earliest certificate expiry, or the previous value if no machine was probed.
fn certificates_expire(facts: &Pools<'_>) -> Option<Time> {
    let known = facts.ordinals.observed.certificates.values();
    let known = known.map(|certificate| certificate.not_after).min();
    let before = &facts.ordinals.previous.control_plane.certificates_expire;
    known.map(Time).or_else(|| before.clone())
}

/// Returns the status of current and deleted worker pools. Deleted pools keep their ordinals in
/// case they are added again.
fn workers(facts: &Pools<'_>) -> Vec<PoolStatus> {
    let pools = &facts.desired.pools;
    let desired = pools
        .iter()
        .filter(|p| p.role == Role::Worker)
        .map(|p| &p.name);
    let machines = facts.ordinals.machines.values();
    let existing = machines.filter(|m| m.role == Role::Worker).map(|m| &m.pool);
    let past = facts.ordinals.previous.workers.iter();
    let past = past.filter(|p| p.last_ordinal > 0).map(|p| &p.name);
    let mut names: Vec<&String> = Vec::new();
    for name in desired.chain(existing).chain(past.take(MAX_PAST_POOLS)) {
        if !names.contains(&name) {
            names.push(name);
        }
    }
    names.into_iter().map(|name| facts.pool(name)).collect()
}

impl Pools<'_> {
    fn pool(&self, name: &str) -> PoolStatus {
        let machines = self.ordinals.machines.values();
        let mut members: Vec<_> = machines.filter(|m| m.pool == name).collect();
        members.sort_by_key(|machine| machine.ordinal);
        let ready = members.iter().filter(|m| m.phase() == Phase::Ready).count();
        let reserved_machines = self.reserved_machines(name, &members);
        let replicas = count(members.len());
        let (desired_replicas, awaits_other_pools) = handover::record(
            self.desired,
            self.ordinals.previous,
            self.ordinals.machines,
            self.mode,
            name,
        );
        let (repairs, last_repair) = self.remediations(name);
        let machines = members.into_iter().map(|machine| self.machine(machine));
        let machines: Vec<_> = machines.chain(reserved_machines).collect();
        PoolStatus {
            name: name.to_owned(),
            replicas,
            ready: count(ready),
            last_ordinal: self
                .ordinals
                .last(name)
                .max(self.recorded_now(name).unwrap_or_default()),
            repairs,
            last_repair,
            autoscaling: autoscaling::status(
                self.desired,
                self.plan,
                self.ordinals.previous,
                name,
                self.mode,
            ),
            desired_replicas,
            awaits_other_pools,
            drain_timeout_seconds: self.drain_timeout_seconds(name, !machines.is_empty()),
            machines,
        }
    }

    /// A removed pool keeps its timeout until its last machine is gone.
    fn drain_timeout_seconds(&self, pool: &str, has_machines: bool) -> u32 {
        let timeout = drain_timeout(self.desired, self.ordinals.previous, pool);
        let timeout = timeout.filter(|_| has_machines);
        timeout.map_or(0, |timeout| {
            u32::try_from(timeout.as_secs()).unwrap_or_default()
        })
    }

    /// Returns the pool's remediation count and last remediation time, including this plan.
    fn remediations(&self, pool: &str) -> (u32, Option<Time>) {
        let (count, last) = remediations(self.ordinals.previous, pool);
        let of_pool = |machine: &String| {
            let machine = self.ordinals.machines.get(machine);
            machine.is_some_and(|machine| machine.pool == pool)
        };
        let has_failed = |machine: &String| {
            let machine = self.ordinals.machines.get(machine);
            let counts =
                |m: &MachineView<'_>| self.ordinals.previous.initialised || !m.is_waiting();
            machine.is_some_and(|machine| machine.phase() == Phase::Failed && counts(machine))
        };
        let remediates = self.plan.actions.iter().any(|action| match action {
            Action::RecordDeparture {
                machine,
                why: DisruptionReason::Unhealthy,
            } => of_pool(machine),
            Action::Delete { object, .. } if object.kind == Kind::VirtualMachine => {
                let is_rejected = self.ordinals.observed.rejections.contains_key(&action.id());
                has_failed(&object.name) && of_pool(&object.name) && !is_rejected
            }
            _ => false,
        });
        if !remediates {
            return (count, last.map(Time));
        }
        let is_consecutive =
            last.is_some_and(|last| self.now.duration_since(last) < REMEDIATION_RESET_AFTER);
        (
            if is_consecutive { count + 1 } else { 1 },
            Some(Time(self.now)),
        )
    }

    fn machine(&self, machine: &MachineView<'_>) -> MachineStatus {
        let previous = machine.previous;
        let running = machine.vmi.filter(|vmi| vmi.phase == "Running");
        let leaving = match &self.plan.removals {
            Some(removals) => removals.get(&machine.name).copied(),
            None => machine.removal_reason(),
        };
        let claim = local_volumes::claim(self.ordinals.observed, machine);
        MachineStatus {
            local_claim: claim.map(str::to_owned),
            failed_instance: claim.and_then(|_| local_volumes::failed_instance(machine).cloned()),
            name: machine.name.clone(),
            host: machine.host().map(str::to_owned),
            failure_domain: machine.failure_domain().map(str::to_owned),
            addresses: machine
                .user_data
                .map_or_default(|secret| secret.networks.status()),
            version: machine
                .node
                // A guest's administrator can put anything here.
                .map(|node| format!("{:.64}", node.kubelet_version))
                .or_else(|| previous.and_then(|p| p.version.clone())),
            etcd_member: machine
                .member
                .map(|member| format!("{:x}", member.id))
                .or_else(|| previous.and_then(|p| p.etcd_member.clone())),
            boot_instance: previous
                .and_then(|p| p.boot_instance.clone())
                .or_else(|| running.map(|vmi| vmi.meta.uid.clone())),
            instance: machine.later_vmi().cloned(),
            replacement_requested: self.is_replacement_requested(machine),
            certificate_settings: previous
                .and_then(|p| p.certificate_settings.clone())
                .or_else(|| {
                    let is_issued = machine.role == Role::ControlPlane && machine.vm.is_some();
                    is_issued.then(|| manifests::certificate_digest(self.desired))
                }),
            bootstrap_warning: machine
                .settings_warning()
                .or_else(|| previous?.bootstrap_warning.clone()),
            phase: machine.phase().as_str().to_owned(),
            eviction: self.plan.evictions.get(&machine.name).cloned(),
            eviction_held_since: availability::held_since(
                machine,
                self.ordinals.observed,
                self.plan,
                self.now,
            )
            .map(Time),
            leaving: leaving.map(|reason| reason.as_str().to_owned()),
            // After a pause or a resume, a machine gets its full time to recover.
            unhealthy_since: machine
                .unhealthy_since(self.now)
                .filter(|_| self.mode.runs(Activity::Remediation))
                .map(Time),
        }
    }

    fn is_replacement_requested(&self, machine: &MachineView<'_>) -> bool {
        let machines = self.ordinals.machines.values();
        let active = machines.filter(|m| m.pool == machine.pool && !m.is_leaving());
        let pool = self.desired.pool(&machine.pool);
        (self.desired.asks_to_replace(&machine.name) && !machine.is_unmanaged())
            || (machine.previous.is_some_and(|p| p.replacement_requested)
                && pool.is_some_and(|pool| crate::facts::count(active.count()) > pool.replicas))
    }

    fn recorded_now(&self, pool: &str) -> Option<u32> {
        self.plan.actions.iter().find_map(|action| {
            if let Action::RecordOrdinals(ordinals) = action {
                return ordinals.get(pool).copied();
            }
            None
        })
    }

    /// Returns the machines that are reserved but have no objects. Surplus reservations are
    /// dropped.
    fn reserved_machines(&self, pool: &str, members: &[&MachineView<'_>]) -> Vec<MachineStatus> {
        let is_kept = |m: &&&MachineView<'_>| !matches!(m.phase(), Phase::Failed | Phase::Leaving);
        let existing = members.iter().filter(is_kept).count();
        // Keep all reservations if the plan stopped before sizing the pool.
        let size = match (self.desired.pool(pool), self.plan.sizes.get(pool)) {
            (None, _) => 0,
            (Some(_), size) => size.copied().unwrap_or(u32::MAX),
        };
        let missing = usize::try_from(size)
            .unwrap_or(usize::MAX)
            .saturating_sub(existing);
        let new = (self.ordinals.last(pool) + 1)..=self.recorded_now(pool).unwrap_or_default();
        let new = new.map(|ordinal| names::machine(&self.desired.identity.name, pool, ordinal));
        let names = self
            .ordinals
            .reserved(pool)
            .into_iter()
            .chain(new)
            .take(missing);
        let reserved = |name| MachineStatus {
            name,
            phase: Phase::Wanted.as_str().to_owned(),
            ..MachineStatus::default()
        };
        names.map(reserved).collect()
    }
}

fn count(number: usize) -> i32 {
    i32::try_from(number).unwrap_or(i32::MAX)
}

/// Returns the lowest kubelet version in the control plane.
fn lowest_version(control_plane: &ControlPlaneStatus) -> Option<String> {
    let versions = control_plane
        .machines
        .iter()
        .filter_map(|machine| machine.version.as_ref());
    versions
        .min_by_key(|version| parse_version(version))
        .cloned()
}
