//! Invalid specs, which are rejected at admission or reported in a condition.

use guestcluster_infra::faults::Fault;
use serde_json::{Value, json};

use crate::cluster::{Cluster, merge};
use crate::env::TestEnv;

struct Case {
    name: &'static str,
    spec: Value,
    expected: &'static str,
}

fn case(name: &'static str, spec: Value, expected: &'static str) -> Case {
    Case {
        name,
        spec,
        expected,
    }
}

/// Invalid specs, each with a fragment of the expected error.
#[allow(clippy::too_many_lines, reason = "table of cases")]
fn invalid_specs() -> Vec<Case> {
    let machine = |machine: Value| json!({ "controlPlane": { "machine": machine } });
    let endpoint = |endpoint: Value| json!({ "controlPlane": { "endpoint": endpoint } });
    let network = |network: Value| json!({ "network": network });
    let devices =
        |devices: Value| json!({ "workers": [{ "name": "a", "replicas": 1, "devices": devices }] });
    vec![
        case(
            "even replicas",
            json!({ "controlPlane": { "replicas": 4 } }),
            "must be 1, 3 or 5",
        ),
        case(
            "unknown version",
            json!({ "version": "v1.20.0" }),
            "such as v1.36.3",
        ),
        case(
            "version without v",
            json!({ "version": "1.36.3" }),
            "such as v1.36.3",
        ),
        case(
            "image without tag",
            json!({ "image": { "registry": "r.example.com/node" } }),
            "needs a registry and a tag or digest",
        ),
        case(
            "no image source",
            json!({ "image": { "registry": null } }),
            "exactly one source",
        ),
        case(
            "memory 8G1",
            machine(json!({ "memory": "8G1" })),
            "such as 8Gi",
        ),
        case(
            "zero CPUs",
            machine(json!({ "cpu": 0 })),
            "whole number from 1 to 256",
        ),
        case(
            "fractional CPUs",
            machine(json!({ "cpu": 1.5 })),
            "must be of type integer",
        ),
        case(
            "a label with a space",
            json!({ "workers": [{ "name": "a", "replicas": 1, "labels": { "team": "team a" } }] }),
            "such as team-a",
        ),
        case(
            "numa without hugepages",
            machine(json!({ "numa": "Passthrough" })),
            "needs hugepages",
        ),
        case(
            "overlapping CIDRs",
            network(json!({ "serviceCIDR": "10.200.128.0/20" })),
            "overlap",
        ),
        case(
            "malformed CIDR",
            network(json!({ "podCIDR": "10.200.0.0" })),
            "must be an IPv4 CIDR",
        ),
        case(
            "CIDR overlaps the masquerade subnet",
            network(json!({ "podCIDR": "10.0.0.0/16", "machine": { "binding": "Masquerade" } })),
            "outside 10.0.2.0/24",
        ),
        case(
            "read-only access mode",
            machine(json!({ "rootDisk": { "accessMode": "ReadOnlyMany" } })),
            "supported values",
        ),
        case(
            "external without host",
            endpoint(json!({ "type": "External" })),
            "require host",
        ),
        case(
            "host with scheme",
            endpoint(json!({ "type": "External", "host": "https://a" })),
            "without scheme",
        ),
        case(
            "uppercase SAN",
            endpoint(json!({ "certSANs": ["Api.example.com"] })),
            "lowercase DNS names",
        ),
        case(
            "SAN with an invalid IP",
            endpoint(json!({ "certSANs": ["10.0.0.300"] })),
            "certSANs must be IP addresses",
        ),
        case(
            "loadBalancerClass on ClusterIP",
            endpoint(json!({ "type": "ClusterIP", "loadBalancerClass": "a/b" })),
            "apply only to endpoint type LoadBalancer",
        ),
        case(
            "pool with dots",
            json!({ "workers": [{ "name": "a.b", "replicas": 1 }] }),
            "at most 20 lowercase",
        ),
        case(
            "pool called cp",
            json!({ "workers": [{ "name": "cp", "replicas": 1 }] }),
            "'cp' is reserved",
        ),
        case(
            "etcd disk on workers",
            json!({ "workers": [{ "name": "a", "replicas": 1, "machine": { "cpu": 1, "memory": "2Gi", "etcdDisk": {} } }] }),
            "workers have no etcd",
        ),
        case(
            "lab with three control-plane machines",
            json!({ "profile": "Lab", "controlPlane": { "replicas": 3 } }),
            "set controlPlane.replicas: 1",
        ),
        case(
            "zero maxSurge and maxUnavailable",
            json!({ "workers": [{ "name": "a", "replicas": 1, "rollout": { "maxSurge": 0 } }] }),
            "set maxSurge: 1, or maxUnavailable: 1",
        ),
        case(
            "device without domain",
            devices(json!([{ "deviceName": "gpu" }])),
            "such as nvidia.com/GA102GL_A10",
        ),
        case(
            "zero device count",
            devices(json!([{ "deviceName": "nvidia.com/A10", "count": 0 }])),
            "whole number from 1 to 16",
        ),
        case(
            "duplicate device",
            devices(
                json!([{ "deviceName": "nvidia.com/A10" }, { "deviceName": "nvidia.com/A10" }]),
            ),
            "use count to request several",
        ),
        case(
            "reserved etcd argument",
            json!({ "controlPlane": { "etcd": { "extraArgs": { "name": "x" } } } }),
            "remove them from extraArgs",
        ),
        case(
            "reserved API server argument",
            json!({ "controlPlane": { "apiServer": { "extraArgs": { "secure-port": "443" } } } }),
            "remove them from extraArgs",
        ),
        case(
            "argument with leading dashes",
            json!({ "controlPlane": { "scheduler": { "extraArgs": { "--v": "4" } } } }),
            "must not have leading dashes",
        ),
    ]
}

/// Valid specs that resemble invalid ones.
fn valid_specs() -> Vec<(&'static str, Value)> {
    let shared = json!({ "rootDisk": { "accessMode": "ReadWriteMany" } });
    let masquerade = json!({
        "network": { "machine": { "binding": "Masquerade" } },
        "controlPlane": { "machine": shared },
        "workers": [{ "name": "a", "replicas": 1, "machine": shared }],
    });
    let bridged = json!({ "network": { "podCIDR": "10.0.0.0/16" } });
    vec![
        ("masquerade on shared disks", masquerade),
        ("masquerade subnet with bridge binding", bridged),
    ]
}

/// The API server rejects each invalid spec with a helpful message.
pub async fn rejects_invalid_specs(env: &TestEnv) -> anyhow::Result<()> {
    let cluster = Cluster::new(env, "validation", "wrong");
    cluster.create_namespace().await?;
    let mut failures = Vec::new();
    for case in invalid_specs() {
        let document = cluster.manifest(1, &case.spec)?;
        if let Some(failure) = check_rejected(env, &document, case.expected).await {
            failures.push(format!("{}: {failure}", case.name));
        }
    }
    for (name, spec) in valid_specs() {
        let document = cluster.manifest(1, &spec)?;
        let dry = ["apply", "--dry-run=server", "-f", "-"];
        if let Err(error) = env.kubectl_with(&dry, &document).await {
            failures.push(format!("{name}: {error}"));
        }
    }
    for name in [
        "with.dots",
        "a-name-that-is-far-too-long-to-be-a-host-name",
        "Upper",
    ] {
        let mut document: Value = serde_json::from_str(&cluster.manifest(1, &json!({}))?)?;
        merge(&mut document, &json!({ "metadata": { "name": name } }));
        let expected = if name == "Upper" {
            "lowercase RFC 1123"
        } else {
            "at most 30 lowercase"
        };
        if let Some(failure) = check_rejected(env, &document.to_string(), expected).await {
            failures.push(format!("name {name}: {failure}"));
        }
    }
    anyhow::ensure!(failures.is_empty(), "{failures:#?}");
    Ok(())
}

async fn check_rejected(env: &TestEnv, document: &str, expected: &str) -> Option<String> {
    match env
        .kubectl_with(&["apply", "--dry-run=server", "-f", "-"], document)
        .await
    {
        Ok(_) => Some("accepted".to_owned()),
        Err(error) if error.to_string().contains(expected) => None,
        Err(error) => Some(format!("expected {expected:?}: {error}")),
    }
}

/// Problems that depend on the infrastructure's state are reported in a condition, and no unusable
/// VM is created.
pub async fn preflight_conditions(env: &TestEnv) -> anyhow::Result<()> {
    check_not_accepted(
        env,
        "overlap",
        json!({ "network": { "serviceCIDR": service_cidr(env) } }),
        "RangeOverlap",
        "with another CIDR",
    )
    .await?;
    let class = json!({ "machine": { "cpu": 2, "memory": "4Gi", "rootDisk": { "storageClassName": "nope" } } });
    check_not_accepted(
        env,
        "class",
        json!({ "controlPlane": class }),
        "StorageClassNotFound",
        "does not exist",
    )
    .await?;
    unlabelled_namespace(env).await?;
    name_conflict(env).await?;
    too_few_hosts(env).await?;
    pending_load_balancer(env).await
}

fn service_cidr(env: &TestEnv) -> &'static str {
    // On a real cluster, assume the default of kubeadm and kind.
    if env.infra().is_ok() {
        guestcluster_infra::addresses::SERVICE_CIDR
    } else {
        "10.96.0.0/16"
    }
}

async fn check_not_accepted(
    env: &TestEnv,
    name: &str,
    spec: Value,
    reason: &str,
    expected: &str,
) -> anyhow::Result<()> {
    let cluster = Cluster::new(env, "validation", name);
    cluster.apply(1, &spec).await?;
    cluster
        .wait_for_message("Accepted", "False", reason, &[expected])
        .await?;
    ensure_no_vms(&cluster).await?;
    delete(&cluster).await
}

async fn ensure_no_vms(cluster: &Cluster<'_>) -> anyhow::Result<()> {
    let vms = cluster.vms().await?;
    anyhow::ensure!(vms.is_empty(), "unexpected VMs: {:?}", vms.keys());
    Ok(())
}

async fn delete(cluster: &Cluster<'_>) -> anyhow::Result<()> {
    let arguments = [
        "-n",
        cluster.namespace,
        "delete",
        "guestcluster",
        cluster.name,
        "--timeout=120s",
    ];
    cluster.env.kubectl(&arguments).await.map(drop)
}

async fn unlabelled_namespace(env: &TestEnv) -> anyhow::Result<()> {
    let cluster = Cluster::new(env, "not-for-guests", "lost");
    let namespace = json!({ "apiVersion": "v1", "kind": "Namespace", "metadata": { "name": "not-for-guests" } });
    env.kubectl_with(&["apply", "-f", "-"], &namespace.to_string())
        .await?;
    let document = cluster.manifest(1, &json!({}))?;
    env.kubectl_with(&["apply", "-f", "-"], &document).await?;
    let expected = ["kubectl label namespace not-for-guests"];
    cluster
        .wait_for_message("Accepted", "False", "NamespaceNotForGuests", &expected)
        .await?;
    ensure_no_vms(&cluster).await?;
    delete(&cluster).await
}

/// An unrelated Secret has a name that the cluster needs. It is reported and left untouched.
async fn name_conflict(env: &TestEnv) -> anyhow::Result<()> {
    let cluster = Cluster::new(env, "validation", "taken");
    let secret = json!({
        "apiVersion": "v1", "kind": "Secret",
        "metadata": { "name": "taken-ca", "namespace": "validation" },
        "stringData": { "theirs": "stays" },
    });
    let secret = secret.to_string();
    env.kubectl_with(&["apply", "-f", "-"], &secret).await?;
    cluster.apply(1, &json!({})).await?;
    let expected = ["taken-ca is taken by", "another name or namespace"];
    cluster
        .wait_for_message("Stalled", "True", "NameTaken", &expected)
        .await?;
    ensure_no_vms(&cluster).await?;
    delete(&cluster).await?;
    let value = "jsonpath={.data.theirs}";
    let get = ["-n", "validation", "get", "secret", "taken-ca", "-o", value];
    anyhow::ensure!(
        env.kubectl(&get).await? == "c3RheXM=",
        "the Secret was modified"
    );
    let arguments = ["-n", "validation", "delete", "secret", "taken-ca"];
    env.kubectl(&arguments).await.map(drop)
}

/// With two of five hosts cordoned, no fourth machine is created, and the message explains each
/// excluded host.
async fn too_few_hosts(env: &TestEnv) -> anyhow::Result<()> {
    if env.infra().is_err() {
        return Ok(());
    }
    let cluster = Cluster::new(env, "validation", "five");
    env.kubectl(&["cordon", "host-4", "host-5"]).await?;
    let applied = cluster
        .apply(0, &json!({ "controlPlane": { "replicas": 5 } }))
        .await;
    let expected = ["3 of 5", "host-4 is cordoned"];
    let reported = cluster
        .wait_for_message("PlacementHealthy", "False", "TooFewHosts", &expected)
        .await;
    env.kubectl(&["uncordon", "host-4", "host-5"]).await?;
    applied?;
    reported?;
    let vms = cluster.vms().await?;
    anyhow::ensure!(vms.len() <= 3, "{:?}", vms.keys());
    delete(&cluster).await
}

async fn pending_load_balancer(env: &TestEnv) -> anyhow::Result<()> {
    if env.infra().is_err() {
        return Ok(());
    }
    let cluster = Cluster::new(env, "validation", "mute");
    env.fault(Fault::MuteLoadBalancer("validation".to_owned()))
        .await?;
    let applied = cluster.apply(0, &json!({})).await;
    let reported = cluster
        .wait_for_message(
            "EndpointReady",
            "False",
            "EndpointPending",
            &["load balancer"],
        )
        .await;
    env.fault(Fault::UnmuteLoadBalancer("validation".to_owned()))
        .await?;
    applied?;
    reported?;
    delete(&cluster).await
}
