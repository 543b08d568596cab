//! Simulates KubeVirt's migration controller.

use guestcluster_capacity::Allocation;
use guestcluster_planner::model::action::Kind;
use guestcluster_planner::model::desired::Settings;
use guestcluster_planner::model::observed::{Infra, Meta, Migration, Progress};

use super::{Fault, World};

/// A migration and its target.
#[derive(Clone, Debug, Default)]
pub(super) struct MigrationState {
    pub(super) migration: Migration,
    /// The host of the target Pod, once scheduled.
    pub(super) target: Option<String>,
}

impl MigrationState {
    pub(super) fn new(name: &str, meta: Meta) -> Self {
        let migration = Migration {
            name: name.to_owned(),
            meta,
            ..Migration::default()
        };
        Self {
            migration,
            target: None,
        }
    }
}

impl World {
    pub(super) fn settings(&self) -> Settings {
        Settings {
            infra_keeps_vm_addresses: self.has(Fault::KeptAddressesDeclared),
            default_images: self.default_images.clone(),
            ..Settings::default()
        }
    }

    /// Whether a bridged VM is cut off, as after a migration to another address.
    pub(super) fn has_lost_address(&self, machine: &str) -> bool {
        self.objects.keep_address.contains(machine) && self.frozen.contains(machine)
    }

    /// Advances each migration: it is scheduled, then succeeds or fails.
    pub(super) fn migrate_machines(&mut self) {
        let names: Vec<String> = self.objects.migrations.keys().cloned().collect();
        for name in names {
            let active = |t: &MigrationState| t.migration.progress == Progress::Running;
            let state = self.objects.migrations.get(&name).filter(|t| active(t));
            let Some(state) = state.cloned() else {
                continue;
            };
            if state.migration.meta.deleting {
                self.objects.migrations.remove(&name);
            } else if !self.rng.one_in(3) && !self.has(Fault::MigrationsHang) {
                self.advance_migration(&name, &state);
            }
        }
    }

    fn advance_migration(&mut self, name: &str, state: &MigrationState) {
        let machine = state.migration.meta.machine.clone().unwrap_or_default();
        let vmi = self.objects.vmis.get(&machine);
        let runs = vmi.is_some_and(|i| i.phase == "Running" && !i.meta.deleting);
        let fails = !runs
            || self.has(Fault::MigrationsFail)
            || self.is_on_dead_host(&machine)
            || self.rng.one_in(9);
        let progress = match &state.target {
            _ if fails => Progress::Failed,
            None => {
                let target = self.target(&machine);
                if let Some(stored) = self.objects.migrations.get_mut(name) {
                    stored.target = target;
                }
                return;
            }
            Some(target) => {
                let target = target.clone();
                self.complete_migration(&machine, target);
                Progress::Succeeded
            }
        };
        if let Some(stored) = self.objects.migrations.get_mut(name) {
            stored.migration.progress = progress;
            stored.target = None;
        }
        self.touch(Kind::Migration, name);
    }

    /// Live-migrates a machine if a host is feasible. It gets a new Pod and IP.
    pub fn migrate(&mut self, machine: &str) {
        if let Some(target) = self.target(machine) {
            self.complete_migration(machine, target);
        }
    }

    fn target(&self, machine: &str) -> Option<String> {
        let source = self.objects.vmis.get(machine)?.host.as_ref();
        let mut hosts = self.free_hosts(machine).into_iter();
        hosts.find(|host| Some(host) != source)
    }

    fn complete_migration(&mut self, machine: &str, host: String) {
        let (mut address, launcher) = self.new_launcher(machine);
        let changes = self.has(Fault::AddressesChange);
        if let Some(vmi) = self.objects.vmis.get_mut(machine) {
            if let Some(current) = vmi
                .pod_addresses
                .as_mut()
                .and_then(|pods| pods.current.as_mut())
            {
                if changes {
                    current.clone_from(&address);
                    self.frozen.insert(machine.to_owned());
                } else {
                    address.clone_from(current);
                }
            }
            vmi.host = Some(host);
            vmi.address = Some(address);
            vmi.launcher = Some(launcher);
            vmi.evicted_from = None;
            vmi.evicted_since = None;
        }
        self.record(format!("{machine} live-migrated"));
    }

    /// Adds the allocations of migration target Pods.
    pub(super) fn place_targets(&self, infra: &mut Infra) {
        for state in self.objects.migrations.values() {
            let machine = state.migration.meta.machine.as_ref();
            let mut allocations = infra.allocations.iter();
            let source = allocations.find(|allocation| Some(&allocation.machine) == machine);
            if let (Some(host), Some(source)) = (&state.target, source.cloned()) {
                infra.usage.allocate(host, &source.requests);
                infra.allocations.push(Allocation {
                    host: host.clone(),
                    ..source
                });
            }
        }
    }

    /// Whether the host has a target Pod, which counts for control-plane anti-affinity.
    pub(super) fn is_target(&self, host: &str) -> bool {
        let mut all = self.objects.migrations.values();
        all.any(|state| state.target.as_deref() == Some(host))
    }
}
