//! Simulates the infrastructure controllers: CDI, KubeVirt, the scheduler and the load balancer.

use guestcluster_api::labels::Role;
use guestcluster_api::names;
use guestcluster_api::spec::{Binding, EndpointType};
use guestcluster_api::updates::ENDPOINT_TYPE;
use guestcluster_planner::model::action::Kind;
use guestcluster_planner::model::observed::{Launcher, Migratable, Vm, Vmi};

use super::{Fault, World};

impl World {
    pub(super) fn run_kubevirt(&mut self) {
        self.populate_disks();
        self.populate_volumes();
        self.remove_disks();
        self.evict();
        self.stop_vmis();
        self.start_vmis();
        self.advance_vmis();
        self.migrate_machines();
        self.run_load_balancer();
    }

    /// Imports the golden image, then clones it.
    pub(super) fn populate_disks(&mut self) {
        let empty = |(name, disk): (&String, &guestcluster_planner::model::observed::Disk)| {
            let pending = disk.phase.as_deref() != Some("Succeeded") && !disk.meta.deleting;
            pending.then(|| {
                (
                    name.clone(),
                    disk.meta.machine.clone(),
                    disk.meta.pool.clone(),
                )
            })
        };
        let empty: Vec<_> = self.objects.disks.iter().filter_map(empty).collect();
        for (name, machine, pool) in empty {
            if self.rng.one_in(3) {
                continue;
            }
            let is_image = machine.is_none();
            if self.bakes.lacks_source(&name) {
                self.set_disk(&name, "Pending", Some("the source PVC does not exist"));
            } else if self.refuses_claims() {
                self.set_disk(&name, "Pending", Some(super::baking::REFUSED));
            } else if is_image && self.has(Fault::ImageBroken) {
                self.set_disk(&name, "ImportInProgress", Some("manifest unknown"));
            } else if is_image || (self.image_imported() && !self.has(Fault::ClonesHang)) {
                self.set_disk(&name, "Succeeded", None);
                if !is_image {
                    let pvc = self.new_meta(machine, pool);
                    self.objects.pvcs.insert(name, pvc);
                }
            } else {
                // The operator reports the phase as the progress.
                self.set_disk(
                    &name,
                    "Pending",
                    self.has(Fault::ClonesHang).then_some("Pending"),
                );
            }
        }
    }

    fn image_imported(&self) -> bool {
        // A source PVC or a baked image needs no import.
        if self
            .cluster
            .as_ref()
            .is_some_and(|c| c.spec.image.pvc.is_some() || c.spec.image.is_baked())
        {
            return true;
        }
        let mut images = self
            .objects
            .disks
            .values()
            .filter(|disk| disk.meta.machine.is_none());
        images.any(|disk| disk.phase.as_deref() == Some("Succeeded"))
    }

    fn set_disk(&mut self, name: &str, phase: &str, message: Option<&str>) {
        let Some(disk) = self.objects.disks.get_mut(name) else {
            return;
        };
        if disk.phase.as_deref() != Some(phase) || disk.message.as_deref() != message {
            disk.phase = Some(phase.to_owned());
            disk.message = message.map(str::to_owned);
            disk.is_failing = message.is_some_and(|message| message != phase);
            self.touch(Kind::DataVolume, name);
        }
    }

    /// A DataVolume is deleted immediately. Its PVC and data follow once no Pod uses them.
    pub(super) fn remove_disks(&mut self) {
        self.objects.disks.retain(|_, disk| !disk.meta.deleting);
        let objects = &self.objects;
        let gone = |(name, meta): (&String, &guestcluster_planner::model::observed::Meta)| {
            let used = meta
                .machine
                .as_ref()
                .is_some_and(|m| objects.vmis.contains_key(m));
            (!objects.disks.contains_key(name) && !used)
                .then(|| (name.clone(), meta.machine.clone()))
        };
        let gone: Vec<_> = objects.pvcs.iter().filter_map(gone).collect();
        for (name, machine) in gone {
            self.objects.pvcs.remove(&name);
            if let Some(machine) = machine {
                self.machines.remove(&machine);
            }
        }
    }

    /// Simulates `kubectl drain`, which keeps retrying evictions.
    pub(super) fn evict(&mut self) {
        for vmi in self.objects.vmis.values_mut() {
            let host = vmi
                .host
                .as_ref()
                .filter(|host| self.draining.contains(*host));
            if vmi.evicted_from.is_none() && vmi.phase == "Running" {
                vmi.evicted_from = host.cloned();
                vmi.evicted_since = host.map(|_| self.now);
            }
        }
    }

    /// Stops VMIs that should not run. A dead host must be fenced first, which is slow.
    fn stop_vmis(&mut self) {
        let names: Vec<String> = self.objects.vmis.keys().cloned().collect();
        for name in names {
            let host_down = self.is_on_dead_host(&name);
            let fenced = host_down && !self.has(Fault::NoFencer) && self.rng.one_in(60);
            if fenced || (self.should_stop(&name) && !self.rng.one_in(3)) {
                self.power_off(&name);
            }
        }
        self.remove_vms();
    }

    /// Whether the VMI should stop and its host is up to stop it.
    pub(super) fn should_stop(&self, name: &str) -> bool {
        let objects = &self.objects;
        let vmi = objects.vmis.get(name);
        let vm = objects.vms.get(name);
        let stays =
            |i: &Vmi| !i.meta.deleting && vm.is_some_and(|vm| !vm.meta.deleting && should_run(vm));
        vmi.is_some_and(|vmi| !stays(vmi)) && !self.is_on_dead_host(name)
    }

    /// Finalizes deleted VMs once their VMIs are gone.
    pub(super) fn remove_vms(&mut self) {
        let objects = &mut self.objects;
        let machines = &mut self.machines;
        objects.vms.retain(|name, vm| {
            let stays = !vm.meta.deleting || objects.vmis.contains_key(name);
            if !stays && vm.meta.adopted {
                // An adopted VM owns its disk.
                machines.remove(name);
            }
            stays
        });
    }

    /// Removes the VMI. A VM that should run gets a new one later.
    pub(super) fn power_off(&mut self, name: &str) {
        if self.objects.vmis.remove(name).is_some() {
            self.frozen.remove(name);
            self.record(format!("{name} powers off"));
            self.set_vm_ready(name, false);
        }
    }

    pub(super) fn set_vm_ready(&mut self, name: &str, ready: bool) {
        if let Some(vm) = self.objects.vms.get_mut(name)
            && vm.ready != ready
        {
            vm.ready = ready;
            self.touch(Kind::VirtualMachine, name);
        }
    }

    pub(crate) fn is_on_dead_host(&self, name: &str) -> bool {
        let host = self.objects.vmis.get(name).and_then(|i| i.host.as_ref());
        host.is_some_and(|host| self.hosts_down.contains(host))
    }

    fn start_vmis(&mut self) {
        let names: Vec<String> = self.objects.vms.keys().cloned().collect();
        for name in names {
            self.start_vmi(&name);
        }
    }

    /// Creates the VMI if the VM should run and has none.
    pub(super) fn start_vmi(&mut self, name: &str) {
        let is_refused = self.hinders(Fault::VmiQuota, name) && self.may_start(name);
        if let Some(vm) = self.objects.vms.get_mut(name) {
            vm.failure = is_refused.then(|| "exceeded quota: tenant".to_owned());
        }
        if is_refused {
            return;
        }
        let Some(vm) = self.objects.vms.get(name).filter(|_| self.may_start(name)) else {
            return;
        };
        // An adopted VM's template lacks the operator's labels.
        let own = Some(&vm.meta).filter(|meta| !meta.adopted);
        let machine = own.and_then(|meta| meta.machine.clone());
        let pool = own.and_then(|meta| meta.pool.clone());
        let meta = self.new_meta(machine, pool);
        let phase = "Pending".to_owned();
        self.objects.vmis.insert(
            name.to_owned(),
            Vmi {
                meta,
                phase,
                ..Vmi::default()
            },
        );
    }

    pub(super) fn may_start(&self, name: &str) -> bool {
        let objects = &self.objects;
        let disk = objects.disks.get(&names::root_disk(name));
        let is_adopted = self.is_adopted(name);
        let has_disk = disk.is_some_and(|disk| disk.phase.as_deref() == Some("Succeeded"));
        let has_disk = has_disk || is_adopted;
        let user_data = names::user_data_secret(name);
        let has_data = is_adopted || objects.secrets.contains_key(&user_data);
        let is_new = !objects.vmis.contains_key(name);
        let is_on = |vm: &Vm| should_run(vm) && !vm.meta.deleting;
        is_new && has_disk && has_data && objects.vms.get(name).is_some_and(is_on)
    }

    fn advance_vmis(&mut self) {
        let names: Vec<String> = self.objects.vmis.keys().cloned().collect();
        for name in names {
            if self.rng.one_in(3) || self.is_on_dead_host(&name) {
                continue;
            }
            self.advance_vmi(&name);
        }
    }

    /// Advances a VMI by one phase.
    pub(super) fn advance_vmi(&mut self, name: &str) {
        let phase = self.objects.vmis.get(name).map(|i| i.phase.clone());
        match phase.as_deref() {
            Some("Pending") => self.set_phase(name, "Scheduling"),
            Some("Scheduling") => self.schedule(name),
            Some("Scheduled") => {
                let (address, launcher) = self.new_launcher(name);
                let migratable = self.migratability(name);
                if let Some(vmi) = self.objects.vmis.get_mut(name) {
                    if self.objects.keep_address.contains(name) {
                        vmi.pod_addresses.get_or_insert_default().current = Some(address.clone());
                    }
                    vmi.address = Some(address);
                    vmi.launcher = Some(launcher);
                    vmi.migratable = migratable;
                }
                self.set_phase(name, "Running");
                self.power_on(name);
            }
            _ => {}
        }
    }

    /// Returns a new launcher Pod and its IP.
    pub(super) fn new_launcher(&mut self, name: &str) -> (String, Launcher) {
        let id = self.next_id();
        let address = format!("10.77.{}.{}", id / 256, id % 256);
        let launcher = Launcher {
            name: format!("virt-launcher-{name}-{}", self.next_id()),
            meta: self.new_meta(None, None),
            // The label comes from the VM template, and adopted VMs lack it.
            serving: !self.is_adopted(name),
            ..Launcher::default()
        };
        (address, launcher)
    }

    /// Returns the VMI's `LiveMigratable` condition.
    fn migratability(&self, name: &str) -> Migratable {
        if !self.devices_of(name).is_empty() {
            return Migratable::No("VMI uses a PCI host devices".to_owned());
        }
        let cluster = self.in_force();
        let spec = cluster.as_ref().map(|cluster| &cluster.running);
        let masquerade = spec.is_some_and(|s| s.network.machine.binding == Binding::Masquerade);
        if masquerade || self.objects.keep_address.contains(name) {
            Migratable::Yes
        } else {
            Migratable::No("its interface is a bridge".to_owned())
        }
    }

    fn set_phase(&mut self, name: &str, phase: &str) {
        if let Some(vmi) = self.objects.vmis.get_mut(name) {
            phase.clone_into(&mut vmi.phase);
        }
    }

    /// It spares the pool with two workers, because a failure of both would suspend remediation.
    fn hinders(&self, fault: Fault, machine: &str) -> bool {
        self.has(fault)
            && role_of(machine) == Role::Worker
            && !machine.contains(super::ELASTIC_POOL)
    }

    fn schedule(&mut self, name: &str) {
        // KubeVirt names the host only once the Pod runs.
        let is_unmounted = self.hinders(Fault::MountsFail, name);
        if let Some(vmi) = self.objects.vmis.get_mut(name) {
            vmi.warning = is_unmounted.then(|| "MountVolume.SetUp failed".to_owned());
        }
        if is_unmounted {
            return;
        }
        let host = self
            .free_host(name)
            .filter(|_| !self.hinders(Fault::ZoneFull, name));
        let hosts = self.infra.hosts.len();
        if let Some(vmi) = self.objects.vmis.get_mut(name) {
            vmi.unschedulable = match &host {
                None => Some(format!("0/{hosts} nodes are available")),
                Some(_) => None,
            };
            vmi.host = host;
            if vmi.host.is_some() {
                vmi.scheduled_at = Some(self.now);
                "Scheduled".clone_into(&mut vmi.phase);
            }
        }
    }

    pub(super) fn free_host(&self, name: &str) -> Option<String> {
        self.free_hosts(name).into_iter().next()
    }

    /// Returns the feasible hosts, honouring control-plane anti-affinity.
    pub(super) fn free_hosts(&self, name: &str) -> Vec<String> {
        let control_plane = |machine: &str| role_of(machine) == Role::ControlPlane;
        let taken = |host: &str| {
            control_plane(name) && self.is_target(host)
                || control_plane(name)
                    && self.objects.vmis.iter().any(|(other, vmi)| {
                        control_plane(other) && vmi.host.as_deref() == Some(host)
                    })
        };
        let user_data = self.objects.secrets.get(&names::user_data_secret(name));
        let domain = user_data.and_then(|secret| secret.failure_domain.as_ref()?.split_once('='));
        let fits = |host: &&guestcluster_capacity::Host| {
            if domain
                .is_some_and(|(key, value)| host.labels.get(key).is_none_or(|own| own != value))
            {
                return false;
            }
            let unavailable = self.hosts_down.contains(&host.name)
                || self.is_cordoned(&host.name)
                || self.has_drain_taint(&host.name);
            !unavailable && !taken(&host.name) && self.has_devices(host, name)
        };
        let hosts = self.infra.hosts.iter().filter(fits);
        hosts.map(|host| host.name.clone()).collect()
    }

    /// Gives the endpoint Service and the mirrors an address.
    fn run_load_balancer(&mut self) {
        let Some(cluster) = &self.cluster else {
            return;
        };
        let mut revision = cluster.status.iter().flat_map(|status| &status.revision);
        let is_balanced = cluster.spec.control_plane.endpoint.type_ == EndpointType::LoadBalancer
            && revision.all(|own| own.waiting.iter().all(|path| path != ENDPOINT_TYPE));
        if self.has(Fault::NoLoadBalancer) {
            return;
        }
        let name = names::endpoint_service(cluster.metadata.name.as_deref().unwrap_or_default());
        if let Some(service) = self.objects.services.get_mut(&name).filter(|_| is_balanced) {
            service.load_balancer = vec!["10.79.0.1".to_owned()];
        }
        for mirror in self
            .objects
            .services
            .values_mut()
            .filter(|s| s.mirrored_ports.is_some())
        {
            mirror.load_balancer = vec![format!("{}.lb.example.com", mirror.meta.uid)];
        }
    }
}

fn should_run(vm: &Vm) -> bool {
    vm.run_strategy.as_deref() == Some("Always")
}

/// Derives a machine's role from its name.
pub(super) fn role_of(machine: &str) -> Role {
    if machine.contains("-cp-") {
        Role::ControlPlane
    } else {
        Role::Worker
    }
}
