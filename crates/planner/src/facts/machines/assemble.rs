//! Builds machine views from the observed objects.

use std::collections::BTreeMap;

use guestcluster_api::labels::Role;
use guestcluster_api::names;
use guestcluster_api::restore::RestorePhase;
use guestcluster_api::status::GuestClusterStatus;
use guestcluster_bootstrap::console::Boot;
use guestcluster_capacity::Host;
use guestcluster_placement::Rollout;
use k8s_openapi::jiff::{SignedDuration, Timestamp};

use super::{MachineView, Phase, is_member_of, recorded};
use crate::facts::baking::has_lost_source;
use crate::facts::{restore, scheduling, spread};
use crate::manifests;
use crate::model::desired::Desired;
use crate::model::observed::{Disk, Meta, Observed, Secret, Vm, Vmi};
use crate::model::turn::Turn;

/// An outdated VM without console output for this long probably cannot boot its image.
const SILENT_BOOT_TIMEOUT: SignedDuration = SignedDuration::from_mins(5);
const UNSCHEDULABLE_TIMEOUT: SignedDuration = SignedDuration::from_mins(10);

/// Returns the cluster's machines by name. Objects are matched to machines by label.
pub fn machines<'a>(
    desired: &Desired,
    observed: &'a Observed,
    previous: &'a GuestClusterStatus,
    now: Timestamp,
) -> BTreeMap<String, MachineView<'a>> {
    // Disks are the last to go. If status was lost meanwhile, they would pass for a new machine's.
    let is_remnant = |meta: &Meta| {
        meta.deleting && recorded(previous).all(|own| Some(&own.name) != meta.machine.as_ref())
    };
    let disks = observed.disks.values().map(|disk| &disk.meta);
    let metas = observed
        .vms
        .values()
        .map(|vm| &vm.meta)
        .chain(observed.services.values().map(|service| &service.meta))
        .chain(observed.secrets.values().map(|secret| &secret.meta))
        .chain(disks.filter(|meta| !is_remnant(meta)));
    let assembler = Assembler {
        desired,
        observed,
        previous,
        now,
        initialised: is_initialised(observed, previous),
    };
    let mut found: BTreeMap<String, MachineView<'a>> = BTreeMap::new();
    for meta in metas {
        if let Some(name) = meta.machine.as_ref().filter(|n| !found.contains_key(*n)) {
            found.extend(assembler.view(name, meta).map(|view| (name.clone(), view)));
        }
    }
    found
}

/// Returns whether status, or a joined or adopted control-plane machine, shows that the guest is
/// initialised.
fn is_initialised(observed: &Observed, previous: &GuestClusterStatus) -> bool {
    let is_control_plane = |meta: &Meta| meta.pool.as_deref() == Some(names::CONTROL_PLANE_POOL);
    let joined = |secret: &Secret| secret.scrubbed && is_control_plane(&secret.meta);
    let adopted = |vm: &Vm| vm.meta.adopted && is_control_plane(&vm.meta);
    previous.initialised
        || observed.secrets.values().any(joined)
        || observed.vms.values().any(adopted)
}

fn has_run(machine: &MachineView<'_>) -> bool {
    machine.host().is_some() || machine.previous.is_some_and(|p| p.boot_instance.is_some())
}

/// A host that returns is Ready before it reports that its VMs have died.
fn runs_since((vmi, host): (&Vmi, &Host)) -> Option<Timestamp> {
    let returned = host
        .ready_since
        .and_then(|at| Timestamp::from_second(at).ok());
    returned.max(vmi.scheduled_at.filter(|_| vmi.phase == "Running"))
}

struct Assembler<'w, 'a> {
    desired: &'w Desired,
    observed: &'a Observed,
    previous: &'a GuestClusterStatus,
    now: Timestamp,
    initialised: bool,
}

impl<'a> Assembler<'_, 'a> {
    fn view(&self, name: &str, meta: &Meta) -> Option<MachineView<'a>> {
        let observed = self.observed;
        let pool = meta.pool.as_ref()?;
        let control_plane = pool == names::CONTROL_PLANE_POOL;
        let service = observed.services.get(name);
        let previous = recorded(self.previous).find(|machine| machine.name == name);
        let exists = self.guest_exists(previous.map(|machine| machine.phase.as_str()));
        let guest = observed.guest.known().filter(|_| exists);
        let etcd = observed.etcd.known().filter(|_| exists);
        let vmi = observed.vmis.get(name);
        let host = vmi.and_then(|vmi| vmi.host.as_ref());
        let mut hosts = observed.infra.hosts.iter();
        let live_host = host.and_then(|host| hosts.find(|h| h.name == *host && h.ready));
        let ordinal = names::ordinal(&self.desired.identity.name, pool, name);
        // Labels are not enough: the name must match too, unless the machine was adopted.
        if ordinal.is_none() && !meta.adopted {
            return None;
        }
        let mut view = MachineView {
            ordinal,
            name: name.to_owned(),
            pool: pool.clone(),
            role: if control_plane {
                Role::ControlPlane
            } else {
                Role::Worker
            },
            adopted: meta.adopted,
            user_data: self.user_data(name, meta),
            service,
            root_disk: observed.disks.get(&names::root_disk(name)),
            disks: self.disks(name),
            vm: observed.vms.get(name),
            vmi,
            node: guest.and_then(|guest| guest.nodes.get(name)),
            member: etcd
                .and_then(|etcd| etcd.members.iter().find(|m| is_member_of(m, name, service))),
            previous,
            console: observed.consoles.get(name).map_or(&[], Vec::as_slice),
            is_membership_known: !self.initialised
                || (guest.is_some() && (etcd.is_some() || !control_plane)),
            boot_age: SignedDuration::ZERO,
            kubeadm_timeout: self.desired.kubeadm_timeout,
            host_is_dead: host.is_some() && live_host.is_none(),
            runs_since: vmi.zip(live_host).and_then(runs_since),
            waits_for_host: vmi.is_some()
                && live_host.is_none()
                && !self.replacement_fits(name, pool),
            is_cut_off: (!control_plane && observed.is_endpoint_down())
                || observed.is_endpoint_closed(),
            is_unreachable: control_plane
                && matches!(
                    observed.guest,
                    crate::model::observed::Probe::Unreachable(_)
                )
                && observed.vms.get(name).is_some_and(|vm| vm.ready),
            never_started: false,
            waits_to_start: false,
        };
        self.judge(&mut view);
        Some(view)
    }

    /// Ignores a guest whose `kubeadm init` is unfinished. Nothing can join it, and its first machine
    /// must be replaced if init is interrupted. It stays ignored if init finishes during that removal.
    fn guest_exists(&self, previous_phase: Option<&str>) -> bool {
        let is_given_up = previous_phase == Some(Phase::Leaving.as_str());
        self.initialised || !(self.observed.init_unfinished || is_given_up)
    }

    /// Sets the fields that are derived from the others.
    fn judge(&self, view: &mut MachineView<'_>) {
        let observed = self.observed;
        // Workers outlive the control plane during a restore, and their state is unknown.
        view.is_membership_known &=
            self.initialised || self.previous.restore.is_none() || !view.is_bootstrapped();
        view.boot_age = self.boot_age(view);
        view.waits_to_start = view.can_still_start(observed);
        view.waits_for_host |= scheduling::waits_for_uncordon(observed, view);
        view.never_started =
            (!self.initialised && !view.is_waiting() && self.is_outdated_and_stuck(view))
                || self.is_stranded(view)
                || self.waits_for_lost_snapshot(view);
    }

    /// The guest's API is down, so this must not take until the boot timeout.
    fn waits_for_lost_snapshot(&self, machine: &MachineView<'_>) -> bool {
        self.previous.restore.as_ref().is_some_and(|restore| {
            let name = names::snapshot_server(&self.desired.identity.name, restore.snapshot_id());
            restore.phase == RestorePhase::Restoring
                && machine.boot().is_restoring()
                && restore::is_lost_to(machine, self.observed.services.get(&name))
        })
    }

    fn boot_age(&self, machine: &MachineView<'_>) -> SignedDuration {
        let Some((vmi, placed)) = machine.vmi.and_then(|vmi| Some((vmi, vmi.scheduled_at?))) else {
            return SignedDuration::ZERO;
        };
        let can_wait = vmi.phase == "Running" && !machine.host_is_dead;
        let since = match machine.user_data.and_then(|secret| secret.turn) {
            Some(Turn::Waiting) if can_wait && machine.is_waiting() => self.now,
            Some(Turn::Since(turn)) => turn.max(placed),
            Some(Turn::Waiting) | None => placed,
        };
        self.now.duration_since(since)
    }

    /// Returns whether the machine's volumes pin it to a full host while another host has capacity.
    fn is_stranded(&self, machine: &MachineView<'_>) -> bool {
        let pending = machine.vmi.filter(|vmi| vmi.unschedulable.is_some());
        let since = pending.and_then(|vmi| vmi.meta.created);
        let is_pinned = |(name, disk): &(&str, &Disk)| {
            let volume = self
                .observed
                .volumes
                .as_ref()
                .and_then(|volumes| volumes.get(*name));
            disk.is_populated() && volume.is_some_and(|volume| volume.affinity.is_some())
        };
        since.is_some_and(|since| self.now.duration_since(since) > UNSCHEDULABLE_TIMEOUT)
            && !has_run(machine)
            && !machine.waits_for_host
            && machine.disks.iter().any(is_pinned)
    }

    /// No rollout replaces such a machine before the guest is initialised.
    fn is_outdated_and_stuck(&self, machine: &MachineView<'_>) -> bool {
        let (Some(vm), Some(pool)) = (machine.vm, self.desired.pool(&machine.pool)) else {
            return false;
        };
        let is_silent =
            machine.boot_age > SILENT_BOOT_TIMEOUT && machine.boot() == Boot::Silent && !vm.ready;
        let is_outdated =
            |hash: &String| !manifests::template_hashes(self.desired, pool).contains(hash);
        let has_crashed = machine.exited_component().is_some() && !vm.ready;
        let lacks_image = |disk| has_lost_source(self.desired, self.observed, disk);
        (!has_run(machine) || is_silent || has_crashed)
            && (vm.template_hash.as_ref().is_some_and(is_outdated)
                || machine.root_disk.is_some_and(lacks_image))
    }

    fn disks(&self, machine: &str) -> Vec<(&'a str, &'a Disk)> {
        let prefix = format!("{machine}-");
        let named = self
            .observed
            .disks
            .range(prefix.clone()..)
            .take_while(|(name, _)| name.starts_with(&prefix));
        let own = named.filter(|(_, disk)| disk.meta.machine.as_deref() == Some(machine));
        own.map(|(name, disk)| (name.as_str(), disk)).collect()
    }

    /// Returns the user-data Secret. Adopted machines keep the name that Cluster API gave it.
    fn user_data(&self, name: &str, meta: &Meta) -> Option<&'a Secret> {
        let secrets = &self.observed.secrets;
        if !meta.adopted {
            return secrets.get(&names::user_data_secret(name));
        }
        let mut all = secrets.values();
        all.find(|secret| secret.meta.adopted && secret.meta.machine.as_deref() == Some(name))
    }

    /// Returns whether a replacement fits on some host, or already exists because of surge.
    fn replacement_fits(&self, name: &str, pool: &str) -> bool {
        let Some(desired) = self.desired.pool(pool) else {
            return true;
        };
        let of_pool = |meta: &&Meta| meta.pool.as_deref() == Some(pool) && !meta.deleting;
        let metas = self
            .observed
            .vms
            .values()
            .map(|vm| &vm.meta)
            .filter(of_pool);
        let machines: Vec<&str> = metas.filter_map(|meta| meta.machine.as_deref()).collect();
        let others = machines.iter().filter(|other| **other != name).count();
        if u32::try_from(others).is_ok_and(|others| others >= desired.replicas) {
            return true;
        }
        let hosts = &self.observed.infra.hosts;
        let member = |other: &&str| {
            let user_data = self.observed.secrets.get(&names::user_data_secret(other));
            let assigned = user_data.and_then(|secret| secret.failure_domain.as_deref());
            let host = self
                .observed
                .vmis
                .get(*other)
                .and_then(|vmi| vmi.host.as_deref());
            Some((spread::of_machine(desired, hosts, assigned, host)?, false))
        };
        let members: Vec<_> = machines
            .iter()
            .filter(|other| **other != name)
            .filter_map(member)
            .collect();
        let hosts = &spread::hosts_for_next(desired, hosts, &members);
        let fit = scheduling::fit(self.desired, self.observed, desired, &machines, hosts, name);
        !matches!(fit, Rollout::Neither { .. })
    }
}
