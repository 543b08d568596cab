//! Views of machines, from the objects that carry their names.

use std::collections::BTreeMap;

use guestcluster_api::labels::Role;
use guestcluster_api::names;
use guestcluster_api::status::GuestClusterStatus;
use guestcluster_bootstrap::console::Boot;
use guestcluster_placement::Rollout;
use k8s_openapi::jiff::{SignedDuration, Timestamp};

use super::{MachineView, is_member_of, recorded};
use crate::observed::{Disk, Meta, Observed, Secret, Vm};
use crate::wanted::Wanted;
use crate::{home, render};

/// An outdated VM that is silent for this long probably cannot boot its image.
const SILENT_BOOT_TIMEOUT: SignedDuration = SignedDuration::from_mins(5);
const UNSCHEDULABLE_TIMEOUT: SignedDuration = SignedDuration::from_mins(10);

/// All machines of the cluster, by name. An object tells its machine by label, never by name.
pub fn machines<'a>(
    wanted: &Wanted,
    seen: &'a Observed,
    previous: &'a GuestClusterStatus,
    now: Timestamp,
) -> BTreeMap<String, MachineView<'a>> {
    let metas = seen
        .vms
        .values()
        .map(|vm| &vm.meta)
        .chain(seen.services.values().map(|service| &service.meta))
        .chain(seen.secrets.values().map(|secret| &secret.meta))
        .chain(seen.disks.values().map(|disk| &disk.meta));
    let facts = Facts {
        wanted,
        seen,
        previous,
        now,
        begun: has_begun(seen, previous),
    };
    let mut found: BTreeMap<String, MachineView<'a>> = BTreeMap::new();
    for meta in metas {
        if let Some(name) = meta.machine.as_ref().filter(|n| !found.contains_key(*n)) {
            found.extend(facts.view(name, meta).map(|view| (name.clone(), view)));
        }
    }
    found
}

/// A guest exists that must not be initialised again: status says so, or a control-plane machine
/// was seen to have joined, here or before it was adopted.
fn has_begun(seen: &Observed, previous: &GuestClusterStatus) -> bool {
    let leads = |meta: &Meta| meta.pool.as_deref() == Some(names::CONTROL_PLANE_POOL);
    let joined = |secret: &Secret| secret.scrubbed && leads(&secret.meta);
    let adopted = |vm: &Vm| vm.meta.adopted && leads(&vm.meta);
    previous.initialised || seen.secrets.values().any(joined) || seen.vms.values().any(adopted)
}

fn has_run(machine: &MachineView<'_>) -> bool {
    machine.host().is_some() || machine.previous.is_some_and(|p| p.boot_instance.is_some())
}

/// What a view is put together from.
struct Facts<'w, 'a> {
    wanted: &'w Wanted,
    seen: &'a Observed,
    previous: &'a GuestClusterStatus,
    now: Timestamp,
    begun: bool,
}

impl<'a> Facts<'_, 'a> {
    fn view(&self, name: &str, meta: &Meta) -> Option<MachineView<'a>> {
        let seen = self.seen;
        let pool = meta.pool.as_ref()?;
        let control_plane = pool == names::CONTROL_PLANE_POOL;
        let service = seen.services.get(name);
        // A guest whose init was not finished is none: nothing could join it, and its first machine
        // must be given up if that boot is cut short.
        let exists = self.begun || !seen.init_unfinished;
        let guest = seen.guest.known().filter(|_| exists);
        let etcd = seen.etcd.known().filter(|_| exists);
        let instance = seen.instances.get(name);
        let placed = instance.and_then(|instance| instance.placed);
        let host = instance.and_then(|instance| instance.host.as_ref());
        let is_alive = |host: &String| seen.infra.hosts.iter().any(|h| h.name == *host && h.ready);
        let is_housed = host.is_some_and(is_alive);
        let ordinal = names::ordinal(&self.wanted.identity.name, pool, name);
        // What has neither a name of ours nor was adopted is none of ours, whatever labels it has.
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
            root_disk: seen.disks.get(&names::root_disk(name)),
            disks: self.disks(name),
            vm: seen.vms.get(name),
            instance,
            node: guest.and_then(|guest| guest.nodes.get(name)),
            member: etcd
                .and_then(|etcd| etcd.members.iter().find(|m| is_member_of(m, name, service))),
            previous: recorded(self.previous).find(|machine| machine.name == name),
            console: seen.consoles.get(name).map_or(&[], Vec::as_slice),
            asked: !self.begun || (guest.is_some() && (etcd.is_some() || !control_plane)),
            boot_age: placed.map_or(SignedDuration::ZERO, |placed| {
                self.now.duration_since(placed)
            }),
            host_is_dead: host.is_some() && !is_housed,
            waits_for_host: instance.is_some() && !is_housed && !self.has_home(name, pool),
            is_cut_off: !control_plane && seen.is_endpoint_dark(),
            never_started: false,
        };
        view.never_started =
            (!self.begun && self.is_outdated_and_stuck(&view)) || self.is_stranded(&view);
        Some(view)
    }

    /// Its volumes were bound to a host that then filled up, and another host has room.
    fn is_stranded(&self, machine: &MachineView<'_>) -> bool {
        let pending = machine.instance.filter(|vmi| vmi.unschedulable.is_some());
        let since = pending.and_then(|vmi| vmi.meta.created);
        let is_pinned = |(name, disk): &(&str, &Disk)| {
            let volume = self
                .seen
                .volumes
                .as_ref()
                .and_then(|volumes| volumes.get(*name));
            disk.is_populated() && volume.is_some_and(|volume| volume.reach.is_some())
        };
        since.is_some_and(|since| self.now.duration_since(since) > UNSCHEDULABLE_TIMEOUT)
            && !has_run(machine)
            && !machine.waits_for_host
            && machine.disks.iter().any(is_pinned)
    }

    /// No rollout replaces such a machine before the guest is initialised.
    fn is_outdated_and_stuck(&self, machine: &MachineView<'_>) -> bool {
        let (Some(vm), Some(pool)) = (machine.vm, self.wanted.pool(&machine.pool)) else {
            return false;
        };
        let is_silent =
            machine.boot_age > SILENT_BOOT_TIMEOUT && machine.boot() == Boot::Silent && !vm.ready;
        let is_outdated = |hash: &String| *hash != render::template_hash(self.wanted, pool);
        (!has_run(machine) || is_silent) && vm.template_hash.as_ref().is_some_and(is_outdated)
    }

    fn disks(&self, machine: &str) -> Vec<(&'a str, &'a Disk)> {
        let prefix = format!("{machine}-");
        let named = self
            .seen
            .disks
            .range(prefix.clone()..)
            .take_while(|(name, _)| name.starts_with(&prefix));
        let own = named.filter(|(_, disk)| disk.meta.machine.as_deref() == Some(machine));
        own.map(|(name, disk)| (name.as_str(), disk)).collect()
    }

    /// A machine's first-boot Secret. That of an adopted machine has the name that Cluster API gave it.
    fn user_data(&self, name: &str, meta: &Meta) -> Option<&'a Secret> {
        let secrets = &self.seen.secrets;
        if !meta.adopted {
            return secrets.get(&names::user_data_secret(name));
        }
        let mut all = secrets.values();
        all.find(|secret| secret.meta.adopted && secret.meta.machine.as_deref() == Some(name))
    }

    /// Whether some host takes a machine of the pool in the place of this one, or none is missed: in a
    /// rollout with surge the successor may be there already.
    fn has_home(&self, name: &str, pool: &str) -> bool {
        let Some(wanted) = self.wanted.pool(pool) else {
            return true;
        };
        let of_pool = |meta: &&Meta| meta.pool.as_deref() == Some(pool) && !meta.deleting;
        let metas = self.seen.vms.values().map(|vm| &vm.meta).filter(of_pool);
        let machines: Vec<&str> = metas.filter_map(|meta| meta.machine.as_deref()).collect();
        let others = machines.iter().filter(|other| **other != name).count();
        if u32::try_from(others).is_ok_and(|others| others >= wanted.replicas) {
            return true;
        }
        let hosts = &self.seen.infra.hosts;
        let room = home::room(self.wanted, self.seen, (wanted, &machines), (hosts, name));
        !matches!(room, Rollout::Neither { .. })
    }
}
