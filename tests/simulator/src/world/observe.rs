//! Builds the planner's observed state from the simulation.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use guestcluster_api::labels::{self, Role};
use guestcluster_api::names;
use guestcluster_capacity::Allocation;
use guestcluster_planner::facts::n_plus_one;
use guestcluster_planner::model::desired::{Desired, Settings};
use guestcluster_planner::model::n_plus_one::{Fleet, FleetView};
use guestcluster_planner::model::observed::{
    Certificate, Etcd, EtcdMember, Guest, GuestNode, GuestPod, Infra, Observed, Probe, Vm, Vmi,
};

use super::guest::{Machine, Member};
use super::kubevirt::role_of;
use super::{Fault, World};

impl World {
    /// Returns the state that the operator would observe.
    pub fn observe(&self) -> Observed {
        self.observe_predecessor()
            .unwrap_or_else(|| self.observe_own())
    }

    fn observe_infra(&self) -> guestcluster_planner::model::observed::Infra {
        let mut infra = self.infra.clone();
        for host in &mut infra.hosts {
            host.ready = !self.hosts_down.contains(&host.name);
            host.unschedulable |= self.is_cordoned(&host.name);
        }
        self.observe_maintenances(&mut infra);
        self.place(&mut infra);
        infra
    }

    fn observe_own(&self) -> Observed {
        let objects = &self.objects;
        let infra = self.observe_infra();
        let fleet = self.fleet_view(&infra);
        let probed = self.should_probe();
        let (guest, etcd) = if probed {
            (self.probe_guest(), self.probe_etcd())
        } else {
            (Probe::NotProbed, Probe::NotProbed)
        };
        Observed {
            rejections: self.rejections.clone(),
            security: self.observe_security(),
            revisions: self.revisions(),
            retained: self
                .retained
                .values()
                .filter_map(|retained| retained.get(labels::MACHINE).cloned())
                .collect(),
            infra,
            networks: self.observe_networks(),
            secrets: objects.secrets.clone(),
            services: objects.services.clone(),
            slices: objects.slices.clone(),
            disks: objects.disks.clone(),
            claims: objects.pvcs.clone(),
            volumes: self.volumes(),
            vms: objects.vms.clone(),
            csi: self.observe_csi(),
            autoscaler: objects.autoscaler.clone(),
            vmis: self.labelled_vmis(),
            migrations: objects
                .migrations
                .iter()
                .map(|(name, state)| (name.clone(), state.migration.clone()))
                .collect(),
            migration_policies: (!self.has(Fault::NoMigrationPolicies))
                .then(|| objects.migration_policies.clone()),
            network_policies: objects.network_policies.clone(),
            node_images: self.bakes.observe(),
            image_shared: self.image_shared,
            snapshot_server: self.snapshot_server(),
            snapshot_failure: self.snapshot_failure(),
            damaged_secrets: self.damaged.clone(),
            name_conflicts: self.taken.clone(),
            init_unfinished: probed && !self.guest.complete,
            local_volumes: self.probe_local_volumes(&guest),
            guest,
            etcd,
            etcd_maintenance: self.etcd_maintenance.clone(),
            endpoint: Probe::NotProbed,
            guest_services: self.probe_services(),
            addons: self.observe_addons(),
            backups: self.observe_backups(),
            fleet,
            consoles: self.consoles(),
            certificates: self.certificates(),
            serving: self.served_addresses(),
            quorum_lost: probed && !self.has(Fault::GuestUnreachable) && self.has_lost_quorum(),
            ..Observed::default()
        }
    }

    /// VMIs are selected by label, and an adopted VMI loses its labels when it restarts.
    fn labelled_vmis(&self) -> BTreeMap<String, Vmi> {
        let mut vmis = self.objects.vmis.clone();
        vmis.retain(|_, vmi| vmi.meta.machine.is_some());
        vmis
    }

    /// Adds the machines' allocations to their hosts.
    fn place(&self, infra: &mut Infra) {
        let parsed = self
            .in_force()
            .map(|c| Desired::of(&c, &Settings::default()));
        let Some(Ok(desired)) = parsed else {
            return;
        };
        for (name, vmi) in &self.objects.vmis {
            let pool = vmi.meta.pool.as_ref().and_then(|pool| desired.pool(pool));
            if let (Some(host), Some(pool)) = (&vmi.host, pool) {
                let requests = pool.requests();
                infra.usage.allocate(host, &requests);
                infra.allocations.push(Allocation {
                    machine: name.clone(),
                    host: host.clone(),
                    requests,
                });
            }
        }
        self.place_targets(infra);
    }

    /// Runs the N+1 analysis, if enabled.
    fn fleet_view(&self, infra: &Infra) -> Option<FleetView> {
        let cluster = self.cluster.as_ref().filter(|_| self.n_plus_one)?;
        let desired = Desired::parse(cluster, &Settings::default()).ok()?;
        let mut fleet = Fleet::default();
        n_plus_one::add_guest(&mut fleet, &desired, &self.status(), &infra.allocations);
        let mut results = n_plus_one::analyze(&fleet, &infra.hosts, &infra.usage);
        let guest = format!("{}/{}", desired.identity.namespace, desired.identity.name);
        Some(FleetView {
            analysis: results.guests.remove(&guest),
            fleet: Arc::new(fleet),
        })
    }

    /// The operator probes a guest once it is initialized or has a ready control-plane VM.
    fn should_probe(&self) -> bool {
        let Some(cluster) = &self.cluster else {
            return false;
        };
        let serves = |(name, vm): (&String, &Vm)| vm.ready && role_of(name) == Role::ControlPlane;
        let deleting = cluster.metadata.deletion_timestamp.is_some() && !cluster.is_protected();
        !deleting && (self.status().initialised || self.objects.vms.iter().any(serves))
    }

    fn probe_guest(&self) -> Probe<Guest> {
        if let Err(reason) = self.reach_guest() {
            // Real error texts vary between attempts.
            return Probe::Unreachable(format!("{reason}, asked at {}", self.now));
        }
        let tokens = self
            .guest
            .tokens
            .iter()
            .map(|(id, expiry)| (id.clone(), Some(*expiry)));
        Probe::Known(Guest {
            nodes: self.guest.nodes.clone(),
            tokens: tokens.collect(),
            cni: self.guest.cni.clone(),
            configuration: self.guest.configuration.clone(),
            server: self.guest.server.clone(),
            addons: self.guest.addons.clone(),
            kube_proxy: None,
            is_kube_proxy_stopped: self
                .has_kube_proxy
                .then_some(self.guest.is_kube_proxy_stopped),
            admin_group: self.guest.admin_group.clone(),
            group_bindings: self.bound_groups(),
            published_keys: self.guest.published_keys,
            retired_keys: self.guest.retired_keys,
            pods: self.pods_of_drained_nodes(),
        })
    }

    fn pods_of_drained_nodes(&self) -> BTreeMap<String, Vec<GuestPod>> {
        let drained = |(name, node): (&String, &GuestNode)| {
            node.drained_since?;
            Some((
                name.clone(),
                self.guest.pods.get(name).cloned().unwrap_or_default(),
            ))
        };
        self.guest.nodes.iter().filter_map(drained).collect()
    }

    /// Returns the serving certificate of each ready control-plane machine.
    fn certificates(&self) -> BTreeMap<String, Certificate> {
        let served = |(name, machine): (&String, &Machine)| {
            let vm = self.objects.vms.get(name)?;
            let serves = vm.ready && role_of(name) == Role::ControlPlane;
            let certificate = Certificate {
                not_after: machine.expires,
                names: machine.sans.clone(),
            };
            serves.then(|| (name.clone(), certificate))
        };
        self.machines.iter().filter_map(served).collect()
    }

    fn served_addresses(&self) -> BTreeSet<String> {
        let vmis = self.objects.vmis.iter();
        // The endpoint selects only control-plane machines.
        let served = vmis
            .filter(|(name, _)| role_of(name) == Role::ControlPlane && self.is_in_endpoint(name));
        served
            .filter(|_| !self.revocations.is_endpoint_closed)
            .filter_map(|(_, vmi)| vmi.address.clone())
            .collect()
    }

    /// Whether a member is reachable but there is no leader.
    fn has_lost_quorum(&self) -> bool {
        let mut members = self.guest.members.iter();
        !self.has_quorum() && members.any(|member| self.etcd_runs(member))
    }

    fn probe_etcd(&self) -> Probe<Etcd> {
        let is_dialable = |(name, vmi): (&String, &Vmi)| {
            let has_address = vmi.meta.adopted || self.objects.services.contains_key(name);
            role_of(name) == Role::ControlPlane && vmi.phase == "Running" && has_address
        };
        if !self.objects.vmis.iter().any(is_dialable) {
            return Probe::NotProbed;
        }
        if self.has(Fault::GuestUnreachable) || !self.has_quorum() {
            return Probe::Unreachable("no member answers".to_owned());
        }
        let members: Vec<EtcdMember> = self
            .guest
            .members
            .iter()
            .map(|member| self.observe_member(member))
            .collect();
        let leader = self.leader().map(|member| member.id);
        Probe::Known(Etcd {
            members,
            leader,
            ..Etcd::default()
        })
    }

    fn observe_member(&self, member: &Member) -> EtcdMember {
        let service = self.objects.services.get(&member.machine);
        let address = service
            .and_then(|service| service.cluster_ip.clone())
            .unwrap_or_default();
        EtcdMember {
            id: member.id,
            name: if member.started {
                member.machine.clone()
            } else {
                String::new()
            },
            peer_urls: vec![format!("https://{address}:2380")],
            learner: member.learner,
            healthy: self.etcd_runs(member),
            ..EtcdMember::default()
        }
    }

    fn consoles(&self) -> BTreeMap<String, Vec<String>> {
        let booting = |name: &String| {
            let user_data = self.objects.secrets.get(&names::user_data_secret(name));
            self.powered(name)
                && (user_data.is_some_and(|secret| !secret.scrubbed)
                    || self.commands.slow.contains(name))
        };
        let machines = self.machines.iter().filter(|(name, _)| booting(name));
        machines
            .map(|(name, machine)| (name.clone(), machine.console.clone()))
            .collect()
    }
}
