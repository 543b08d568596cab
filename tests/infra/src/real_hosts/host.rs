//! Boots a real host: the node image in namespaces, with user-data that joins it to the control plane.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Result;
use serde_json::{Value, json};

use super::{Accelerator, RealHosts};
use crate::addresses::{self, API_PORT, ROUTER};
use crate::control_plane::{ControlPlane, proxy_config};
use crate::hosts::Host;
use crate::identity::Identity;
use crate::machine::{Machine, MachineHost, MachineSpec, Seed, SeedFormat};
use crate::network::{Binding, Network};

/// What a host reports. Its VMs' requests would not fit the real CPUs of a small machine.
const CPUS: u32 = 8;
const MEMORY_BYTES: u64 = 32 << 30;
/// The MTU of an overlay CNI, so that a guest that ignores DHCP's MTU loses packets.
pub const POD_MTU: u16 = 1450;

const CA: &str = "/etc/kubernetes/ca.crt";
const PROXY_KUBECONFIG: &str = "/etc/kubernetes/kube-proxy.conf";

/// Sets what the install page asks for Block volumes. The kubelet also holds each with a loop device.
const BLOCK_VOLUMES: &str = r#"sed -i "/cri.v1.runtime']$/a device_ownership_from_security_context = true" /etc/containerd/config.toml
mknod /dev/loop-control c 10 237
step=$(($(cat /sys/module/loop/parameters/max_part || echo 0) + 1))
for n in $(seq 0 127); do mknod /dev/loop$n b 7 $((n * step)); done"#;

/// Boots real hosts.
pub(crate) struct Booter<'a> {
    pub(crate) control_plane: &'a ControlPlane<'a>,
    pub(crate) real: &'a RealHosts,
    pub(crate) machines: MachineHost,
    pub(crate) network: &'a Network,
}

impl Booter<'_> {
    /// Starts a host. Its Node appears a few seconds later.
    pub(crate) async fn boot(&self, host: &Host) -> Result<Machine> {
        let run = self.control_plane.run;
        let dir = run.root().join("hosts").join(&host.name);
        fs::create_dir_all(run.disks())?;
        let mut shared = vec![
            run.disks(),
            self.control_plane.options.programs.clone(),
            "/dev/net/tun".into(),
        ];
        if self.real.accelerator == Accelerator::Kvm {
            shared.extend(["/dev/kvm", "/dev/vhost-net"].map(PathBuf::from));
        }
        let spec = MachineSpec {
            id: host.name.clone(),
            hostname: host.name.clone(),
            cpus: CPUS,
            memory_bytes: MEMORY_BYTES,
            address: host.address,
            binding: Binding::Bridge,
            mac: format!("02:67:63:4e:00:{:02x}", host.address.octets()[3]),
            image: self.real.host_image.clone(),
            disk: dir.join("disk"),
            etcd_disk: None,
            volumes: Vec::new(),
            secondary_nics: Vec::new(),
            shared,
            seed: Seed {
                format: SeedFormat::NoCloud,
                user_data: format!("#cloud-config\n{}\n", self.user_data(host)?).into(),
                meta_data: json!({"instance-id": host.name, "local-hostname": host.name})
                    .to_string(),
                network_config: None,
            },
            run: dir.join("run"),
        };
        self.network.route_to_host(host.address).await?;
        self.machines.start(&spec).await
    }

    /// The bridge plugin and kube-proxy.
    fn bridge_files(&self, host: &Host, kubeconfig: String) -> [(&'static str, String); 5] {
        let proxy_unit = format!(
            "[Service]\nExecStart={} --config=/etc/kubernetes/kube-proxy.yaml\nRestart=always\n",
            self.control_plane
                .options
                .programs
                .join("kube-proxy")
                .display()
        );
        [
            (PROXY_KUBECONFIG, kubeconfig),
            (
                "/etc/kubernetes/kube-proxy.yaml",
                proxy_config(&host.name, PROXY_KUBECONFIG),
            ),
            ("/etc/systemd/system/kube-proxy.service", proxy_unit),
            (
                "/opt/cni/bin/multus",
                include_str!("../../real-hosts/multus.sh").to_owned(),
            ),
            (
                "/etc/cni/net.d/10-pods.conflist",
                cni_config(host).to_string(),
            ),
        ]
    }

    fn user_data(&self, host: &Host) -> Result<Value> {
        let ControlPlane { ca, tokens, .. } = self.control_plane;
        let serving = ca.issue(&host.name, &host.name, vec![host.address.to_string()])?;
        let server = format!("https://{ROUTER}:{API_PORT}");
        let kubeconfig = |identity| tokens.kubeconfig_for(&server, identity, Path::new(CA));
        // The kubelet has its kubeconfig already, so it needs no bootstrap.
        let flags = format!(
            "KUBELET_KUBEADM_ARGS=--bootstrap-kubeconfig= --node-ip={} --node-labels=topology.kubernetes.io/zone={}\n",
            host.address, host.zone
        );

        let mut files = vec![
            (CA, fs::read_to_string(ca.file())?),
            (
                "/etc/kubernetes/kubelet.crt",
                fs::read_to_string(serving.certificate)?,
            ),
            (
                "/etc/kubernetes/kubelet.key",
                fs::read_to_string(serving.key)?,
            ),
            (
                "/etc/kubernetes/kubelet.conf",
                kubeconfig(Identity::Kubelet),
            ),
            ("/var/lib/kubelet/config.yaml", kubelet_config().to_string()),
            ("/var/lib/kubelet/kubeadm-flags.env", flags),
        ];
        let mut restart = "systemctl restart containerd kubelet".to_owned();
        if self.real.cilium.is_none() {
            files.extend(self.bridge_files(host, kubeconfig(Identity::Proxy)));
            restart += " kube-proxy";
        }
        let file =
            |(path, content)| json!({"path": path, "content": content, "permissions": "0700"});
        Ok(json!({
            "ca_certs": {"trusted": [fs::read_to_string(ca.file())?]},
            "write_files": files.into_iter().map(file).collect::<Value>(),
            // containerd reads the trust store only when it starts.
            "runcmd": [BLOCK_VOLUMES, "systemctl daemon-reload", restart],
        }))
    }
}

fn kubelet_config() -> Value {
    json!({
        "apiVersion": "kubelet.config.k8s.io/v1beta1", "kind": "KubeletConfiguration",
        "authentication": {"x509": {"clientCAFile": CA}},
        "authorization": {"mode": "AlwaysAllow"},
        "tlsCertFile": "/etc/kubernetes/kubelet.crt",
        "tlsPrivateKeyFile": "/etc/kubernetes/kubelet.key",
        "clusterDNS": [ROUTER],
        "clusterDomain": "cluster.local",
        "cgroupDriver": "cgroupfs",
        "failSwapOn": false,
        // Hosts share the developer's disk, however full it is.
        "imageGCHighThresholdPercent": 100,
        "evictionHard": {"nodefs.available": "1Gi", "imagefs.available": "1Gi"},
    })
}

fn cni_config(host: &Host) -> Value {
    let multus =
        json!({"type": "multus", "capabilities": {"io.kubernetes.cri.pod-annotations": true}});
    json!({"cniVersion": "1.0.0", "name": "pods", "plugins": [multus, {
        "type": "bridge", "bridge": "cni0", "isDefaultGateway": true, "hairpinMode": true, "mtu": POD_MTU,
        "ipam": {"type": "host-local", "subnet": addresses::host_pods(host.address)},
    }]})
}
