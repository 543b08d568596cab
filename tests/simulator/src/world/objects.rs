//! Simulates the infrastructure API server for the operator's objects.

use std::collections::BTreeMap;
use std::sync::Arc;

use guestcluster_api::labels;
use guestcluster_planner::model::action::{Kind, Object, UserData, VersionedRef};
use guestcluster_planner::model::digest::RENDER;
use guestcluster_planner::model::networks::NicRecord;
use guestcluster_planner::model::observed::{
    Disk, Meta, MigrationPolicy, NetworkPolicy, Secret, Service, Slice, Vm, Vmi,
};
use guestcluster_planner::model::site::load_balancing::exposed_ports;
use guestcluster_planner::model::turn::Turn;
use guestcluster_planner::model::volumes::{CsiObject, CsiState};
use serde_json::Value;

use super::World;
use super::autoscaler;
use super::live_migration::MigrationState;
use super::load_balancers::{mirrored_ports, source_ranges};

/// The cluster's objects, as the planner observes them.
#[derive(Clone, Debug, Default)]
pub(super) struct Objects {
    pub(super) secrets: BTreeMap<String, Secret>,
    /// The input of each user-data Secret, by Secret name.
    pub(super) user_data: BTreeMap<String, Arc<UserData>>,
    pub(super) services: BTreeMap<String, Service>,
    pub(super) slices: BTreeMap<String, Slice>,
    pub(super) disks: BTreeMap<String, Disk>,
    pub(super) pvcs: BTreeMap<String, Meta>,
    pub(super) csi: CsiState,
    /// The data in each volume, copy and snapshot.
    pub(super) volume_data: BTreeMap<String, String>,
    /// The volumes and copies whose source still exists.
    pub(super) clones: BTreeMap<String, super::snapshots::VolumeClone>,
    pub(super) autoscaler: guestcluster_planner::model::autoscaling::AutoscalerState,
    pub(super) vms: BTreeMap<String, Vm>,
    pub(super) vmis: BTreeMap<String, Vmi>,
    /// The bridged VMs that may live-migrate.
    pub(super) keep_address: std::collections::BTreeSet<String>,
    /// The host devices of each VM, with a name for each unit.
    pub(super) devices: BTreeMap<String, Vec<String>>,
    pub(super) migrations: BTreeMap<String, MigrationState>,
    pub(super) migration_policies: BTreeMap<String, MigrationPolicy>,
    pub(super) network_policies: BTreeMap<String, NetworkPolicy>,
}

impl Objects {
    pub(super) fn names(&self) -> Vec<String> {
        let all = [
            ("Secret", self.secrets.keys().collect::<Vec<_>>()),
            ("Service", self.services.keys().collect()),
            ("EndpointSlice", self.slices.keys().collect()),
            ("DataVolume", self.disks.keys().collect()),
            ("PersistentVolumeClaim", self.pvcs.keys().collect()),
            ("VirtualMachine", self.vms.keys().collect()),
            ("VirtualMachineInstance", self.vmis.keys().collect()),
            ("NetworkPolicy", self.network_policies.keys().collect()),
            ("MigrationPolicy", self.migration_policies.keys().collect()),
        ];
        let named = |(kind, names): (&str, Vec<&String>)| {
            names
                .into_iter()
                .map(|name| format!("{kind} {name}"))
                .collect::<Vec<_>>()
        };
        let csi = self
            .csi
            .objects
            .keys()
            .map(|kind| format!("CSI {}", kind.name()));
        all.into_iter()
            .flat_map(named)
            .chain(csi)
            .chain(
                self.autoscaler
                    .objects
                    .keys()
                    .map(|(kind, name)| format!("{} {name}", kind.name())),
            )
            .chain(self.csi.data_volumes.keys().cloned())
            .chain(self.csi.copies.keys().cloned())
            .collect()
    }

    /// Returns the machine name of every object that has one.
    pub(super) fn machines(&self) -> impl Iterator<Item = &String> {
        let metas = self
            .secrets
            .values()
            .map(|secret| &secret.meta)
            .chain(self.services.values().map(|service| &service.meta))
            .chain(self.slices.values().map(|slice| &slice.meta))
            .chain(self.disks.values().map(|disk| &disk.meta))
            .chain(self.pvcs.values())
            .chain(self.vms.values().map(|vm| &vm.meta))
            .chain(self.vmis.values().map(|vmi| &vmi.meta));
        metas.filter_map(|meta| meta.machine.as_ref())
    }

    pub(super) fn meta(&mut self, kind: Kind, name: &str) -> Option<&mut Meta> {
        match kind {
            _ if autoscaler::owns(kind, name) => self
                .autoscaler
                .objects
                .get_mut(&(kind, name.to_owned()))
                .map(|o| &mut o.meta),
            Kind::MachineSet | Kind::Machine | Kind::TlsRoute => None,
            Kind::VolumeSnapshot => Some(&mut self.csi.snapshots.as_mut()?.get_mut(name)?.meta),
            Kind::VirtualMachine => self.vms.get_mut(name).map(|vm| &mut vm.meta),
            Kind::Vmi => self.vmis.get_mut(name).map(|i| &mut i.meta),
            Kind::Migration => self.migrations.get_mut(name).map(|t| &mut t.migration.meta),
            Kind::MigrationPolicy => self.migration_policies.get_mut(name).map(|p| &mut p.meta),
            Kind::DataVolume => self
                .disks
                .get_mut(name)
                .or(self.csi.data_volumes.get_mut(name))
                .or(self.csi.copies.get_mut(name))
                .map(|disk| &mut disk.meta),
            Kind::NetworkPolicy => self.network_policies.get_mut(name).map(|p| &mut p.meta),
            Kind::Claim => self.pvcs.get_mut(name),
            Kind::ServiceAccount | Kind::Role | Kind::RoleBinding | Kind::Deployment => {
                self.csi.objects.get_mut(&kind).map(|o| &mut o.meta)
            }
            Kind::Service => self.services.get_mut(name).map(|service| &mut service.meta),
            Kind::EndpointSlice => self.slices.get_mut(name).map(|slice| &mut slice.meta),
            Kind::Secret => self.secrets.get_mut(name).map(|secret| &mut secret.meta),
        }
    }
}

/// The non-secret fields that the planner reads from a Secret.
#[derive(Default)]
pub(super) struct SecretFields {
    pub(super) token_id: Option<String>,
    pub(super) server: Option<String>,
}

impl World {
    pub(super) fn new_meta(&mut self, machine: Option<String>, pool: Option<String>) -> Meta {
        let id = self.next_id();
        Meta {
            uid: format!("uid-{id}"),
            resource_version: id.to_string(),
            created: Some(self.now),
            machine,
            pool,
            ..Meta::default()
        }
    }

    fn meta_of(&mut self, metadata: &Value) -> Meta {
        let label = |key: &str| metadata["labels"][key].as_str().map(str::to_owned);
        self.new_meta(label(labels::MACHINE), label(labels::POOL))
    }

    /// Simulates the EndpointSlice controller.
    pub(super) fn select_pods(&mut self) {
        for (name, service) in &mut self.objects.services {
            if let Some(selected) = &mut service.selected {
                let vmi = self.objects.vmis.get(name);
                *selected = vmi
                    .and_then(|vmi| vmi.address.clone())
                    .into_iter()
                    .collect();
            }
        }
    }

    /// Gives the address Services the form that earlier releases wrote.
    pub fn remove_selectors(&mut self) {
        for (name, service) in &mut self.objects.services {
            if let Some(addresses) = service.selected.take() {
                let meta = service.meta.clone();
                self.objects
                    .slices
                    .insert(name.clone(), Slice { meta, addresses });
            }
        }
    }

    /// Gives an object a new resource version.
    pub(super) fn touch(&mut self, kind: Kind, name: &str) {
        let version = self.next_id().to_string();
        if let Some(meta) = self.objects.meta(kind, name) {
            meta.resource_version = version;
        }
    }

    /// Creates an object unless it exists.
    pub(super) fn create(&mut self, object: &Object) {
        if self.objects.meta(object.kind, &object.name).is_some() {
            return;
        }
        let (name, body) = (object.name.clone(), &object.body);
        let meta = self.meta_of(&body["metadata"]);
        let manifest_digest = digest(body);
        match object.kind {
            Kind::VirtualMachine => self.create_vm(name, meta, body),
            Kind::DataVolume if name.contains("-pv-") => self.clone_volume(object, meta),
            Kind::DataVolume => self.create_disk(object, meta),
            Kind::Service => {
                let service = self.new_service(meta, body);
                self.objects.services.insert(name, service);
            }
            Kind::EndpointSlice => {
                let addresses = addresses(body);
                self.objects.slices.insert(name, Slice { meta, addresses });
            }
            Kind::Migration => {
                let state = MigrationState::new(&name, meta);
                self.objects.migrations.insert(name, state);
            }
            Kind::NetworkPolicy => {
                let policy = NetworkPolicy {
                    meta,
                    manifest_digest,
                };
                self.objects.network_policies.insert(name, policy);
            }
            Kind::MigrationPolicy => {
                let policy = MigrationPolicy {
                    meta,
                    manifest_digest,
                };
                self.objects.migration_policies.insert(name, policy);
            }
            Kind::ServiceAccount | Kind::Role | Kind::RoleBinding | Kind::Deployment => {
                let live = CsiObject {
                    meta,
                    manifest_digest,
                };
                self.objects.csi.objects.insert(object.kind, live);
            }
            Kind::Claim
            | Kind::Secret
            | Kind::Vmi
            | Kind::MachineSet
            | Kind::Machine
            | Kind::VolumeSnapshot
            | Kind::TlsRoute => {}
        }
    }

    fn create_vm(&mut self, name: String, meta: Meta, body: &Value) {
        let vm = Vm {
            meta,
            template_hash: text(&body["metadata"]["labels"][labels::TEMPLATE_HASH]),
            run_strategy: text(&body["spec"]["runStrategy"]),
            ..Vm::default()
        };
        if body["spec"]["template"]["metadata"]["annotations"][labels::KEEPS_ADDRESS].is_string() {
            self.objects.keep_address.insert(name.clone());
        }
        self.note_devices(&name, body);
        self.objects.vms.insert(name, vm);
    }

    fn create_disk(&mut self, object: &Object, meta: Meta) {
        // The root disk comes first.
        let known = || self.images.get(meta.machine.as_ref()?).cloned();
        let known = known().filter(|_| object.body["spec"]["source"]["blank"].is_object());
        let version = self.clone_image(object).or(known);
        // A named image contains the version that it was named with.
        let version = version.or_else(|| Some(self.in_force()?.running.version.clone()));
        self.images.extend(meta.machine.clone().zip(version));
        let node_image = text(&object.body["metadata"]["labels"][labels::NODE_IMAGE]);
        let disk = Disk {
            meta,
            node_image,
            template_hash: text(&object.body["metadata"]["labels"][labels::TEMPLATE_HASH]),
            ..Disk::default()
        };
        self.objects.disks.insert(object.name.clone(), disk);
    }

    fn new_service(&mut self, meta: Meta, body: &Value) -> Service {
        Service {
            node_port: (body["spec"]["type"] == "NodePort").then_some(30_443),
            meta,
            cluster_ip: text(&body["spec"]["clusterIP"])
                .or_else(|| Some(format!("10.98.0.{}", self.next_id()))),
            mirrored_ports: mirrored_ports(body),
            source_ranges: source_ranges(body),
            exposed_ports: exposed_ports(&body["spec"]).collect(),
            manifest_digest: digest(body),
            selected: selects_machine(body).then(Vec::new),
            ..Service::default()
        }
    }

    /// Creates an object, or updates the fields that the operator manages.
    pub(super) fn apply(&mut self, object: &Object) {
        if autoscaler::owns(object.kind, &object.name) {
            return self.apply_autoscaler_object(object);
        }
        if self.objects.meta(object.kind, &object.name).is_none() {
            return self.create(object);
        }
        self.touch(object.kind, &object.name);
        if let Some(live) = self.objects.csi.objects.get_mut(&object.kind) {
            live.manifest_digest = digest(&object.body);
        }
        if let Some(slice) = self.objects.slices.get_mut(&object.name)
            && object.kind == Kind::EndpointSlice
        {
            slice.addresses = addresses(&object.body);
        }
        if let Some(service) = self.objects.services.get_mut(&object.name)
            && object.kind == Kind::Service
        {
            service.mirrored_ports = mirrored_ports(&object.body);
            service.source_ranges = source_ranges(&object.body);
            service.exposed_ports = exposed_ports(&object.body["spec"]).collect();
            service.manifest_digest = digest(&object.body);
            if selects_machine(&object.body) {
                service.selected.get_or_insert_default();
            }
        }
        if let Some(policy) = self.objects.network_policies.get_mut(&object.name)
            && object.kind == Kind::NetworkPolicy
        {
            policy.manifest_digest = text(&object.body["metadata"]["annotations"][RENDER]);
        }
        if let Some(policy) = self.objects.migration_policies.get_mut(&object.name)
            && object.kind == Kind::MigrationPolicy
        {
            policy.manifest_digest = digest(&object.body);
        }
    }

    /// Creates a Secret. Returns false if it already exists.
    pub(super) fn create_secret(&mut self, metadata: &Value, fields: SecretFields) -> bool {
        let Some(name) = text(&metadata["name"]) else {
            return false;
        };
        if self.objects.secrets.contains_key(&name) {
            return false;
        }
        let meta = self.meta_of(metadata);
        let mut secret = Secret {
            meta,
            networks: metadata["annotations"][labels::NETWORKS]
                .as_str()
                .and_then(NicRecord::parse)
                .unwrap_or_default(),
            created_at: fields.token_id.as_ref().map(|_| self.now),
            token_id: fields.token_id,
            turn: metadata["annotations"][labels::JOIN_TURN]
                .as_str()
                .and_then(Turn::parse),
            from_pool: text(&metadata["annotations"][labels::FROM_POOL]),
            scrubbed: false,
            renew_at: None,
            address: text(&metadata["annotations"][labels::SERVICE_IP]),
            version: text(&metadata["annotations"][labels::API_SERVER_VERSION]),
            server: fields.server,
            ..Secret::default()
        };
        super::day_two::set_credentials(&mut secret, metadata);
        self.objects.secrets.insert(name, secret);
        true
    }

    /// Whether the object's UID and resourceVersion still match. `None` if it is gone.
    pub(super) fn is_unchanged(&mut self, target: &VersionedRef) -> Option<bool> {
        let meta = self.objects.meta(target.kind, &target.name)?;
        Some(meta.uid == target.uid && meta.resource_version == target.resource_version)
    }

    /// Deletes an object, or marks it as deleting if its kind has finalizers.
    pub(super) fn delete(&mut self, kind: Kind, name: &str) {
        self.delete_volume(name);
        match kind {
            _ if autoscaler::owns(kind, name) => self.delete_autoscaler_object(kind, name),
            Kind::MachineSet | Kind::Machine | Kind::TlsRoute | Kind::VolumeSnapshot => {}
            Kind::VirtualMachine | Kind::Vmi | Kind::Migration | Kind::DataVolume | Kind::Claim => {
                if let Some(meta) = self.objects.meta(kind, name) {
                    meta.deleting = true;
                }
                self.touch(kind, name);
            }
            Kind::NetworkPolicy => drop(self.objects.network_policies.remove(name)),
            Kind::MigrationPolicy => drop(self.objects.migration_policies.remove(name)),
            Kind::ServiceAccount | Kind::Role | Kind::RoleBinding | Kind::Deployment => {
                self.objects.csi.objects.remove(&kind);
            }
            Kind::Service => drop(self.objects.services.remove(name)),
            Kind::EndpointSlice => drop(self.objects.slices.remove(name)),
            Kind::Secret => {
                self.objects.secrets.remove(name);
                self.objects.user_data.remove(name);
            }
        }
    }
}

fn selects_machine(service: &Value) -> bool {
    service["spec"]["selector"][labels::MACHINE].is_string()
}

fn digest(body: &Value) -> Option<String> {
    text(&body["metadata"]["annotations"][RENDER])
}

fn text(value: &Value) -> Option<String> {
    value.as_str().map(str::to_owned)
}

fn addresses(slice: &Value) -> Vec<String> {
    let endpoints = slice["endpoints"].as_array().into_iter().flatten();
    endpoints
        .filter_map(|endpoint| text(&endpoint["addresses"][0]))
        .collect()
}
