//! Applies the steps of a preview to a copy of the observed state and status.

use std::cmp::Reverse;

use guestcluster_api::labels::Role;
use guestcluster_api::names;
use guestcluster_api::spec::Profile;
use guestcluster_api::status::{GuestClusterStatus, MachineStatus, PoolStatus};
use guestcluster_capacity::resource::MEMORY;
use guestcluster_capacity::{Allocation, Requests};
use guestcluster_placement::{Needs, Refusal, fit, reasons};
use k8s_openapi::jiff::Timestamp;

use crate::facts::machines::Phase;
use crate::facts::{Context, count, endpoint, priority, quota, rotation, scheduling, spread};
use crate::manifests;
use crate::model::address;
use crate::model::desired::{Desired, Pool};
use crate::model::observed::{Certificate, Meta, Observed, Secret, Vm, Vmi};

/// Number of hosts whose refusal a message explains.
const MAX_LISTED_HOSTS: usize = 6;

pub(super) struct State {
    pub(super) observed: Observed,
    pub(super) status: GuestClusterStatus,
    /// The pool and name of each machine that is booting.
    pub(super) starting: Vec<(String, String)>,
}

impl State {
    /// Adds a machine that has no host yet.
    pub(super) fn create(
        &mut self,
        desired: &Desired,
        pool: &Pool,
        name: &str,
        server: Option<&(String, u16)>,
        now: Timestamp,
    ) {
        let (machines, last) = self.pool(&pool.name);
        *last = names::ordinal(&desired.identity.name, &pool.name, name)
            .unwrap_or_default()
            .max(*last);
        machines.retain(|machine| machine.name != name);
        machines.push(MachineStatus {
            version: Some(desired.version.clone()),
            ..entry(name.to_owned(), Phase::Creating)
        });
        self.add_vm(desired, &pool.name, name, Some(now));
        self.add_credentials(desired, name, server.map(endpoint::server));
    }

    /// Chooses the failure domain of a machine that was just created.
    pub(super) fn assign(&mut self, desired: &Desired, pool: &Pool, name: &str, now: Timestamp) {
        if pool.placement.spread.is_none() {
            return;
        }
        let context = Context::new(desired, &self.observed, &self.status, now);
        let domain = spread::assign(&context, pool, name, &[]);
        if let Some(machine) = self.pool(&pool.name).0.iter_mut().find(|m| m.name == name) {
            machine.failure_domain = domain;
        }
    }

    pub(super) fn add_vm(
        &mut self,
        spec: &Desired,
        pool: &str,
        name: &str,
        created: Option<Timestamp>,
    ) {
        let vm = Vm {
            meta: Meta {
                machine: Some(name.to_owned()),
                pool: Some(pool.to_owned()),
                created,
                ..Meta::default()
            },
            template_hash: spec
                .pool(pool)
                .map(|pool| manifests::template_hash(spec, pool)),
            ..Vm::default()
        };
        self.observed.vms.insert(name.to_owned(), vm);
    }

    /// Gives a VM the user-data and certificate that `spec` asks for.
    pub(super) fn add_credentials(&mut self, spec: &Desired, name: &str, server: Option<String>) {
        let Some(meta) = self.observed.vms.get(name).map(|vm| vm.meta.clone()) else {
            return;
        };
        if meta.pool.as_deref() == Some(names::CONTROL_PLANE_POOL) {
            let host = address::requested(spec, &self.observed).map(|(host, _)| host);
            let sans = spec.endpoint().cert_sans.iter().chain(&host);
            let names = sans.map(|san| address::canonical(san)).collect();
            self.observed.certificates.insert(
                name.to_owned(),
                Certificate {
                    not_after: Timestamp::MAX,
                    names,
                },
            );
        }
        let user_data = Secret {
            meta,
            server,
            keys: rotation::keys(spec, &self.observed),
            ..Secret::default()
        };
        self.observed
            .secrets
            .entry(names::user_data_secret(name))
            .or_insert(user_data);
    }

    /// Starts the pending up-to-date machines. Returns, for each pool, why the next one cannot start.
    pub(super) fn schedule(&mut self, desired: &Desired) -> Vec<String> {
        desired
            .pools
            .iter()
            .filter_map(|pool| self.schedule_pool(desired, pool).err())
            .collect()
    }

    fn schedule_pool(&mut self, desired: &Desired, pool: &Pool) -> Result<(), String> {
        let hashes = manifests::template_hashes(desired, pool);
        let mut pending = self.pool(&pool.name).0.clone();
        pending.retain(|machine| {
            let hash = self
                .observed
                .vms
                .get(&machine.name)
                .and_then(|vm| vm.template_hash.as_ref());
            machine.phase == Phase::Creating.as_str()
                && hash.is_some_and(|hash| hashes.contains(hash))
        });
        for MachineStatus {
            name,
            failure_domain,
            ..
        } in pending
        {
            let infra = &self.observed.infra;
            let usage = quota::machine_usage(desired, infra, pool);
            let rejection = priority::missing_class(infra, pool)
                .or_else(|| quota::shortfall(infra, pool, &usage));
            let host = rejection.map_or_else(
                || self.pick_host(desired, pool, failure_domain.as_deref()),
                Err,
            );
            let host = host.map_err(|cause| format!("{name} cannot start: {cause}"))?;
            self.run_on(&name, &host);
            self.set_ready(&pool.name, &name);
            let (infra, requests) = (&mut self.observed.infra, pool.requests());
            quota::charge(infra, pool, &usage);
            infra.usage.allocate(&host, &requests);
            infra.allocations.push(Allocation {
                machine: name,
                host,
                requests,
            });
        }
        Ok(())
    }

    /// Like the scheduler, spreads the pool and then prefers the emptiest host.
    fn pick_host(
        &self,
        desired: &Desired,
        pool: &Pool,
        domain: Option<&str>,
    ) -> Result<String, String> {
        let Observed { infra, vms, .. } = &self.observed;
        let mut peers = infra.allocations.clone();
        peers.retain(|held| {
            vms.get(&held.machine)
                .is_some_and(|vm| vm.meta.pool.as_ref() == Some(&pool.name))
        });
        let has_anti_affinity =
            pool.role == Role::ControlPlane && desired.profile == Profile::Production;
        let mut requirements = pool.requirements.clone();
        spread::confine(&mut requirements, domain);
        let needs = Needs {
            requirements: &requirements,
            requests: &pool.requests(),
            apart_from: if has_anti_affinity { &peers } else { &[] },
        };
        let (mut feasible, mut refusals) = (Vec::new(), Vec::new());
        for host in &infra.hosts {
            let free = infra.usage.free(host);
            let colocated = peers.iter().filter(|peer| peer.host == host.name).count();
            let used = || {
                scheduling::tenant_hosts(desired, &self.observed)
                    .filter(|own| **own == host.name)
                    .count()
            };
            let cap = manifests::spread::enforced_cap(desired).filter(|cap| used() >= *cap);
            let refusal = cap.map(|cap| Refusal::TenantCap {
                tenant: desired.tenant.clone(),
                cap,
            });
            match refusal.map_or_else(|| fit(host, &needs, &free), Err) {
                Ok(()) => feasible.push((colocated, Reverse(free.of(MEMORY)), &host.name)),
                Err(refusal) => refusals.push((host.name.clone(), refusal)),
            }
        }
        refusals.truncate(MAX_LISTED_HOSTS);
        let best = feasible.into_iter().min().map(|(_, _, host)| host.clone());
        best.ok_or_else(|| format!("it fits on no host ({})", reasons(&refusals)))
    }

    pub(super) fn run_on(&mut self, name: &str, host: &str) {
        let vmi = Vmi {
            phase: "Running".to_owned(),
            host: Some(host.to_owned()),
            ..Vmi::default()
        };
        self.observed.vmis.insert(name.to_owned(), vmi);
    }

    pub(super) fn set_ready(&mut self, pool: &str, name: &str) {
        if let Some(vm) = self.observed.vms.get_mut(name) {
            vm.ready = true;
        }
        if let Some(machine) = self.pool(pool).0.iter_mut().find(|m| m.name == name) {
            Phase::Ready.as_str().clone_into(&mut machine.phase);
        }
    }

    /// Removes a machine that was created from `spec`, and frees its resources.
    pub(super) fn delete(&mut self, spec: &Desired, pool: &str, name: &str) {
        self.forget(|machine| machine.name == name);
        let observed = &mut self.observed;
        let is_other = |meta: &Meta| meta.machine.as_deref() != Some(name);
        observed.vms.remove(name);
        observed.vmis.remove(name);
        observed.services.remove(name);
        observed.secrets.retain(|_, secret| is_other(&secret.meta));
        observed.disks.retain(|_, disk| is_other(&disk.meta));
        let infra = &mut observed.infra;
        let held: Vec<_> = infra
            .allocations
            .extract_if(.., |held| held.machine == name)
            .collect();
        for allocation in &held {
            infra.usage.release(allocation);
        }
        if let Some(pool) = spec.pool(pool).filter(|_| !held.is_empty()) {
            let mut refund = Requests::new();
            refund.subtract(&quota::machine_usage(spec, infra, pool));
            quota::charge(infra, pool, &refund);
        }
    }

    /// Reserves a name if the pool is now short, which exempts it from `capacityPolicy: Enforce`.
    pub(super) fn reserve_replacement(&mut self, desired: &Desired, pool: &str) {
        let (machines, last) = self.pool(pool);
        if desired
            .pool(pool)
            .is_some_and(|pool| count(machines.len()) < pool.replicas)
        {
            *last += 1;
            machines.push(entry(
                names::machine(&desired.identity.name, pool, *last),
                Phase::Wanted,
            ));
        }
    }

    /// Removes the matching machines from status.
    pub(super) fn forget(&mut self, matches: impl Fn(&MachineStatus) -> bool) {
        let workers = self
            .status
            .workers
            .iter_mut()
            .map(|pool| &mut pool.machines);
        for machines in workers.chain([&mut self.status.control_plane.machines]) {
            machines.retain(|machine| !matches(machine));
        }
    }

    /// Returns a pool's machines and last ordinal.
    fn pool(&mut self, name: &str) -> (&mut Vec<MachineStatus>, &mut u32) {
        let GuestClusterStatus {
            control_plane,
            workers,
            ..
        } = &mut self.status;
        if name == names::CONTROL_PLANE_POOL {
            return (&mut control_plane.machines, &mut control_plane.last_ordinal);
        }
        let index = workers
            .iter()
            .position(|pool| pool.name == name)
            .unwrap_or_else(|| {
                workers.push(PoolStatus {
                    name: name.to_owned(),
                    ..PoolStatus::default()
                });
                workers.len() - 1
            });
        let pool = &mut workers[index];
        (&mut pool.machines, &mut pool.last_ordinal)
    }
}

fn entry(name: String, phase: Phase) -> MachineStatus {
    MachineStatus {
        name,
        phase: phase.as_str().to_owned(),
        ..MachineStatus::default()
    }
}
