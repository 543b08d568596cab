//! The guest's pod network: flanneld over VXLAN with the standard CNI plugins.

use serde_json::{Value, json};

use crate::model::default_images::FLANNEL;
use crate::model::desired::Desired;
use crate::model::digest::{RENDER, digest};

pub(super) const IMAGE: &str = FLANNEL.current();
const NAMESPACE: &str = "kube-flannel";
const NAME: &str = "kube-flannel";

/// Busybox script that atomically writes the CNI configuration once flanneld has a lease. It uses
/// the node image's `bridge`, `host-local` and `portmap` plugins, so flannel's own plugin is not
/// needed.
///
/// The shell runs as PID 1 and must trap signals, or shutdown would wait for systemd's timeout. The
/// text is part of [`cni_digest`]: any edit restarts flannel in every guest.
const WRITE_CNI_CONFIG: &str = include_str!("flannel/write-cni-config.sh");

/// Creates the VXLAN device for use behind NAT, then starts flanneld, which reuses it.
///
/// - flanneld would send from the Node IP, which is not translated and matches no NetworkPolicy.
/// - NAT corrupts the UDP checksum of a packet whose inner checksum is offloaded.
/// - udev would replace a random MAC after flanneld has announced it.
const START_BEHIND_NAT: &str = include_str!("flannel/start-behind-nat.sh");

/// There is one object of each, in apply order.
pub(crate) const KINDS: [&str; 6] = [
    "Namespace",
    "ServiceAccount",
    "ClusterRole",
    "ClusterRoleBinding",
    "ConfigMap",
    "DaemonSet",
];

/// `host` and port of the guest's API.
type Endpoint<'a> = (&'a str, u16);

/// Returns the digest that an up-to-date DaemonSet is annotated with.
pub(crate) fn cni_digest(desired: &Desired, endpoint: Endpoint<'_>) -> String {
    digest(
        &Value::Array(objects(desired, endpoint, "")).to_string(),
        16,
    )
}

/// Renders the flannel manifests in apply order.
pub fn flannel(desired: &Desired, endpoint: Endpoint<'_>) -> Vec<Value> {
    objects(desired, endpoint, &cni_digest(desired, endpoint))
}

fn objects(desired: &Desired, endpoint: Endpoint<'_>, digest: &str) -> Vec<Value> {
    KINDS
        .iter()
        .filter_map(|kind| object(desired, endpoint, digest, kind))
        .collect()
}

/// Renders the object of one of [`KINDS`].
pub(crate) fn object(
    desired: &Desired,
    endpoint: Endpoint<'_>,
    digest: &str,
    kind: &str,
) -> Option<Value> {
    let network = json!({
        "Network": desired.network.pod_cidr,
        "EnableIPv4": true,
        "Backend": { "Type": "vxlan", "Port": desired.network.overlay_port() },
    });
    let in_namespace = json!({ "name": NAME, "namespace": NAMESPACE });
    let account = json!({ "kind": "ServiceAccount", "name": NAME, "namespace": NAMESPACE });
    Some(match kind {
        "Namespace" => json!({ "apiVersion": "v1", "kind": kind, "metadata": {
            "name": NAMESPACE,
            "labels": { "pod-security.kubernetes.io/enforce": "privileged" },
        }}),
        "ServiceAccount" => json!({ "apiVersion": "v1", "kind": kind, "metadata": in_namespace }),
        "ClusterRole" => json!({
            "apiVersion": "rbac.authorization.k8s.io/v1",
            "kind": kind,
            "metadata": { "name": NAME },
            "rules": [
                // flanneld learns its Node's name from its own Pod.
                { "apiGroups": [""], "resources": ["pods"], "verbs": ["get"] },
                { "apiGroups": [""], "resources": ["nodes"], "verbs": ["get", "list", "watch"] },
                { "apiGroups": [""], "resources": ["nodes/status"], "verbs": ["patch"] },
            ],
        }),
        "ClusterRoleBinding" => json!({
            "apiVersion": "rbac.authorization.k8s.io/v1",
            "kind": kind,
            "metadata": { "name": NAME },
            "roleRef": {
                "apiGroup": "rbac.authorization.k8s.io",
                "kind": "ClusterRole",
                "name": NAME,
            },
            "subjects": [account],
        }),
        "ConfigMap" => json!({
            "apiVersion": "v1",
            "kind": kind,
            "metadata": in_namespace,
            "data": { "net-conf.json": network.to_string() },
        }),
        "DaemonSet" => daemon_set(desired, endpoint, digest),
        _ => return None,
    })
}

fn daemon_set(desired: &Desired, endpoint: Endpoint<'_>, digest: &str) -> Value {
    let selector = json!({ "app": "flannel" });
    json!({
        "apiVersion": "apps/v1",
        "kind": "DaemonSet",
        "metadata": {
            "name": NAME,
            "namespace": NAMESPACE,
            "annotations": { RENDER: digest },
        },
        "spec": {
            "selector": { "matchLabels": selector },
            "template": {
                "metadata": { "labels": selector },
                "spec": {
                    "hostNetwork": true,
                    "priorityClassName": "system-node-critical",
                    "serviceAccountName": NAME,
                    "terminationGracePeriodSeconds": 2,
                    "tolerations": [{ "operator": "Exists" }],
                    "containers": [flanneld(desired, endpoint), cni_config(desired)],
                    "volumes": [
                        host_path("run", "/run/flannel"),
                        host_path("cni", "/etc/cni/net.d"),
                        { "name": "config", "configMap": { "name": NAME } },
                    ],
                },
            },
        },
    })
}

fn host_path(name: &str, path: &str) -> Value {
    json!({ "name": name, "hostPath": { "path": path, "type": "DirectoryOrCreate" } })
}

/// flanneld uses the guest's endpoint, because the `kubernetes` Service does not work until
/// kube-proxy runs and failed starts would back off.
///
/// With masquerade, all machines have the same interface IP, so flanneld advertises the Node IP.
fn flanneld(desired: &Desired, (host, port): Endpoint<'_>) -> Value {
    let value = |name: &str, value: &str| json!({ "name": name, "value": value });
    let field = |name: &str, path: &str| json!({ "name": name, "valueFrom": { "fieldRef": { "fieldPath": path } } });
    let mut command = json!(["/opt/bin/flanneld"]);
    let mut env = vec![
        value("KUBERNETES_SERVICE_HOST", host),
        value("KUBERNETES_SERVICE_PORT", &port.to_string()),
        field("POD_NAME", "metadata.name"),
        field("POD_NAMESPACE", "metadata.namespace"),
    ];
    if let Some(network) = &desired.network.machine.pod_traffic_network {
        env.push(value(
            "FLANNELD_IFACE",
            &guestcluster_bootstrap::interface_name(network),
        ));
    } else if desired.is_masqueraded() {
        env.push(field("FLANNELD_PUBLIC_IP", "status.hostIP"));
        // By default flanneld uses the interface with its public IP, which is loopback. Pods would get
        // its MTU.
        env.push(value("FLANNELD_IFACE", "10.0.2.2"));
        let script = START_BEHIND_NAT.replace("PORT", &desired.network.overlay_port().to_string());
        command = json!(["/bin/sh", "-ec", script, "flanneld"]);
    }
    json!({
        "name": "flanneld",
        "image": image(desired),
        "imagePullPolicy": "IfNotPresent",
        "command": command,
        "args": ["--ip-masq", "--kube-subnet-mgr"],
        "env": env,
        "resources": { "requests": { "cpu": "20m", "memory": "30Mi" } },
        "securityContext": { "capabilities": { "add": ["NET_ADMIN", "NET_RAW"] } },
        "volumeMounts": [
            { "name": "run", "mountPath": "/run/flannel" },
            { "name": "config", "mountPath": "/etc/kube-flannel" },
        ],
    })
}

pub(crate) fn image(desired: &Desired) -> &str {
    desired
        .flannel_image
        .as_deref()
        .unwrap_or(FLANNEL.of(desired))
}

fn cni_config(desired: &Desired) -> Value {
    let umask = if desired.security.hardened {
        "umask 077\n"
    } else {
        ""
    };
    json!({
        "name": "cni-config",
        "image": image(desired),
        "imagePullPolicy": "IfNotPresent",
        "command": ["/bin/sh", "-c", format!("{umask}{WRITE_CNI_CONFIG}")],
        "resources": { "requests": { "cpu": "5m", "memory": "8Mi" } },
        "volumeMounts": [
            { "name": "run", "mountPath": "/run/flannel", "readOnly": true },
            { "name": "cni", "mountPath": "/etc/cni/net.d" },
        ],
    })
}
