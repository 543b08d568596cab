//! State fingerprints for the model checker.
//!
//! States with equal fingerprints behave identically. UIDs and IPs are reduced to the comparisons
//! that the planner makes, and timestamps to minutes, capped at the relevant timeout. Conditions
//! are omitted because no plan reads them.

use std::collections::hash_map::DefaultHasher;
use std::hash::{Hash, Hasher};

use guestcluster_api::status::MachineStatus;
use guestcluster_planner::facts::machines::recorded;
use guestcluster_planner::model::desired::Settings;
use guestcluster_planner::model::observed::{GuestNode, GuestPod, Vm, Vmi};
use guestcluster_planner::model::turn::Turn;
use k8s_openapi::jiff::Timestamp;

use super::World;
use super::guest::{Machine, Stage};
use super::transitions::ENDPOINT_GRACE;

/// Collects the state first, because SipHash is slow for short writes.
struct Hasher128(Vec<u8>);

impl Hasher128 {
    /// 128 bits make collisions among millions of states negligible.
    fn finish_wide(mut self) -> u128 {
        let high = self.finish();
        self.0.push(1);
        (u128::from(high) << 64) | u128::from(self.finish())
    }
}

impl Hasher for Hasher128 {
    fn write(&mut self, bytes: &[u8]) {
        self.0.extend_from_slice(bytes);
    }

    fn finish(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        hasher.write(&self.0);
        hasher.finish()
    }
}

impl World {
    /// Returns a hash that is equal for equivalent states.
    pub fn fingerprint(&self) -> u128 {
        let mut hasher = Hasher128(Vec::with_capacity(8192));
        self.write_spec_and_status(&mut hasher);
        self.write_objects(&mut hasher);
        self.write_guest(&mut hasher);
        self.write_kubelets(&mut hasher);
        self.write_restore(&mut hasher);
        self.bakes.hash(&mut hasher);
        let others = &self.controllers;
        (
            others.backups.writes + others.rollout_writes,
            others.addons.report.is_some(),
        )
            .hash(&mut hasher);
        self.invariants.hash(&mut hasher);
        hasher.finish_wide()
    }

    fn write_spec_and_status(&self, hasher: &mut impl Hasher) {
        let Some(cluster) = &self.cluster else {
            return;
        };
        let control_plane = &cluster.spec.control_plane;
        (control_plane.replicas, &cluster.spec.version).hash(hasher);
        let credentials = cluster.spec.credentials;
        let rotation = credentials
            .rotation
            .map(|to| (to.generation, to.step as u8));
        (
            cluster.spec.hibernated,
            credentials.kubeconfig_generation,
            rotation,
        )
            .hash(hasher);
        let Some(status) = &cluster.status else {
            return;
        };
        let known = &status.control_plane;
        let last_repair = known.last_repair.as_ref().map(|time| time.0);
        let since_repair = last_repair.map(|time| self.minutes_since(time, 60));
        (known.last_ordinal, known.repairs, since_repair).hash(hasher);
        (status.initialised, &status.version).hash(hasher);
        status
            .revision
            .as_ref()
            .map(|own| (&own.waiting, &own.previous))
            .hash(hasher);
        for image in status
            .node_images
            .iter()
            .chain(status.next_node_image.as_deref())
        {
            image.name.hash(hasher);
        }
        for machine in recorded(status) {
            self.write_recorded(machine, hasher);
        }
    }

    fn write_recorded(&self, machine: &MachineStatus, hasher: &mut impl Hasher) {
        let vmi = self.objects.vmis.get(&machine.name);
        let vmi = vmi.map(|vmi| &vmi.meta.uid);
        let first = machine.boot_instance.as_ref();
        let timeout = Settings::UNHEALTHY_AFTER.as_mins();
        let since = machine.unhealthy_since.as_ref();
        let since = since.map(|since| self.minutes_since(since.0, timeout));
        (&machine.name, &machine.phase, &machine.leaving).hash(hasher);
        (&machine.version, first.is_some(), first == vmi, since).hash(hasher);
    }

    fn write_secrets(&self, hasher: &mut impl Hasher) {
        let mut records = self
            .objects
            .secrets
            .values()
            .flat_map(|secret| &secret.record);
        (
            records.next() == records.next(),
            self.revocations.is_endpoint_closed,
            self.bound_groups(),
        )
            .hash(hasher);
        for (name, secret) in &self.objects.secrets {
            let token = secret.token_id.as_ref();
            let left = token.and_then(|id| self.guest.tokens.get(id));
            let left = left.map(|expiry| expiry.duration_since(self.now).as_mins().max(-1));
            let turn = secret
                .turn
                .filter(|_| !secret.scrubbed)
                .map(|turn| match turn {
                    Turn::Since(time) => self.minutes_since(time, 31),
                    Turn::Waiting => -1,
                });
            (name, secret.scrubbed, token.is_some(), left, turn).hash(hasher);
            (
                secret.keys,
                &secret.admin_group,
                &secret.revocations,
                secret.record.as_deref().map(without_serial),
                secret
                    .restore
                    .as_ref()
                    .map(|copy| (copy.phase, &copy.first_machine, &copy.discarded_machines)),
                (&secret.failure_domain, &secret.stands_in_for),
            )
                .hash(hasher);
        }
    }

    fn write_objects(&self, hasher: &mut impl Hasher) {
        self.write_secrets(hasher);
        let objects = &self.objects;
        let pvcs = objects.pvcs.keys();
        for name in objects.services.keys().chain(pvcs) {
            name.hash(hasher);
        }
        for service in objects.services.values() {
            service.selected.is_some().hash(hasher);
        }
        for (name, slice) in &objects.slices {
            let address = objects.vmis.get(name);
            let address = address.and_then(|vmi| vmi.address.as_ref());
            let routed = slice.addresses.first();
            (name, routed.is_some(), routed == address).hash(hasher);
        }
        for (name, disk) in &objects.disks {
            (name, &disk.phase, &disk.template_hash).hash(hasher);
        }
        for (name, policy) in &objects.network_policies {
            (name, &policy.manifest_digest).hash(hasher);
        }
        for (name, policy) in &objects.migration_policies {
            (name, &policy.manifest_digest).hash(hasher);
        }
        for (name, vm) in &objects.vms {
            write_vm(name, vm, hasher);
        }
        for (name, vmi) in &objects.vmis {
            self.write_vmi(name, vmi, hasher);
        }
        for (name, state) in &objects.migrations {
            let (migration, target) = (&state.migration, &state.target);
            (
                name,
                migration.progress as u8,
                migration.meta.deleting,
                target,
            )
                .hash(hasher);
        }
        (
            &self.hosts_down,
            &self.draining,
            &self.drain_taints,
            &self.frozen,
        )
            .hash(hasher);
        self.maintenances.hash(hasher);
        self.images.hash(hasher);
    }

    fn write_vmi(&self, name: &str, vmi: &Vmi, hasher: &mut impl Hasher) {
        let (host, evicted) = (&vmi.host, &vmi.evicted_from);
        (name, &vmi.phase, host, evicted).hash(hasher);
        (vmi.meta.deleting, &vmi.unschedulable).hash(hasher);
        let launcher = vmi.launcher.as_ref();
        let in_grace = |time| self.now.duration_since(time) < ENDPOINT_GRACE;
        let out = launcher.map(|pod| {
            (
                pod.serving,
                pod.out_since.map(in_grace),
                pod.migration_ruled_out,
            )
        });
        let boots = self.machines.get(name).is_none_or(Machine::has_not_joined);
        let created = vmi.meta.created.filter(|_| boots);
        (out, created.map(|created| self.minutes_since(created, 31))).hash(hasher);
    }

    fn write_guest(&self, hasher: &mut impl Hasher) {
        let guest = &self.guest;
        for member in &guest.members {
            let is_leader = guest.leader == Some(member.id);
            (&member.machine, member.learner, member.started, is_leader).hash(hasher);
        }
        (&guest.cni, &guest.configuration, &guest.addons).hash(hasher);
        (&guest.sans, &guest.server).hash(hasher);
        (&guest.admin_group, guest.published_keys, guest.retired_keys).hash(hasher);
        let history = &self.etcd_maintenance;
        (
            history.rewritten.map(|own| own.keys),
            history.compacted.is_some(),
            history.defragmented.keys().collect::<Vec<_>>(),
        )
            .hash(hasher);
        for (name, node) in &guest.nodes {
            write_node(name, node, hasher);
        }
        for (name, pods) in &guest.pods {
            name.hash(hasher);
            for pod in pods {
                write_pod(pod, hasher);
            }
        }
        for (name, machine) in &self.machines {
            self.write_machine(name, machine, hasher);
        }
    }

    fn write_machine(&self, name: &str, machine: &Machine, hasher: &mut impl Hasher) {
        let same_epoch = machine.epoch == self.guest.epoch;
        (name, machine.stage as u8, machine.kubeadm, same_epoch).hash(hasher);
        (&machine.version, &machine.sans, machine.console.last()).hash(hasher);
        let vmi = self.objects.vmis.get(name);
        let address = vmi.and_then(|vmi| vmi.address.as_ref());
        let known = machine.address.as_ref();
        (known.is_some(), known == address).hash(hasher);
        let expiry = machine.token.as_ref();
        let expiry = expiry.and_then(|token| self.guest.tokens.get(token));
        (machine.stage < Stage::Node && expiry.is_some()).hash(hasher);
        if machine.stage == Stage::Started && machine.waits {
            (-1_i64).hash(hasher);
        } else if machine.stage == Stage::Started {
            self.minutes_since(machine.since, 11).hash(hasher);
        }
    }

    fn minutes_since(&self, time: Timestamp, max: i64) -> i64 {
        self.now.duration_since(time).as_mins().min(max)
    }
}

fn write_vm(name: &str, vm: &Vm, hasher: &mut impl Hasher) {
    (name, &vm.template_hash, &vm.run_strategy).hash(hasher);
    vm.halted_by_restore.hash(hasher);
    (vm.ready, vm.meta.deleting, vm.hibernated_at.is_some()).hash(hasher);
}

fn write_node(name: &str, node: &GuestNode, hasher: &mut impl Hasher) {
    (name, node.ready, &node.kubelet_version, &node.labels).hash(hasher);
    (&node.from_pool, &node.full_taints).hash(hasher);
    let drained = node.drained_since.is_some();
    (&node.taints, node.unschedulable, drained).hash(hasher);
}

fn write_pod(pod: &GuestPod, hasher: &mut impl Hasher) {
    (&pod.name, pod.deleting, pod.refused.is_some()).hash(hasher);
}

/// The serial depends on the path to a state.
fn without_serial(record: &str) -> String {
    let mut record: serde_json::Value = serde_json::from_str(record).unwrap_or_default();
    record["serial"].take();
    record.to_string()
}
