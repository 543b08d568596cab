//! Edits to a healthy Cluster that trigger each preflight finding.

use guestcluster_cluster_api::adopt::observed::{Kind, Observed, Secret};
use guestcluster_cluster_api::adopt::preflight::Reason;
use guestcluster_planner::model::observed::Probe;
use serde_json::{Value, json};

use crate::adopt::fixture::{all, first, guest_mut};

/// A change to the snapshot.
pub type Edit = fn(&mut Observed);

/// Edits that cause exactly one error.
#[allow(clippy::too_many_lines, reason = "a table")]
pub fn edits() -> Vec<(Reason, Edit)> {
    vec![
        (Reason::NotRead, |observed| {
            let refused = Probe::Unreachable("forbidden".to_owned());
            observed.objects.insert(Kind::MachinePool, refused);
        }),
        (Reason::NotRead, |observed| {
            observed.secrets = Probe::NotProbed;
        }),
        (Reason::ClusterClass, |observed| {
            first(observed, Kind::Cluster)["spec"]["topology"] = json!({ "version": "v1.36.3" });
        }),
        (Reason::ExternalEtcd, |observed| {
            let etcd = json!({ "external": { "endpoints": ["https://192.0.2.1:2379"] } });
            first(observed, Kind::KubeadmControlPlane)["spec"]["kubeadmConfigSpec"] =
                json!({ "clusterConfiguration": { "etcd": etcd } });
        }),
        (Reason::BootFormat, |observed| {
            first(observed, Kind::KubeadmControlPlane)["spec"]["kubeadmConfigSpec"] =
                json!({ "format": "ignition" });
        }),
        (Reason::BootFormat, |observed| {
            first(observed, Kind::KubeadmConfigTemplate)["spec"]["template"]["spec"]["format"] =
                json!("ignition");
        }),
        (Reason::FileMissing, |observed| {
            set_api_server_file(observed, "/etc/kubernetes/audit.yaml");
        }),
        (Reason::FileMissing, |observed| {
            let path = "/etc/kubernetes/pki/encryption.yaml";
            set_api_server_file(observed, path);
            first(observed, Kind::KubeadmControlPlane)["spec"]["kubeadmConfigSpec"]["files"] =
                json!([{ "path": path, "append": true }]);
        }),
        (Reason::SizeUnknown, |observed| {
            vm(observed)["instancetype"] = json!({ "name": "u1.large" });
        }),
        (Reason::SizeUnknown, |observed| {
            vm(observed)["template"]["spec"]["domain"]["memory"] = Value::Null;
        }),
        (Reason::ImageElsewhere, |observed| {
            vm(observed)["dataVolumeTemplates"][0]["spec"]["source"] =
                json!({ "pvc": { "namespace": "images", "name": "node" } });
        }),
        (Reason::BootstrapProvider, |observed| {
            all(observed, Kind::Machine)[1]["spec"]["bootstrap"]["configRef"]["kind"] =
                json!("TalosConfig");
        }),
        (Reason::InfrastructureProvider, |observed| {
            first(observed, Kind::MachineDeployment)["spec"]["template"]["spec"]["infrastructureRef"]
                ["kind"] = json!("KubevirtMachine");
            all(observed, Kind::Machine)[1]["spec"]["infrastructureRef"]["kind"] =
                json!("DockerMachine");
        }),
        (Reason::OtherInfrastructure, |observed| {
            first(observed, Kind::KubevirtMachine)["spec"]["infraClusterSecretRef"] =
                json!({ "name": "elsewhere", "namespace": "x" });
        }),
        (Reason::ManagedElsewhere, |observed| {
            annotate(
                first(observed, Kind::KubevirtCluster),
                "cluster.x-k8s.io/managed-by",
            );
        }),
        (Reason::OtherNamespace, |observed| {
            first(observed, Kind::KubevirtMachine)["spec"]["virtualMachineTemplate"]["metadata"]
                ["namespace"] = json!("vms");
        }),
        (Reason::MachinePool, |observed| {
            let pool = json!({
                "kind": "MachinePool", "metadata": { "name": "p" }, "spec": { "clusterName": "prod" },
            });
            all(observed, Kind::MachinePool).push(pool);
        }),
        (Reason::Paused, |observed| {
            first(observed, Kind::Cluster)["spec"]["paused"] = json!(true);
        }),
        (Reason::Paused, |observed| {
            annotate(
                first(observed, Kind::KubevirtCluster),
                "cluster.x-k8s.io/paused",
            );
        }),
        (Reason::Deleting, |observed| {
            first(observed, Kind::MachineSet)["metadata"]["deletionTimestamp"] =
                json!("2026-01-01");
        }),
        (Reason::AppliedByOthers, |observed| {
            annotate(
                first(observed, Kind::Cluster),
                "argocd.argoproj.io/tracking-id",
            );
        }),
        (Reason::AppliedByOthers, |observed| {
            first(observed, Kind::KubevirtMachineTemplate)["metadata"]["labels"]["kustomize.toolkit.fluxcd.io/name"] =
                json!("guests");
        }),
        (Reason::Rollout, |observed| {
            first(observed, Kind::KubeadmControlPlane)["metadata"]["generation"] = json!(3);
        }),
        (Reason::Rollout, |observed| {
            first(observed, Kind::MachineDeployment)["spec"]["replicas"] = json!(3);
        }),
        (Reason::Rollout, |observed| {
            first(observed, Kind::MachineDeployment)["status"]["upToDateReplicas"] = json!(0);
        }),
        (Reason::Rollout, |observed| {
            first(observed, Kind::MachineDeployment)["status"]["conditions"] =
                json!([{ "type": "RollingOut", "status": "True" }]);
        }),
        (Reason::Rollout, |observed| {
            let mut old = first(observed, Kind::MachineSet).clone();
            old["metadata"]["name"] = json!("prod-w-old");
            all(observed, Kind::MachineSet).push(old);
        }),
        (Reason::Rollout, |observed| {
            annotate(
                first(observed, Kind::Machine),
                "cluster.x-k8s.io/delete-machine",
            );
        }),
        (Reason::Remediation, |observed| {
            let object = first(observed, Kind::KubeadmControlPlane);
            annotate(
                object,
                "controlplane.cluster.x-k8s.io/remediation-in-progress",
            );
        }),
        (Reason::Remediation, |observed| {
            first(observed, Kind::Machine)["status"]["conditions"] =
                json!([{ "type": "HealthCheckSucceeded", "status": "False" }]);
        }),
        (Reason::NotRunning, |observed| {
            first(observed, Kind::Machine)["status"]["phase"] = json!("Provisioned");
        }),
        (Reason::NoMachine, |observed| {
            all(observed, Kind::VirtualMachine).remove(1);
        }),
        (Reason::NoMachine, |observed| {
            first(observed, Kind::VirtualMachine)["metadata"]["labels"]["capk.cluster.x-k8s.io/kubevirt-machine-namespace"] =
                json!("tenant-b");
        }),
        (Reason::NoMachine, |observed| {
            first(observed, Kind::KubevirtMachine)["status"] =
                json!({ "failureReason": "UpdateError" });
        }),
        (Reason::NotReady, |observed| {
            all(observed, Kind::VirtualMachineInstance).remove(1);
        }),
        (Reason::NotReady, |observed| {
            first(observed, Kind::VirtualMachineInstance)["status"]["conditions"] = json!([]);
        }),
        (Reason::NotReady, |observed| {
            guest_mut(observed)
                .nodes
                .get_mut("prod-w-def")
                .unwrap()
                .ready = false;
        }),
        (Reason::Leaving, |observed| {
            first(observed, Kind::VirtualMachineInstance)["status"]["evacuationNodeName"] =
                json!("host-0");
        }),
        (Reason::Leaving, |observed| {
            first(observed, Kind::VirtualMachineInstance)["status"]["migrationState"] =
                json!({ "targetNode": "host-2" });
        }),
        (Reason::GivenUp, |observed| {
            first(observed, Kind::VirtualMachine)["metadata"]["labels"]["capk.cluster.x-k8s.io/vm-is-terminal"] =
                json!("disk-broken");
        }),
        (Reason::StrayMachine, |observed| {
            let mut orphan = first(observed, Kind::VirtualMachine).clone();
            orphan["metadata"]["name"] = json!("prod-left");
            all(observed, Kind::VirtualMachine).push(orphan);
        }),
        (Reason::NodeDiffers, |observed| {
            guest_mut(observed)
                .nodes
                .get_mut("prod-w-def")
                .unwrap()
                .provider_id = Some("kubevirt://other".to_owned());
        }),
        (Reason::NodeDiffers, |observed| {
            let node = guest_mut(observed).nodes.remove("prod-w-def").unwrap();
            guest_mut(observed).nodes.insert("worker".to_owned(), node);
            all(observed, Kind::Machine)[1]["status"]["nodeRef"]["name"] = json!("worker");
        }),
        (Reason::StrayNode, |observed| {
            let node = guest_mut(observed).nodes["prod-w-def"].clone();
            guest_mut(observed).nodes.insert("left".to_owned(), node);
        }),
        (Reason::GuestUnknown, |observed| {
            observed.guest = Probe::Unreachable("connection refused".to_owned());
        }),
        (Reason::EtcdUnhealthy, |observed| {
            first(observed, Kind::KubeadmControlPlane)["status"]["conditions"] = json!([]);
        }),
        (Reason::EtcdUnhealthy, |observed| {
            first(observed, Kind::KubeadmControlPlane)["status"]["conditions"] = json!([
                { "type": "EtcdClusterHealthy", "status": "False", "message": "2 members" },
            ]);
        }),
        (Reason::EtcdMembers, |observed| {
            guest_mut(observed).etcd.clear();
        }),
        (Reason::EtcdMembers, |observed| {
            guest_mut(observed).etcd[0].ready = false;
        }),
        (Reason::EtcdMembers, |observed| {
            guest_mut(observed).etcd[0].member = None;
        }),
        (Reason::EtcdMembers, |observed| {
            let mut second = guest_mut(observed).etcd[0].clone();
            "prod-w-def".clone_into(&mut second.node);
            guest_mut(observed).etcd.push(second);
        }),
        (Reason::KeysMissing, |observed| {
            secret(observed, "prod-etcd").data.remove("tls.key");
        }),
        (Reason::UserDataMissing, |observed| {
            secret(observed, "prod-w-y1-userdata").metadata.name = Some("other".to_owned());
        }),
        (Reason::Version, |observed| version(observed, "v1.30.4")),
        (Reason::VersionsDiffer, |observed| {
            let node = guest_mut(observed).nodes.get_mut("prod-w-def").unwrap();
            "v1.35.1".clone_into(&mut node.kubelet);
        }),
        (Reason::Ranges, |observed| {
            networking(observed, "podSubnet", "10.243.0.0/21");
        }),
        (Reason::Ranges, |observed| {
            networking(observed, "serviceSubnet", "10.243.128.0/20");
        }),
        (Reason::Ranges, |observed| {
            first(observed, Kind::Cluster)["spec"]["clusterNetwork"]["pods"]["cidrBlocks"] =
                json!(["10.243.0.0/16", "10.250.0.0/16"]);
        }),
        (Reason::Network, |observed| {
            let interface = json!({ "name": "default", "masquerade": {} });
            first(observed, Kind::VirtualMachineInstance)["spec"] =
                json!({ "domain": { "devices": { "interfaces": [interface] } } });
        }),
        (Reason::Network, |observed| {
            let network = json!({ "name": "vlan", "multus": { "networkName": "vlan" } });
            first(observed, Kind::VirtualMachineInstance)["spec"] =
                json!({ "networks": [network] });
        }),
        (Reason::Endpoint, |observed| {
            first(observed, Kind::Cluster)["spec"]["controlPlaneEndpoint"] = Value::Null;
        }),
        (Reason::Endpoint, |observed| {
            all(observed, Kind::Service).clear();
        }),
        (Reason::Endpoint, |observed| {
            first(observed, Kind::Service)["spec"]["selector"] = json!({});
        }),
        (Reason::Endpoint, |observed| {
            first(observed, Kind::Service)["status"]["loadBalancer"]["ingress"][0]["ip"] =
                json!("203.0.113.8");
            "10.96.0.9:6443".clone_into(&mut guest_mut(observed).server);
        }),
        (Reason::NameTaken, |observed| {
            let guest_cluster = json!({ "kind": "GuestCluster", "metadata": { "name": "prod" } });
            all(observed, Kind::GuestCluster).push(guest_cluster);
        }),
        (Reason::TooLarge, |observed| {
            // Incompressible data.
            let digits =
                (0_u64..200_000).map(|n| n.wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(23));
            let digits = digits.map(|n| format!("{:x}", n.wrapping_mul(n | 1)));
            let digits = digits.collect::<Vec<_>>().concat();
            first(observed, Kind::KubeadmConfig)["spec"]["files"] = json!([{ "content": digits }]);
        }),
    ]
}

/// Edits that also cause follow-on errors.
pub fn cascading_edits() -> Vec<(Reason, Edit)> {
    vec![
        (Reason::ControlPlaneProvider, |observed| {
            first(observed, Kind::Cluster)["spec"]["controlPlaneRef"]["kind"] =
                json!("TalosControlPlane");
        }),
        (Reason::ControlPlaneProvider, |observed| {
            all(observed, Kind::KubeadmControlPlane).clear();
        }),
        (Reason::InfrastructureProvider, |observed| {
            first(observed, Kind::Cluster)["spec"]["infrastructureRef"]["kind"] =
                json!("DockerCluster");
        }),
        (Reason::StandsAlone, |observed| {
            let labels = &mut all(observed, Kind::Machine)[1]["metadata"]["labels"];
            labels
                .as_object_mut()
                .unwrap()
                .remove("cluster.x-k8s.io/deployment-name");
        }),
        (Reason::NotRunning, |observed| {
            first(observed, Kind::Machine)["status"]["nodeRef"] = Value::Null;
        }),
        (Reason::Ranges, |observed| {
            networking(observed, "podSubnet", "fd00::/48");
        }),
        (Reason::NoGuestCluster, |observed| {
            all(observed, Kind::KubevirtMachineTemplate).clear();
        }),
        (Reason::NoGuestCluster, |observed| {
            first(observed, Kind::KubeadmControlPlane)["spec"]["replicas"] = json!(2);
        }),
        (Reason::Name, |observed| {
            first(observed, Kind::MachineDeployment)["metadata"]["name"] =
                json!("prod-a-pool-with-a-very-long-name");
        }),
        (Reason::Name, |observed| {
            "1prod".clone_into(&mut observed.name);
            first(observed, Kind::Cluster)["metadata"]["name"] = json!("1prod");
        }),
    ]
}

/// Edits that cause only a warning.
pub fn warnings() -> Vec<(Reason, Edit)> {
    vec![
        (Reason::Autoscaler, |observed| {
            let key = "cluster.x-k8s.io/cluster-api-autoscaler-node-group-max-size";
            annotate(first(observed, Kind::MachineDeployment), key);
        }),
        (Reason::Cordoned, |observed| {
            guest_mut(observed)
                .nodes
                .get_mut("prod-w-def")
                .unwrap()
                .cordoned = true;
        }),
        (Reason::RestartPending, |observed| {
            first(observed, Kind::VirtualMachine)["status"] =
                json!({ "conditions": [{ "type": "RestartRequired", "status": "True" }] });
        }),
        (Reason::SharesNamespace, |observed| {
            all(observed, Kind::Cluster).push(json!({ "metadata": { "name": "dev" } }));
        }),
        (Reason::ForeignEndpoint, |observed| {
            for kind in [Kind::Cluster, Kind::KubevirtCluster] {
                first(observed, kind)["spec"]["controlPlaneEndpoint"]["host"] =
                    json!("api.example.com");
            }
        }),
    ]
}

/// The VM in the template of the control plane.
pub fn vm(observed: &mut Observed) -> &mut Value {
    &mut first(observed, Kind::KubevirtMachineTemplate)["spec"]["template"]["spec"]["virtualMachineTemplate"]
        ["spec"]
}

/// Sets an argument of the API server to a path.
pub fn set_api_server_file(observed: &mut Observed, path: &str) {
    let arguments = json!([{ "name": "kubelet-certificate-authority", "value": path }]);
    first(observed, Kind::KubeadmControlPlane)["spec"]["kubeadmConfigSpec"] =
        json!({ "clusterConfiguration": { "apiServer": { "extraArgs": arguments } } });
}

fn annotate(object: &mut Value, key: &str) {
    object["metadata"]["annotations"] = json!({ key: "" });
}

fn networking(observed: &mut Observed, field: &str, cidr: &str) {
    guest_mut(observed).configuration["networking"][field] = json!(cidr);
    let section = if field == "podSubnet" {
        "pods"
    } else {
        "services"
    };
    first(observed, Kind::Cluster)["spec"]["clusterNetwork"][section]["cidrBlocks"] = json!([cidr]);
}

pub fn version(observed: &mut Observed, version: &str) {
    first(observed, Kind::KubeadmControlPlane)["spec"]["version"] = json!(version);
    first(observed, Kind::MachineDeployment)["spec"]["template"]["spec"]["version"] =
        json!(version);
    for node in guest_mut(observed).nodes.values_mut() {
        version.clone_into(&mut node.kubelet);
    }
}

fn secret<'a>(observed: &'a mut Observed, name: &str) -> &'a mut Secret {
    let Probe::Known(all) = &mut observed.secrets else {
        panic!("Secrets are not known");
    };
    let mut all = all.iter_mut();
    all.find(|item| item.metadata.name.as_deref() == Some(name))
        .unwrap()
}
