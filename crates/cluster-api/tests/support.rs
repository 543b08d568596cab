//! Specs that together cover every field.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

use guestcluster_api::spec::{GuestCluster, GuestClusterSpec};
use json_patch::merge;
use serde_json::{Value, json};

/// Builds a cluster in namespace `tenant-a`.
pub fn cluster(spec: &Value) -> GuestCluster {
    let spec: GuestClusterSpec = serde_json::from_value(spec.clone()).unwrap();
    let mut cluster = GuestCluster::new("prod", spec);
    cluster.metadata.namespace = Some("tenant-a".to_owned());
    cluster
}

/// The core fields; [`customized`] adds the optional ones.
pub fn full() -> Value {
    json!({
        "tenant": "acme",
        "version": "v1.36.3",
        "image": { "registry": format!("r.example.com:5000/guest/node:v1@sha256:{}", "ab".repeat(32)) },
        "topology": "Dedicated",
        "profile": "Production",
        "controlPlane": {
            "replicas": 3,
            "machine": machine(true),
            "placement": placement(),
            "endpoint": {
                "type": "LoadBalancer", "host": "api.example.com", "port": 6443,
                "certSANs": ["b.example.com", "203.0.113.9"],
                "annotations": { "lb.example.com/pool": "public" },
                "loadBalancerClass": "example.com/lb",
                "sourceRanges": ["203.0.113.0/24"],
            },
            "certificateValidityPeriod": "720h",
            "apiServer": { "extraArgs": { "audit-log-maxage": "7" } },
            "controllerManager": { "extraArgs": { "terminated-pod-gc-threshold": "100" } },
            "scheduler": { "extraArgs": { "v": "2" } },
            "etcd": { "extraArgs": { "quota-backend-bytes": "4294967296" } },
            "drainTimeoutSeconds": 600,
        },
        "workers": [pool("general"), { "name": "batch", "replicas": 0 }],
        "network": {
            "podCIDR": "10.210.0.0/16", "serviceCIDR": "10.211.0.0/16", "dnsDomain": "prod.local",
            "machine": { "binding": "Masquerade" },
        },
        "addons": { "cni": "Flannel" },
        "deletion": { "protected": true, "disks": "Retain" },
        "capacityPolicy": "Enforce",
        "capacityScope": "Zone",
        "repair": { "coLocation": "Report" },
        "maintenance": { "migration": { "bandwidthPerMigration": "1Gi" } },
        "paused": true,
    })
}

/// A CA certificate.
pub const CA: &str = include_str!("../../bootstrap/tests/fixtures/authority-p256.crt");

/// [`full`] with shared CPUs and every optional machine, node and API server setting.
pub fn customized() -> Value {
    let mut spec = full();
    spec["loadBalancers"] = json!({ "enabled": true, "fixedAddresses": true });
    spec["security"] = security();
    let pool = |name: &str| {
        json!({
            "node": node(name),
            "machine": {
                "dedicatedCPU": false, "numa": null, "isolateEmulatorThread": false,
                "cpuModel": "EPYC", "firmware": "EFI", "networkMultiqueue": true,
                "rootDisk": { "volumeMode": "Block" },
                "dataDisks": [{
                    "name": "etcd-backup", "size": "5Gi", "storageClassName": "bulk",
                    "accessMode": "ReadWriteMany", "volumeMode": "Block",
                }],
                "networks": [{
                    "name": "app", "attachment": "lan", "addressing": "Static", "mtu": 9000,
                    "routes": [{ "to": "198.51.100.0/24", "via": "192.0.2.1" }],
                }],
                "labels": { "team": name }, "annotations": { "example.com/note": "a b" },
            },
        })
    };
    merge(&mut spec["controlPlane"], &pool("cp"));
    merge(&mut spec["workers"][0], &pool("general"));
    let worker = json!({ "machine": { "cpuOvercommit": 3 }, "rollout": { "maxSurge": "25%" } });
    merge(&mut spec["workers"][0], &worker);
    let rules = json!([{ "cidr": "192.0.2.0/24", "namespaceName": "a", "ports": [{ "port": 1, "protocol": "UDP" }] }]);
    let network = json!({
        "overlayPort": 8573, "mtu": { "verify": true, "machine": 1400 },
        "isolation": { "enabled": false, "allowFrom": rules, "restrictEgress": true, "allowTo": rules },
    });
    merge(&mut spec["network"], &network);
    let cluster = json!({
        "image": { "pullSecret": "login", "caConfigMap": "registry-ca" },
        "imageRepository": "r.example/k8s",
        "kubeadmTimeoutSeconds": 900,
        "rolloutAfter": "2026-01-02T03:04:05Z",
        "addons": {
            "flannelImage": "r.example/flannel:v1",
            "networkPoliciesImage": "r.example/policies:v1",
            "cni": "None", "kubeProxy": false,
            "manifests": [{ "name": "a", "configMap": "a", "prune": false, "afterUpgrade": true }, { "name": "b", "secret": "b" }],
        },
        "network": { "machine": { "podTrafficNetwork": "app" } },
        "node": node("all"),
        "controlPlane": {
            "endpoint": { "vip": { "network": "app", "address": "192.0.2.5", "routerID": 7 } },
            "machine": { "etcdDisk": { "volumeMode": "Filesystem" } },
            "audit": { "policy": { "omitStages": ["Panic"], "rules": [{ "level": "Metadata", "omitStages": ["Panic"] }] } },
            "auditWebhook": { "url": "https://audit.example/{name}", "ca": CA, "tokenFile": "/etc/cp/secret" },
            "oidc": {
                "issuerURL": "https://id.example", "clientID": "prod", "ca": CA,
                "usernameClaim": "email", "usernamePrefix": "-", "groupsClaim": "groups", "groupsPrefix": "id:",
            },
            "encryptionAtRest": true,
        },
    });
    merge(&mut spec, &cluster);
    spec
}

/// Values differ by name, so that a pool's override is visible.
fn node(name: &str) -> Value {
    let n = name.len();
    let source = json!({ "name": name, "key": "data" });
    json!({
        "sshAuthorizedKeys": [format!("ssh-ed25519 AAAA {name}")],
        "files": [
            { "path": format!("/etc/{name}/inline"), "content": "{{ private }}", "permissions": "0755" },
            { "path": format!("/etc/{name}/secret"), "secretKeyRef": source },
            { "path": format!("/etc/{name}/config"), "configMapKeyRef": source },
            { "path": format!("/etc/{name}/empty"), "content": "" },
        ],
        "preKubeadmCommands": [format!("echo before {name}")],
        "postKubeadmCommands": [format!("echo after {name}")],
        "registryMirrors": [{ "registry": format!("{name}.example"), "endpoints": ["https://m.example"] }],
        "trustedCAs": [CA],
        "proxy": { "httpProxy": "http://p.example", "httpsProxy": "http://s.example", "noProxy": [name] },
        "ntpServers": [format!("{name}.ntp.example")],
        "kubelet": {
            "maxPods": 50 + n, "kubeReserved": { "cpu": format!("{n}") },
            "systemReserved": { "memory": format!("{n}Gi") },
            "evictionHard": { "nodefs.available": format!("{n}%") }, "extraArgs": { "v": format!("{n}") },
        },
    })
}

fn pool(name: &str) -> Value {
    json!({
        "name": name, "replicas": 4, "machine": machine(false),
        "devices": [
            { "deviceName": "nvidia.com/A10", "kind": "GPU", "count": 2 },
            { "deviceName": "example.com/nic", "kind": "HostDevice", "count": 1 },
        ],
        "maxPerHost": 2,
        "labels": {
            "example.com/pool": "general", "node-role.kubernetes.io/worker": "",
            "kubernetes.io/odd": "1",
        },
        "taints": [{ "key": "example.com/t", "value": "x", "effect": "NoSchedule" }],
        "placement": placement(),
        "rollout": { "maxSurge": 2, "maxUnavailable": 1, "paused": true },
        "drainTimeoutSeconds": 300,
    })
}

fn machine(etcd: bool) -> Value {
    let disk = json!({ "size": "30Gi", "storageClassName": "fast", "accessMode": "ReadWriteOnce" });
    let mut machine = json!({
        "cpu": 8, "memory": "16Gi", "rootDisk": disk, "hugepages": "1Gi", "numa": "Passthrough",
        "isolateEmulatorThread": true, "priorityClassName": "guests",
    });
    if etcd {
        machine["etcdDisk"] = disk;
    }
    machine
}

fn placement() -> Value {
    json!({
        "nodeSelector": { "example.com/rack": "a" },
        "tolerations": [
            { "key": "k", "operator": "Equal", "value": "v", "effect": "NoSchedule" },
        ],
    })
}

/// Returns edge cases: `full` with the given values at the given paths.
#[allow(clippy::too_many_lines, reason = "a table")]
pub fn variants() -> Vec<(&'static str, Value)> {
    let edits: &[(&str, &[(&str, Value)])] = &[
        ("full", &[]),
        (
            "shared pvc",
            &[(
                "/image",
                json!({ "pvc": { "name": "a", "namespace": "images" } }),
            )],
        ),
        (
            "own pvc",
            &[(
                "/image",
                json!({ "pvc": { "name": "a", "namespace": "tenant-a" } }),
            )],
        ),
        (
            "data source",
            &[(
                "/image",
                json!({ "dataSource": { "name": "a", "namespace": "images" } }),
            )],
        ),
        (
            "node pull",
            &[(
                "/image",
                json!({ "registry": "r.example/n:v1", "pullMethod": "Node" }),
            )],
        ),
        (
            "odd overcommit",
            &[(
                "/workers/0/machine",
                json!({ "dedicatedCPU": false, "cpuOvercommit": 1.234 }),
            )],
        ),
        (
            "image pvc",
            &[("/image", json!({ "pvc": { "name": "golden" } }))],
        ),
        (
            "image http",
            &[("/image", http("https://e.example/i.qcow2"))],
        ),
        (
            "image tag",
            &[("/image", json!({ "registry": "r.example/g/n:v1" }))],
        ),
        (
            "converged",
            &[("/topology", json!("Converged")), ("/workers", json!([]))],
        ),
        (
            "lab",
            &[
                ("/profile", json!("Lab")),
                ("/controlPlane/replicas", json!(1)),
            ],
        ),
        ("single", &[("/controlPlane/replicas", json!(1))]),
        ("five", &[("/controlPlane/replicas", json!(5))]),
        ("bridge", &[("/network/machine/binding", json!("Bridge"))]),
        (
            "cluster ip",
            &[("/controlPlane/endpoint", json!({ "type": "ClusterIP" }))],
        ),
        (
            "cluster ip by name",
            &[(
                "/controlPlane/endpoint",
                json!({ "type": "ClusterIP", "host": "a.b" }),
            )],
        ),
        (
            "node port",
            &[(
                "/controlPlane/endpoint",
                json!({ "type": "NodePort", "host": "1.2.3.4", "port": 31_000 }),
            )],
        ),
        (
            "unallocated node port",
            &[(
                "/controlPlane/endpoint",
                json!({ "type": "NodePort", "host": "1.2.3.4" }),
            )],
        ),
        (
            "external",
            &[(
                "/controlPlane/endpoint",
                json!({ "type": "External", "host": "a.b", "port": 443 }),
            )],
        ),
        (
            "load balancer",
            &[(
                "/controlPlane/endpoint",
                json!({ "type": "LoadBalancer", "port": 443 }),
            )],
        ),
        (
            "minutes",
            &[("/controlPlane/certificateValidityPeriod", json!("525600m"))],
        ),
        (
            "an hour",
            &[("/controlPlane/certificateValidityPeriod", json!("1h"))],
        ),
        (
            "ten years",
            &[("/controlPlane/certificateValidityPeriod", json!("87600h"))],
        ),
        (
            "mixed devices",
            &[(
                "/workers/0/devices",
                json!([
                    { "deviceName": "example.com/nic", "kind": "HostDevice" },
                    { "deviceName": "nvidia.com/A10" },
                ]),
            )],
        ),
        (
            "no surge",
            &[(
                "/workers/0/rollout",
                json!({ "maxSurge": 0, "maxUnavailable": 500 }),
            )],
        ),
        (
            "many pools",
            &[(
                "/workers",
                (0..50)
                    .map(|n| json!({ "name": format!("p{n}"), "replicas": n }))
                    .collect(),
            )],
        ),
        ("no cni", &[("/addons/cni", json!("None"))]),
        (
            "gibberish arguments",
            &[(
                "/controlPlane/apiServer/extraArgs",
                json!({ "empty": "", "with-dashes.and.dots": "a=b,c" }),
            )],
        ),
    ];
    let mut variants: Vec<_> = edits
        .iter()
        .map(|(name, edits)| {
            let mut spec = full();
            for (path, value) in *edits {
                *spec.pointer_mut(path).unwrap() = value.clone();
            }
            (*name, spec)
        })
        .collect();
    let minimal = json!({ "version": "v1.31.0", "image": { "registry": "r.example/g/n:v1" } });
    let mut large = minimal.clone();
    large["node"] = json!({ "files": [{ "path": "/large", "content": "line\n".repeat(3000) }] });
    variants.extend([
        ("minimal", minimal),
        ("large file", large),
        ("customized", customized()),
    ]);
    variants
}

fn http(url: &str) -> Value {
    json!({ "http": { "url": url, "checksum": format!("sha256:{}", "cd".repeat(32)) } })
}

fn security() -> Value {
    json!({
        "networkPolicies": true, "hardened": true, "kubeletCertificates": "Signed",
        "serviceAccountIssuer": "https://oidc.example",
        "groupBindings": [{ "group": "dev", "clusterRole": "view" }],
    })
}
