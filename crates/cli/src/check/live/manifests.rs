//! The objects of a live check. Its disks and VMs are made like a guest's.

use anyhow::{Result, anyhow, ensure};
use guestcluster_api::spec::Image;
use guestcluster_capacity::Quantity;
use guestcluster_operator::cache::isolation::host_addresses;
use guestcluster_planner::manifests::network_policy::egress::site_egress;
use guestcluster_planner::manifests::{network_data, source_in};
use guestcluster_planner::model::baking::BakeSettings;
use guestcluster_planner::model::site::load_balancing::request_early_address;
use guestcluster_planner::model::site::storage::needs_copies;
use guestcluster_planner::model::volumes::{BIND_NOW, CLONE_TYPE, FULL_COPY};
use serde_json::{Value, json};

use super::LiveOptions;
use crate::check::snapshot::{Snapshot, items};
use crate::check::{PlannedGuest, hosts, load_balancer, network, storage, taints};
use crate::connection::TypeName;

pub const DATA_VOLUME: TypeName<'_> = ("cdi.kubevirt.io/v1beta1", "DataVolume");
pub const VMI: TypeName<'_> = ("kubevirt.io/v1", "VirtualMachineInstance");
pub const SERVICE: TypeName<'_> = ("v1", "Service");
/// The label with a VM's name.
pub const ROLE: &str = "guestcluster.dev/check";
/// `probe.sh` serves this port and the next.
const PORT: u16 = 8080;

/// What the operator would make of the cluster and its chart values.
#[derive(Clone, Default)]
pub struct Site {
    pub image: Image,
    /// The namespace of the objects that `image` names.
    pub image_namespace: String,
    pub shared_cpu: bool,
    pub has_two_hosts: bool,
    pub balancer: Option<Value>,
    /// The labels and tolerations of each VMI.
    template: Value,
    /// Empty if the builder needs a password to reach them.
    pub servers: Vec<String>,
    pub checksum_files: Vec<String>,
    /// The one of `servers` that has the images of Kubernetes.
    pub registry: Option<String>,
    /// Limits the client like a guest, unless the chart turns that off.
    pub egress_policy: Option<Value>,
    /// The chart value `nodeImages`, with its defaults.
    node_images: Value,
    storage: Value,
    needs_copies: bool,
    mtu: Option<u16>,
    /// By how much the operator lowers DHCP's MTU on its own.
    route_overhead: u16,
}

impl Site {
    pub fn new(cluster: &Snapshot, guest: &PlannedGuest, options: &LiveOptions) -> Result<Self> {
        let flag = |prefix| cluster.operator_flag(prefix).ok()?.pop();
        let settings = flag("--node-images=").unwrap_or("{}").parse();
        let settings: BakeSettings =
            settings.map_err(|error| anyhow!("the chart value nodeImages is invalid: {error}"))?;
        let (node_images, class) = (json!(settings), guest.shape.storage_class.as_deref());
        let size = options
            .disk_size
            .as_deref()
            .or(node_images["disk"]["size"].as_str());
        let storage = storage_request(cluster, class, size)?;
        let class = storage::select(
            cluster.storage_classes.as_deref().unwrap_or_default(),
            class,
        );
        let mut hosts = hosts::vm_hosts(cluster).unwrap_or_default();
        let template = template(cluster, guest, &node_images);
        hosts.retain(|host| taints::admits(host, &template["spec"]["tolerations"]));
        let mtu = flag("--infra-pod-mtu=").and_then(|mtu| mtu.parse().ok());
        Ok(Self {
            image: match &options.image {
                Some(reference) => Image {
                    registry: Some(reference.clone()),
                    ..Image::default()
                },
                None => settings.base(),
            },
            image_namespace: settings
                .namespace_for(guest.namespace.as_deref().unwrap_or("default"))
                .to_owned(),
            shared_cpu: guest.shape.shared_cpu,
            balancer: balancer(cluster, guest),
            template,
            has_two_hosts: hosts.len() != 1,
            servers: if node_images["proxySecret"] == "" {
                settings.servers()
            } else {
                Vec::new()
            },
            checksum_files: settings
                .checksum_files(options.kubernetes_version.as_deref())
                .map_err(|error| anyhow!("--kubernetes-version: {error}"))?,
            registry: (node_images["proxySecret"] == "").then(|| settings.registry()),
            egress_policy: egress_policy(cluster),
            node_images,
            storage,
            needs_copies: class.is_some_and(|class| {
                class.data["volumeBindingMode"] == "WaitForFirstConsumer"
                    || class.data["provisioner"].as_str().is_some_and(needs_copies)
            }),
            route_overhead: if mtu.is_some() {
                0
            } else {
                network::route_overhead(cluster)
            },
            mtu,
        })
    }

    pub fn import(&self) -> Value {
        let (field, source) = source_in(&self.image_namespace, &self.image);
        let mut disk = object(
            DATA_VOLUME,
            "image",
            &json!({ field: source, "storage": self.storage }),
        );
        disk["metadata"]["annotations"][BIND_NOW] = json!("true");
        disk["spec"]["storage"]["accessModes"] = json!(["ReadWriteOnce"]);
        disk
    }

    /// Like a root disk, it is larger than its image.
    fn clone_of_image(&self, namespace: &str, name: &str) -> Value {
        let source = json!({ "pvc": { "namespace": namespace, "name": "image" } });
        let spec = json!({ "source": source, "storage": self.storage });
        let mut disk = object(DATA_VOLUME, name, &spec);
        let size = &mut disk["spec"]["storage"]["resources"]["requests"]["storage"];
        let image: Quantity = size
            .as_str()
            .unwrap_or_default()
            .parse()
            .unwrap_or_default();
        *size = json!((image + Quantity::units(1 << 30)).to_string());
        if self.needs_copies {
            disk["metadata"]["annotations"][CLONE_TYPE] = json!(FULL_COPY);
        }
        disk
    }

    /// Returns a clone without a VM, which competes for the image as a guest's disks do.
    pub fn rival(&self, namespace: &str) -> Value {
        let mut disk = self.clone_of_image(namespace, "rival");
        disk["metadata"]["annotations"][BIND_NOW] = json!("true");
        disk
    }

    /// Returns the disk, user-data and VMI of `server`, `client` or `pinned`.
    pub fn machine(&self, namespace: &str, name: &str, targets: &[(&str, String)]) -> [Value; 3] {
        let disk = self.clone_of_image(namespace, name);
        let secret = json!({
            "apiVersion": "v1", "kind": "Secret", "metadata": { "name": name },
            "stringData": { "userdata": format!("#cloud-config\n{}\n", self.cloud_config(name, targets)) },
        });
        let mut vmi = object(VMI, name, &self.vmi_spec(name));
        vmi["metadata"]["labels"] = json!({ ROLE: name });
        json_patch::merge(&mut vmi, &self.template);
        [disk, secret, vmi]
    }

    fn cloud_config(&self, name: &str, targets: &[(&str, String)]) -> Value {
        let join = |key: &str, separator| {
            items(&self.node_images[key])
                .filter_map(Value::as_str)
                .collect::<Vec<_>>()
                .join(separator)
        };
        let settings = [
            ("role", name.to_owned()),
            ("sources", self.servers.join(" ")),
            ("checksums", self.checksum_files.join(" ")),
            ("registry", self.registry.clone().unwrap_or_default()),
            (
                "proxy",
                self.node_images["proxy"]
                    .as_str()
                    .unwrap_or_default()
                    .to_owned(),
            ),
            ("direct", join("noProxy", ",")),
            ("overhead", self.route_overhead.to_string()),
        ];
        let mut command = vec!["env".to_owned()];
        command.extend(
            settings
                .iter()
                .chain(targets)
                .map(|(key, value)| format!("{key}={value}")),
        );
        command.extend(["sh", "/run/probe"].map(str::to_owned));
        json!({
            "write_files": [
                { "path": "/run/probe", "content": include_str!("probe.sh") },
                { "path": "/run/site.crt", "content": join("trustedCAs", "\n") },
            ],
            // An RSA key takes a slow VM many seconds.
            "ssh_genkeytypes": ["ed25519"],
            "runcmd": [command],
        })
    }

    fn vmi_spec(&self, name: &str) -> Value {
        let size = json!({ "cpu": "1", "memory": "1Gi" });
        let disks =
            ["root", "cloud-init"].map(|name| json!({ "name": name, "disk": { "bus": "virtio" } }));
        let mut spec = json!({
            "evictionStrategy": "None",
            "terminationGracePeriodSeconds": 0,
            "domain": {
                "cpu": { "cores": 1, "dedicatedCpuPlacement": name == "pinned" },
                "resources": { "requests": size, "limits": size },
                "devices": {
                    // A stock GRUB may not boot without one.
                    "autoattachGraphicsDevice": true,
                    "logSerialConsole": true,
                    "rng": {},
                    "disks": disks,
                    "interfaces": [{ "name": "default", "bridge": {}, "model": "virtio" }],
                },
            },
            "networks": [{ "name": "default", "pod": {} }],
            "volumes": [
                { "name": "root", "dataVolume": { "name": name } },
                { "name": "cloud-init", "cloudInitNoCloud": { "secretRef": { "name": name }, "networkData": network_data(self.mtu) } },
            ],
        });
        if name == "client" && self.has_two_hosts {
            spec["affinity"]["podAntiAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"] = json!([{
                "topologyKey": "kubernetes.io/hostname", "labelSelector": { "matchLabels": { ROLE: "server" } },
            }]);
        }
        spec
    }
}

fn template(cluster: &Snapshot, guest: &PlannedGuest, node_images: &Value) -> Value {
    let own = json!(guest.shape.toleration);
    let tolerations: Vec<_> = items(&node_images["tolerations"])
        .chain(items(&own))
        .collect();
    let mut template = json!({ "spec": { "tolerations": tolerations } });
    cluster.settings().helper_pods.apply_to_vmi(&mut template);
    template
}

fn storage_request(cluster: &Snapshot, class: Option<&str>, size: Option<&str>) -> Result<Value> {
    ensure!(
        size.is_some_and(|size| size.parse::<Quantity>().is_ok()),
        "--disk-size must be a quantity, such as 25Gi"
    );
    let mut storage =
        json!({ "resources": { "requests": { "storage": size } }, "storageClassName": class });
    if storage::lacks_access_mode(cluster, class) {
        storage["accessModes"] = json!(["ReadWriteOnce"]);
    }
    Ok(storage)
}

pub fn service(name: &str, vm: &str, type_: &str) -> Value {
    let spec = json!({
        "type": type_, "selector": { ROLE: vm }, "ports": [{ "port": PORT }],
        "ipFamilies": ["IPv4"], "publishNotReadyAddresses": true,
    });
    object(SERVICE, name, &spec)
}

/// Renders a Service like the guest's endpoint. On the hosts' addresses, it could divert their traffic.
fn balancer(cluster: &Snapshot, guest: &PlannedGuest) -> Option<Value> {
    let mut balancer = service("balancer", "server", "LoadBalancer");
    balancer["metadata"]["annotations"] = json!(guest.shape.annotations());
    request_early_address(&mut balancer);
    let is_on_hosts = load_balancer::behaviour(cluster).is_ok_and(|site| site.is_on_hosts(None));
    (!is_on_hosts).then_some(balancer)
}

fn egress_policy(cluster: &Snapshot) -> Option<Value> {
    let settings = cluster.settings();
    let mut closed = settings.infra_pod_cidrs;
    for host in cluster.nodes.iter().flatten() {
        let cidrs = host.spec.pod_cidrs.iter();
        closed.extend(
            cidrs.filter_map(|text| text.parse::<guestcluster_planner::model::cidr::Cidr>().ok()),
        );
        closed.extend(host_addresses(host));
    }
    let mut rules = site_egress(&settings.isolation, &closed);
    rules.push(json!({ "to": [{ "podSelector": {} }] }));
    let spec = json!({
        "podSelector": { "matchLabels": { ROLE: "client" } }, "policyTypes": ["Egress"], "egress": rules,
    });
    let policy = object(("networking.k8s.io/v1", "NetworkPolicy"), "client", &spec);
    settings.isolation.enabled.then_some(policy)
}

/// Closes the server's second port.
pub fn network_policy() -> Value {
    let spec = json!({
        "podSelector": { "matchLabels": { ROLE: "server" } },
        "ingress": [{ "from": [{ "podSelector": {} }], "ports": [{ "port": PORT }] }],
    });
    object(("networking.k8s.io/v1", "NetworkPolicy"), "server", &spec)
}

fn object((version, kind): TypeName<'_>, name: &str, spec: &Value) -> Value {
    json!({ "apiVersion": version, "kind": kind, "metadata": { "name": name }, "spec": spec })
}
