//! A fake cluster. Planned writes take effect immediately; tests drive everything else.

mod secrets;

use std::collections::BTreeMap;

use guestcluster_api::labels;
use guestcluster_cluster_api::capi;
use guestcluster_cluster_api::serve::action::{Action, Owner};
use guestcluster_cluster_api::serve::observed::{
    ExtraKind, Guest, Machine, Observed, Refusal, Schema, Target,
};
use guestcluster_cluster_api::serve::plan;
use guestcluster_external_apis::capi as core;
use guestcluster_external_apis::capk::{KubevirtCluster, KubevirtMachine, KubevirtMachineStatus};
use guestcluster_external_apis::core::SlimService;
use guestcluster_external_apis::kubevirt::{
    VirtualMachine, VirtualMachineInstance, VirtualMachineInstanceStatus,
};
use guestcluster_planner::model::observed::{GuestNode, GuestPod, Probe};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::{SignedDuration, Timestamp};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

/// One Cluster `c` in namespace `ns`.
pub struct World {
    pub observed: Observed,
    pub now: Timestamp,
    /// The Service as last applied.
    pub applied: Value,
    /// The error with which VM creation fails.
    pub vm_rejection: Option<String>,
    /// The Cluster's extra resources.
    pub extras: Vec<(ExtraKind, Target)>,
    created: BTreeMap<String, Value>,
    guest: Guest,
}

impl World {
    pub fn new(schema: Schema) -> Self {
        let infra = json!({
            "apiVersion": "infrastructure.cluster.x-k8s.io/v1alpha1", "kind": "KubevirtCluster",
            "metadata": { "name": "c", "namespace": "ns", "uid": "infra" },
            "spec": { "controlPlaneServiceTemplate": { "spec": { "type": "LoadBalancer" } } },
        });
        let cluster = json!({
            "apiVersion": "cluster.x-k8s.io/v1beta2", "kind": "Cluster",
            "metadata": { "name": "c", "namespace": "ns" },
            "spec": { "infrastructureRef": { "kind": "KubevirtCluster", "name": "c" } },
            "status": {},
        });
        Self {
            observed: Observed {
                schema,
                contract: schema,
                namespace: "ns".to_owned(),
                name: "c".to_owned(),
                cluster: Some(read(cluster)),
                infra: Some(read(infra)),
                ..Observed::default()
            },
            now: Timestamp::from_second(1_800_000_000).unwrap(),
            applied: Value::Null,
            vm_rejection: None,
            extras: Vec::new(),
            created: BTreeMap::new(),
            guest: Guest::default(),
        }
    }

    /// Builds a fully reconciled cluster.
    pub fn settled(schema: Schema, control_plane: usize, workers: usize) -> Self {
        let mut world = Self::new(schema);
        world.step();
        world.load_balancer("10.9.9.9");
        world.step();
        world.set_provisioned();
        let control_planes = (1..=control_plane).map(|n| (format!("c-cp-{n}"), true));
        let others = (1..=workers).map(|n| (format!("c-w-{n}"), false));
        for (name, is_control_plane) in control_planes.chain(others).collect::<Vec<_>>() {
            world.add_machine(&name, is_control_plane);
            world.set_bootstrap_data(&name);
            world.step();
            world.start(&name, &format!("host-of-{name}"));
            world.join(&name);
            world.step();
            world.set_node_ref(&name);
            world.step();
        }
        while !world.step().is_empty() {}
        world
    }

    /// Plans and applies one reconcile.
    pub fn step(&mut self) -> Vec<Action> {
        let needs_probe = guestcluster_cluster_api::serve::needs_guest_probe(&self.observed);
        if !matches!(self.observed.guest, Probe::Unreachable(_)) {
            let guest = needs_probe.then(|| Probe::Known(self.guest.clone()));
            self.observed.guest = guest.unwrap_or_default();
        }
        if guestcluster_cluster_api::serve::needs_extras(&self.observed) {
            self.observed.extras = Probe::Known(self.extras.clone());
        }
        let plan = plan(&self.observed, self.now);
        for action in &plan.actions {
            self.apply(action);
        }
        if let (Some(infra), Some(status)) = (&mut self.observed.infra, plan.cluster) {
            infra.status = Some(status);
        }
        for (name, status) in plan.machines {
            self.machine(&name).object.status = Some(status);
        }
        plan.actions
    }

    #[allow(clippy::too_many_lines, reason = "one arm for each action")]
    fn apply(&mut self, action: &Action) {
        match action {
            Action::AddFinalizer(owner) => self.finalizers(owner, Vec::push),
            Action::RemoveFinalizer(owner) => {
                self.finalizers(owner, |all, item| all.retain(|other| *other != item));
            }
            Action::SetInfraSecret { machine, secret } => {
                self.machine(machine).object.spec.infra_cluster_secret_ref = Some(secret.clone());
            }
            Action::ApplyService(body) => {
                self.applied = body.clone();
                let before = self.observed.service.take();
                let mut service: SlimService = read(body.clone());
                service.metadata.uid = Some("service".to_owned());
                let address = service.spec.cluster_ip.take();
                service.spec.cluster_ip = address.or_else(|| Some("10.96.0.9".to_owned()));
                service.metadata.resource_version = Some("1".to_owned());
                service.status = before.map_or_default(|before| before.status);
                self.observed.service = Some(service);
            }
            Action::DeleteService(_) => self.observed.service = None,
            Action::DeleteExtra { target, .. } => self.extras.retain(|(_, item)| item != target),
            Action::SetEndpoint(endpoint) => {
                let infra = self.observed.infra.as_mut().unwrap();
                infra.spec.control_plane_endpoint = Some(endpoint.clone());
            }
            Action::KeepAddress(address) => {
                let meta = &mut self.observed.infra.as_mut().unwrap().metadata;
                let annotations = meta.annotations.get_or_insert_default();
                annotations.insert(capi::SERVICE_ADDRESS.to_owned(), address.clone());
            }
            Action::KeepNodePort(port) => {
                let meta = &mut self.observed.infra.as_mut().unwrap().metadata;
                let annotations = meta.annotations.get_or_insert_default();
                annotations.insert(capi::SERVICE_NODE_PORT.to_owned(), port.to_string());
            }
            Action::ForgetFailure { machine } => {
                let status = self.machine(machine).object.status.as_mut().unwrap();
                (status.failure_reason, status.failure_message) = (None, None);
            }
            Action::ForgetZones => {
                let infra = self.observed.infra.as_mut().unwrap();
                infra.status.as_mut().unwrap().failure_domains = None;
            }
            Action::WriteUserData { .. }
            | Action::ScrubUserData { .. }
            | Action::RecordJoin { .. }
            | Action::DeleteUserData { .. } => secrets::apply(&mut self.observed, action),
            Action::CreateVm { machine, body } => self.create(machine, body),
            Action::DeleteVm(target) => {
                let vm = self.machine(&target.name).vm.as_mut().unwrap();
                vm.metadata.deletion_timestamp = Some(Time(Timestamp::UNIX_EPOCH));
            }
            Action::DeleteInstance(target) => {
                let address = address(&self.observed.machines[&target.name]);
                self.guest.servers.remove(&address);
                self.remove_vmi(&target.name);
            }
            Action::SetProviderId { machine, id } => {
                self.machine(machine).object.spec.provider_id = Some(id.clone());
            }
            Action::SetNodeProviderId { node, id, .. } => self.provider_id(node, id),
            Action::SetDrain { node, since, .. } => {
                let node = self.guest.nodes.get_mut(node).unwrap();
                node.drained_since = *since;
                node.unschedulable = since.is_some();
            }
            Action::SkipRemediation { machine, reason } => {
                let owner = self.machine(machine).owner.as_mut().unwrap();
                let (annotations, key) = (
                    owner.metadata.annotations.get_or_insert_default(),
                    "cluster.x-k8s.io/skip-remediation",
                );
                annotations.remove(key);
                annotations.extend(reason.clone().map(|reason| (key.to_owned(), reason)));
            }
            Action::Evict { .. } => {}
        }
    }

    fn create(&mut self, machine: &str, body: &Value) {
        if self.vm_rejection.is_some() {
            let reason = self.vm_rejection.clone().unwrap();
            self.machine(machine).refused = Some(Refusal {
                why: reason,
                is_due: false,
            });
            return;
        }
        let mut vm: VirtualMachine = read(body.clone());
        vm.metadata.uid = Some(format!("vm-{machine}"));
        vm.metadata.resource_version = Some("1".to_owned());
        self.machine(machine).vm = Some(vm);
        self.created.insert(machine.to_owned(), body.clone());
    }

    fn finalizers(&mut self, owner: &Owner, change: impl Fn(&mut Vec<String>, String)) {
        let (meta, finalizer) = match owner {
            Owner::Cluster => (
                &mut self.observed.infra.as_mut().unwrap().metadata,
                capi::CLUSTER_FINALIZER,
            ),
            Owner::Machine(name) => (
                &mut self.machine(name).object.metadata,
                capi::MACHINE_FINALIZER,
            ),
        };
        change(
            meta.finalizers.get_or_insert_default(),
            finalizer.to_owned(),
        );
    }

    pub fn vmi_status(&mut self, name: &str) -> &mut VirtualMachineInstanceStatus {
        let vmi = self.machine(name).vmi.as_mut().unwrap();
        vmi.status.as_mut().unwrap()
    }

    /// The VMI spec in a machine's template.
    pub fn template(&mut self, name: &str) -> &mut Value {
        &mut self.machine(name).object.spec.virtual_machine_template.spec["template"]["spec"]
    }

    pub fn machine(&mut self, name: &str) -> &mut Machine {
        self.observed.machines.get_mut(name).unwrap()
    }

    pub fn add_machine(&mut self, name: &str, is_control_plane: bool) {
        let mut labels = json!({ labels::CAPI_CLUSTER: "c" });
        if is_control_plane {
            labels[capi::CONTROL_PLANE_MACHINE] = json!("");
        }
        let object = json!({
            "apiVersion": "infrastructure.cluster.x-k8s.io/v1alpha1", "kind": "KubevirtMachine",
            "metadata": { "name": name, "namespace": "ns", "uid": name, "labels": labels },
            "spec": { "virtualMachineTemplate": { "spec": {
                "runStrategy": "Always",
                "template": { "spec": {
                    "evictionStrategy": "External",
                    "domain": {
                        "cpu": { "cores": 2 }, "memory": { "guest": "4Gi" },
                        "devices": { "interfaces": [{ "name": "default", "bridge": {} }] },
                    },
                    "networks": [{ "name": "default", "pod": {} }],
                }},
            }}},
        });
        let owner = json!({
            "apiVersion": "cluster.x-k8s.io/v1beta2", "kind": "Machine",
            "metadata": { "name": name, "namespace": "ns" }, "spec": { "clusterName": "c" },
        });
        let machine = Machine {
            object: read::<KubevirtMachine>(object),
            owner: Some(read::<core::Machine>(owner)),
            ..Machine::default()
        };
        self.observed.machines.insert(name.to_owned(), machine);
    }

    pub fn service_type(&mut self, type_: &str) {
        let infra: &mut KubevirtCluster = self.observed.infra.as_mut().unwrap();
        infra.spec.control_plane_service_template.spec.type_ = Some(type_.to_owned());
    }

    pub fn load_balancer(&mut self, ip: &str) {
        let status = json!({ "loadBalancer": { "ingress": [{ "ip": ip }] } });
        self.observed.service.as_mut().unwrap().status = read(status);
    }

    pub fn set_provisioned(&mut self) {
        let cluster = self.observed.cluster.as_mut().unwrap();
        cluster.status.get_or_insert_default().initialization = core::ClusterInitialization {
            infrastructure_provisioned: true,
            control_plane_initialized: true,
        };
    }

    pub fn set_bootstrap_data(&mut self, name: &str) {
        let owner = self.machine(name).owner.as_mut().unwrap();
        owner.spec.bootstrap.data_secret_name = Some(format!("{name}-boot"));
    }

    pub fn start(&mut self, name: &str, host: &str) {
        let address = self.observed.machines.keys().position(|item| item == name);
        let address = format!("10.0.0.{}", address.unwrap() + 1);
        let vmi = json!({
            "apiVersion": "kubevirt.io/v1", "kind": "VirtualMachineInstance",
            "metadata": { "name": name, "namespace": "ns", "uid": "i", "resourceVersion": "1" },
            "spec": {},
            "status": {
                "phase": "Running", "nodeName": host,
                "interfaces": [{ "name": "default", "ipAddress": address }],
                "conditions": [
                    { "type": "Ready", "status": "True" },
                    { "type": "LiveMigratable", "status": "False", "reason": "DisksNotLiveMigratable" },
                ],
            },
        });
        self.machine(name).vmi = Some(read::<VirtualMachineInstance>(vmi));
    }

    pub fn set_started_now(&mut self, name: &str) {
        let now = self.now;
        let vmi = self.machine(name).vmi.as_mut().unwrap();
        vmi.metadata.creation_timestamp = Some(Time(now));
    }

    /// Sets whether a control-plane machine's API server is healthy.
    pub fn set_serving(&mut self, name: &str, is_serving: bool) {
        let index = name.rsplit('-').next().unwrap();
        let address = format!("10.0.0.{index}");
        if is_serving {
            self.guest.servers.insert(address);
        } else {
            self.guest.servers.remove(&address);
        }
    }

    /// Fails the launcher Pod's readiness probe.
    pub fn fail_probe(&mut self, name: &str) {
        self.vmi_status(name).conditions[0] =
            read(json!({ "type": "Ready", "status": "False", "reason": "ContainersNotReady" }));
    }

    pub fn join(&mut self, name: &str) {
        let machine = &self.observed.machines[name];
        if machine.is_control_plane() {
            self.guest.servers.insert(address(machine));
        }
        let node = GuestNode {
            uid: name.to_owned(),
            ready: true,
            ..GuestNode::default()
        };
        self.guest.nodes.insert(name.to_owned(), node);
    }

    pub fn set_node_ready(&mut self, name: &str, is_ready: bool) {
        self.guest.nodes.get_mut(name).unwrap().ready = is_ready;
    }

    pub fn provider_id(&mut self, name: &str, id: &str) {
        self.guest.nodes.get_mut(name).unwrap().provider_id = Some(id.to_owned());
    }

    pub fn drained_since(&mut self, name: &str, since: Timestamp) {
        self.guest.nodes.get_mut(name).unwrap().drained_since = Some(since);
    }

    pub fn set_node_ref(&mut self, name: &str) {
        let owner = self.machine(name).owner.as_mut().unwrap();
        owner.status.get_or_insert_default().node_ref = Some(core::NodeReference {
            name: name.to_owned(),
        });
    }

    pub fn evict(&mut self, name: &str) {
        let status = self.vmi_status(name);
        status.evacuation_node_name.clone_from(&status.node_name);
    }

    pub fn pods(&mut self, node: &str, pods: Vec<GuestPod>) {
        self.guest.pods.insert(node.to_owned(), pods);
    }

    pub fn advance(&mut self, seconds: i64) {
        self.now += SignedDuration::from_secs(seconds);
    }

    pub fn delete(&mut self, name: &str) {
        let meta = &mut self.machine(name).object.metadata;
        meta.deletion_timestamp = Some(Time(Timestamp::UNIX_EPOCH));
    }

    pub fn delete_cluster(&mut self) {
        let meta = &mut self.observed.infra.as_mut().unwrap().metadata;
        meta.deletion_timestamp = Some(Time(Timestamp::UNIX_EPOCH));
    }

    pub fn remove_vm(&mut self, name: &str) {
        self.machine(name).vm = None;
    }

    pub fn remove_vmi(&mut self, name: &str) {
        self.machine(name).vmi = None;
    }

    /// Removes terminating machines without finalizers.
    pub fn collect_garbage(&mut self) {
        self.observed.machines.retain(|_, machine| {
            let meta = &machine.object.metadata;
            let has_finalizers = meta.finalizers.as_ref().is_some_and(|all| !all.is_empty());
            meta.deletion_timestamp.is_none() || has_finalizers
        });
    }

    pub fn vm_labels(&mut self, name: &str) -> &mut BTreeMap<String, String> {
        let vm = self.machine(name).vm.as_mut().unwrap();
        vm.metadata.labels.get_or_insert_default()
    }

    pub fn vm(&self, name: &str) -> &Value {
        &self.created[name]
    }

    pub fn nodes(&mut self) -> &mut BTreeMap<String, GuestNode> {
        &mut self.guest.nodes
    }

    pub fn node(&self, name: &str) -> &GuestNode {
        &self.guest.nodes[name]
    }

    pub fn status(&self, name: &str) -> KubevirtMachineStatus {
        self.observed.machines[name]
            .object
            .status
            .clone()
            .unwrap_or_default()
    }

    pub fn reason(&self, name: &str, type_: &str) -> String {
        self.condition_field(name, type_, "reason")
    }

    pub fn message(&self, name: &str, type_: &str) -> String {
        self.condition_field(name, type_, "message")
    }

    fn condition_field(&self, name: &str, type_: &str, field: &str) -> String {
        let found = condition(Some(&self.status(name)), type_).unwrap_or_default();
        found[field].as_str().unwrap_or_default().to_owned()
    }

    pub fn cluster_reason(&self) -> String {
        self.endpoint_condition_field("reason")
    }

    pub fn cluster_message(&self) -> String {
        self.endpoint_condition_field("message")
    }

    fn endpoint_condition_field(&self, field: &str) -> String {
        let status = self.observed.infra.as_ref().unwrap().status.clone();
        let found = condition(status.as_ref(), "LoadBalancerAvailable").unwrap_or_default();
        found[field].as_str().unwrap_or_default().to_owned()
    }
}

/// Finds a condition in a status.
pub fn condition<S: Serialize>(status: Option<&S>, type_: &str) -> Option<Value> {
    let status = serde_json::to_value(status).unwrap();
    let all = status["conditions"].as_array()?;
    all.iter().find(|item| item["type"] == type_).cloned()
}

fn address(machine: &Machine) -> String {
    let status = machine.vmi.as_ref().unwrap().status.as_ref();
    status.unwrap().interfaces[0].ip_address.clone().unwrap()
}

pub fn read<T: DeserializeOwned>(value: Value) -> T {
    serde_json::from_value(value).unwrap()
}
