//! Observes a stored guest as the operator would. Each VM with a stored Node runs and is healthy.

use guestcluster_api::spec::GuestCluster;
use guestcluster_api::status::GuestClusterStatus;
use guestcluster_api::{labels, names};
use guestcluster_planner::model::action::{Action, Kind};
use guestcluster_planner::model::baking::NodeImage;
use guestcluster_planner::model::desired::{Desired, Settings};
use guestcluster_planner::model::digest::RENDER;
use guestcluster_planner::model::keys::Keys;
use guestcluster_planner::model::observed::{
    Disk, Etcd, EtcdMember, Guest, Launcher, Meta, Observed, Probe, Secret, Vmi,
};
use guestcluster_planner::model::turn::Turn;
use guestcluster_planner::model::volumes::CsiObject;
use guestcluster_planner::plan::plan;
use guestcluster_planner::{manifests, report};
use guestcluster_simulator::build::guest_infra;
use k8s_openapi::jiff::Timestamp;
use serde_json::{Value, from_value};

use super::fixture;

pub struct StoredGuest {
    pub cluster: GuestCluster,
    pub observed: Observed,
    pub images: Vec<NodeImage>,
    pub now: Timestamp,
}

impl StoredGuest {
    pub fn load(release: &str, name: &str) -> Self {
        let stored: Value = fixture(&format!("{release}/guests/{name}"));
        let mut observed = Observed {
            infra: guest_infra(4),
            ..Observed::default()
        };
        let mut images = Vec::new();
        for object in stored["objects"].as_array().unwrap() {
            match annotation(object, labels::BAKE) {
                Some(record) => images.push(node_image(object, &record)),
                None => add(&mut observed, object),
            }
        }
        if !stored["guest"].is_null() {
            run(&mut observed, &stored["guest"]);
        }
        Self {
            cluster: from_value(stored["cluster"].clone()).unwrap(),
            observed,
            images,
            now: text(&stored["now"]).unwrap().parse().unwrap(),
        }
    }

    /// Applies the NetworkPolicy, which every stored guest gets.
    pub fn isolate(&mut self, desired: &Desired) {
        let policy = manifests::network_policy::network_policy(desired, &self.observed).unwrap();
        let live = self.observed.network_policies.entry(policy.name);
        live.or_default().manifest_digest = annotation(&policy.body, RENDER);
    }

    /// Leaves out annotations of Secrets and VMs, with which an upgrade may migrate its records, and
    /// the NetworkPolicy, which every stored guest gets.
    pub fn reconcile(&self) -> (Vec<Action>, GuestClusterStatus) {
        let desired = Desired::parse(&self.cluster, &Settings::default()).unwrap();
        let previous = self.cluster.status.as_ref().unwrap();
        let mut plan = plan(&desired, &self.observed, previous, self.now);
        let status = report::status(&desired, &self.observed, &plan, previous, self.now);
        plan.actions.retain(|action| {
            !matches!(action, Action::Annotate { object, .. }
                if matches!(object.kind, Kind::Secret | Kind::VirtualMachine))
                && !matches!(action, Action::Apply(object) if object.kind == Kind::NetworkPolicy)
        });
        (plan.actions, status)
    }
}

fn text(value: &Value) -> Option<String> {
    value.as_str().map(str::to_owned)
}

fn label(object: &Value, key: &str) -> Option<String> {
    text(&object["metadata"]["labels"][key])
}

fn annotation(object: &Value, key: &str) -> Option<String> {
    text(&object["metadata"]["annotations"][key])
}

fn meta(object: &Value) -> Meta {
    Meta {
        uid: text(&object["metadata"]["uid"]).unwrap_or_default(),
        created: text(&object["metadata"]["creationTimestamp"]).map(|time| time.parse().unwrap()),
        machine: label(object, labels::MACHINE),
        pool: label(object, labels::POOL),
        ..Meta::default()
    }
}

fn disk(object: &Value) -> Disk {
    Disk {
        meta: meta(object),
        template_hash: label(object, labels::TEMPLATE_HASH),
        node_image: label(object, labels::NODE_IMAGE),
        phase: Some("Succeeded".to_owned()),
        ..Disk::default()
    }
}

fn node_image(object: &Value, record: &str) -> NodeImage {
    let [namespace, name] =
        ["namespace", "name"].map(|key| text(&object["metadata"][key]).unwrap());
    NodeImage::parse(&namespace, &name, disk(object), record).unwrap()
}

pub fn add(observed: &mut Observed, object: &Value) {
    let (name, spec) = (text(&object["metadata"]["name"]).unwrap(), &object["spec"]);
    let (meta, render) = (meta(object), annotation(object, RENDER));
    let hash = label(object, labels::TEMPLATE_HASH);
    match object["kind"].as_str().unwrap() {
        "Secret" => drop(observed.secrets.insert(name, secret(object))),
        "VirtualMachine" => {
            let vm = observed.vms.entry(name).or_default();
            (vm.meta, vm.template_hash) = (meta, hash);
            vm.run_strategy = text(&spec["runStrategy"]);
            vm.halted_by_restore = label(object, labels::HALTED_BY_RESTORE).is_some();
            vm.hibernated_at =
                annotation(object, labels::HIBERNATED_AT).map(|at| at.parse().unwrap());
        }
        "DataVolume" => {
            observed.claims.insert(name.clone(), meta);
            observed.disks.insert(name, disk(object));
        }
        "Service" => {
            let service = observed.services.entry(name).or_default();
            service.selected = meta.machine.as_ref().map(|_| Vec::new());
            (service.meta, service.manifest_digest) = (meta, render);
            service.cluster_ip = text(&spec["clusterIP"]);
        }
        "NetworkPolicy" => {
            let policy = observed.network_policies.entry(name).or_default();
            (policy.meta, policy.manifest_digest) = (meta, render);
        }
        "VolumeSnapshot" => {
            let snapshot = observed
                .csi
                .snapshots
                .get_or_insert_default()
                .entry(name)
                .or_default();
            (snapshot.meta, snapshot.ready) = (meta, true);
            snapshot.volume = text(&spec["source"]["persistentVolumeClaimName"]).unwrap();
            snapshot.backup = label(object, labels::BACKUP_FILE);
            snapshot.total = annotation(object, labels::BACKUP_VOLUMES)
                .unwrap()
                .parse()
                .unwrap();
            snapshot.claim = annotation(object, labels::CLAIM).unwrap().parse().unwrap();
        }
        _ => add_controller_object(observed, name, object),
    }
}

fn add_controller_object(observed: &mut Observed, name: String, object: &Value) {
    use Kind::{Deployment, Machine, MachineSet, Role, RoleBinding, ServiceAccount};
    let kinds = [
        Deployment,
        Machine,
        MachineSet,
        Role,
        RoleBinding,
        ServiceAccount,
    ];
    let kind = kinds
        .into_iter()
        .find(|kind| object["kind"] == kind.name())
        .unwrap();
    let live = CsiObject {
        meta: meta(object),
        manifest_digest: annotation(object, RENDER),
    };
    if kind == MachineSet {
        let size = from_value(object["spec"]["replicas"].clone()).unwrap();
        observed.autoscaler.requested.insert(name.clone(), size);
    }
    if matches!(kind, Machine | MachineSet) || name == names::autoscaler("prod") {
        observed.autoscaler.objects.insert((kind, name), live);
    } else {
        observed.csi.objects.insert(kind, live);
    }
}

fn secret(object: &Value) -> Secret {
    let annotation = |key| annotation(object, key);
    Secret {
        meta: meta(object),
        turn: annotation(labels::JOIN_TURN).and_then(|text| Turn::parse(&text)),
        scrubbed: annotation(labels::SCRUBBED).is_some_and(|value| value == "true"),
        created_at: annotation(labels::CREATED_AT).map(|at| at.parse().unwrap()),
        address: annotation(labels::SERVICE_IP),
        version: annotation(labels::API_SERVER_VERSION),
        server: annotation(labels::SERVER),
        from_pool: annotation(labels::FROM_POOL),
        immutable_spec: annotation(labels::IMMUTABLE_SPEC),
        history_uid: annotation(labels::HISTORY_UID),
        admin_group: annotation(labels::ADMIN_GROUP),
        revocations: annotation(labels::REVOCATIONS),
        record: annotation(labels::RECORD),
        restore: annotation(labels::RESTORE_STATUS)
            .map(|text| serde_json::from_str(&text).unwrap()),
        keys: Keys::parse(label(object, labels::KEYS).as_deref()),
        ..Secret::default()
    }
}

fn run(observed: &mut Observed, stored: &Value) {
    let mut guest = Guest {
        cni: text(&stored["cni"]),
        configuration: text(&stored["configuration"]),
        server: text(&stored["server"]),
        addons: text(&stored["addons"]),
        admin_group: text(&stored["adminGroup"]),
        published_keys: Keys::parse(stored["publishedKeys"].as_str()),
        retired_keys: Keys::parse(stored["retiredKeys"].as_str()),
        ..Guest::default()
    };
    let mut etcd = Etcd::default();
    for (name, vm) in &mut observed.vms {
        let Some(stored) = stored["nodes"].get(name) else {
            continue;
        };
        let node = guest.nodes.entry(name.clone()).or_default();
        (vm.ready, node.ready) = (true, true);
        node.labels = from_value(stored["labels"].clone()).unwrap();
        node.taints = from_value(stored["taints"].clone()).unwrap();
        node.kubelet_version = text(&stored["version"]).unwrap();
        node.provider_id = text(&stored["providerID"]);
        node.from_pool = text(&stored["fromPool"]);
        node.vm_namespace = text(&stored["vmNamespace"]);
        let vmi = Vmi {
            meta: Meta {
                uid: text(&stored["instance"]).unwrap_or_else(|| vm.meta.uid.clone()),
                ..vm.meta.clone()
            },
            phase: "Running".to_owned(),
            host: node.labels.get(labels::NODE_HOST).cloned(),
            address: text(&stored["address"]),
            launcher: Some(Launcher {
                serving: true,
                ..Launcher::default()
            }),
            ..Vmi::default()
        };
        if let Some(service) = observed.services.get_mut(name) {
            service.selected = Some(vmi.address.iter().cloned().collect());
            observed.serving.extend(vmi.address.clone());
            etcd.leader = stored["etcdMember"].as_u64();
            etcd.members.push(EtcdMember {
                id: etcd.leader.unwrap(),
                name: name.clone(),
                peer_urls: vec![format!(
                    "https://{}:2380",
                    service.cluster_ip.as_ref().unwrap()
                )],
                healthy: true,
                ..EtcdMember::default()
            });
        }
        observed.vmis.insert(name.clone(), vmi);
    }
    (observed.guest, observed.etcd) = (Probe::Known(guest), Probe::Known(etcd));
}
