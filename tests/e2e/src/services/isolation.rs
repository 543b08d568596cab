//! The isolation of guests, enforced by kube-network-policies.

use anyhow::{Context as _, Result, ensure};
use guestcluster_api::names;
use guestcluster_infra::addresses::POD_CIDR;
use guestcluster_infra::policy_engine;
use kube::ResourceExt;
use serde_json::{Value, json};

use super::app;
use crate::audit::Mark;
use crate::backup::{restore, storage};
use crate::cluster::{Cluster, merge};
use crate::env::TestEnv;
use crate::hosts::masquerade::{check_pod_network, migratable_spec};
use crate::kubectl::{apply, discard, kubectl};
use crate::wait::until;

const API: u16 = 6443;
const KUBELET: u16 = 10250;
const PRIVATE_PORTS: [u16; 3] = [2379, 2380, KUBELET];

/// A machine that opens connections.
pub(super) struct Machine<'a> {
    cluster: &'a Cluster<'a>,
    name: String,
    ip: String,
}

impl<'a> Machine<'a> {
    pub(super) async fn of(cluster: &'a Cluster<'a>, pool: &str) -> Result<Self> {
        let prefix = format!("{}-{pool}-", cluster.name);
        let mut launchers = cluster.launchers().await?.into_iter();
        let (name, pod) = launchers
            .find(|(name, _)| name.starts_with(&prefix))
            .context("no machine")?;
        let ip = pod
            .status
            .and_then(|status| status.pod_ip)
            .context("no Pod IP")?;
        Ok(Self { cluster, name, ip })
    }

    pub(super) async fn run(&self, script: &str) -> Result<String> {
        let output = self
            .cluster
            .env
            .exec(self.cluster.target(&self.name), &["sh", "-c", script])
            .await?;
        Ok(output.trim().to_owned())
    }

    async fn reaches(&self, ip: &str, ports: &[u16]) -> Result<()> {
        self.connect(ip, ports, "0").await
    }

    /// Expects a timeout. A refused connection would have passed the policy.
    async fn is_denied(&self, ip: &str, ports: &[u16]) -> Result<()> {
        self.connect(ip, ports, "124").await
    }

    async fn connect(&self, ip: &str, ports: &[u16], expected: &str) -> Result<()> {
        for port in ports {
            let script = format!("timeout 2 bash -c ': </dev/tcp/{ip}/{port}'; echo $?");
            let what = format!(
                "connecting from {} to {ip}:{port} exits with {expected}",
                self.name
            );
            until(&what, app::TIMEOUT, || async {
                let code = self.run(&script).await?;
                ensure!(code == expected, "it exits with {code}");
                Ok(Some(()))
            })
            .await?;
        }
        Ok(())
    }
}

async fn configure(cluster: &Cluster<'_>, isolation: Value) -> Result<()> {
    cluster
        .edit(&json!({ "network": { "isolation": isolation } }))
        .await
}

async fn cluster_ip(cluster: &Cluster<'_>, service: &str) -> Result<String> {
    kubectl(
        cluster.env,
        &format!(
            "-n {} get service {service} -o jsonpath={{.spec.clusterIP}}",
            cluster.namespace
        ),
    )
    .await
}

async fn wait_for_isolation(cluster: &Cluster<'_>, status: &str, reason: &str) -> Result<()> {
    cluster
        .wait_for_condition("NetworkIsolated", status, reason)
        .await
}

/// Two guests of one namespace, neither of which asks for isolation.
pub(super) async fn isolate_running_guest(env: &TestEnv) -> Result<()> {
    let (guest, other) = (
        &super::guest(env).await?,
        &super::converged_guest(env).await?,
    );
    let (member, worker) = (
        Machine::of(guest, "cp").await?,
        Machine::of(guest, "general").await?,
    );
    let neighbour = Machine::of(other, "cp").await?;
    let stable_ip = cluster_ip(guest, &member.name).await?;
    for cluster in [guest, other] {
        wait_for_isolation(cluster, "True", "IsolationEnforced").await?;
    }
    neighbour.is_denied(&member.ip, &PRIVATE_PORTS).await?;
    worker.reaches(&member.ip, &PRIVATE_PORTS).await?;
    worker.reaches(&stable_ip, &[2380]).await?;
    // The CSI controller takes this path too.
    let endpoint = cluster_ip(guest, &names::endpoint_service(guest.name)).await?;
    neighbour.reaches(&endpoint, &[API]).await?;
    Box::pin(check_egress(&worker, &neighbour)).await?;

    // The neighbour now stands for any Pod of the infrastructure.
    neighbour.is_denied(&worker.ip, &[KUBELET]).await?;
    Box::pin(check_published_port(guest, &neighbour, &worker)).await?;
    let ranges = |list| json!({ "controlPlane": { "endpoint": { "sourceRanges": list } } });
    guest.edit(&ranges(json!(["203.0.113.0/24"]))).await?;
    neighbour.is_denied(&endpoint, &[API]).await?;
    worker.reaches(&endpoint, &[API]).await?;
    guest.edit(&ranges(Value::Null)).await?;
    Box::pin(check_site_policy(guest)).await?;

    neighbour.reaches(&stable_ip, &[2379]).await?;
    let mark = Mark::now(env)?;
    configure(guest, json!({ "enabled": true })).await?;
    neighbour.is_denied(&member.ip, &PRIVATE_PORTS).await?;
    let writes = mark.writes(env)?;
    let applies = writes
        .iter()
        .filter(|write| write.resource() == "networkpolicies")
        .count();
    ensure!(applies == 1, "the policy was written {applies} times");
    let open = r#"{"spec":{"ingress":[{}]}}"#;
    let (namespace, policy) = (guest.namespace, names::network_policy(guest.name));
    let patch = format!("-n {namespace} patch networkpolicy {policy} --type=merge -p {open}");
    kubectl(env, &patch).await?;
    neighbour.is_denied(&member.ip, &[KUBELET]).await?;

    Box::pin(check_extra_rules(&member, &worker, &neighbour)).await?;
    configure(other, Value::Null).await?;
    configure(guest, Value::Null).await?;
    guest.wait_until_healthy(1, 1).await
}

/// Leaves the neighbour with access to all Pods.
async fn check_egress(worker: &Machine<'_>, neighbour: &Machine<'_>) -> Result<()> {
    for cluster in [worker.cluster, neighbour.cluster] {
        configure(cluster, json!({ "enabled": false })).await?;
        wait_for_isolation(cluster, "Unknown", "IsolationDisabled").await?;
    }
    neighbour.is_denied(&worker.ip, &[KUBELET]).await?;
    let all = json!({ "allowTo": [{ "cidr": POD_CIDR }] });
    configure(neighbour.cluster, all).await?;
    neighbour.reaches(&worker.ip, &[KUBELET]).await?;

    let _flannel = policy_engine::suspend(worker.cluster.env.infra()?)?;
    configure(worker.cluster, Value::Null).await?;
    wait_for_isolation(worker.cluster, "False", "IsolationNotEnforced").await?;
    worker.cluster.wait_until_healthy(1, 1).await
}

/// The guest's policy gives up a direction that the site denies.
async fn check_site_policy(guest: &Cluster<'_>) -> Result<()> {
    let (env, namespace) = (guest.env, guest.namespace);
    let has_types = async |expected: &str| {
        let policy = names::network_policy(guest.name);
        let get =
            format!("-n {namespace} get netpol {policy} -o jsonpath={{.spec.policyTypes[*]}}");
        until(expected, app::TIMEOUT, || async {
            Ok((kubectl(env, &get).await?.trim() == expected).then_some(()))
        })
        .await
    };
    let deny = json!({
        "apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy",
        "metadata": { "name": "deny", "namespace": namespace },
        "spec": { "podSelector": {}, "policyTypes": ["Egress"] },
    });
    apply(env, &deny).await?;
    has_types("Ingress").await?;
    kubectl(env, &format!("-n {namespace} delete netpol deny")).await?;
    has_types("Ingress Egress").await
}

async fn check_extra_rules(
    member: &Machine<'_>,
    worker: &Machine<'_>,
    neighbour: &Machine<'_>,
) -> Result<()> {
    let ports = json!([{ "port": KUBELET }]);
    let rules = json!({
        "allowFrom": [{ "namespaceName": neighbour.cluster.namespace, "ports": ports }],
        "restrictEgress": true,
        "allowTo": [{ "cidr": format!("{}/32", neighbour.ip), "ports": ports }],
    });
    worker.reaches(&neighbour.ip, &[API]).await?;
    configure(member.cluster, rules).await?;
    neighbour.reaches(&worker.ip, &[KUBELET]).await?;
    neighbour.is_denied(&member.ip, &[2379]).await?;
    worker.is_denied(&neighbour.ip, &[API]).await?;
    worker.reaches(&neighbour.ip, &[KUBELET]).await
}

/// A node port is open to Pods only while its Service is a LoadBalancer without source ranges.
async fn check_published_port(
    guest: &Cluster<'_>,
    neighbour: &Machine<'_>,
    worker: &Machine<'_>,
) -> Result<()> {
    let address = app::publish(guest, "isolated", &json!({})).await?;
    neighbour.reaches(&address.to_string(), &[80]).await?;
    let services = app::services(guest).await?;
    let port = serde_json::from_value(
        json!(services.get("isolated").await?.spec)["ports"][0]["nodePort"].take(),
    )?;
    for (spec, is_open) in [
        (
            json!({ "loadBalancerSourceRanges": ["203.0.113.0/24"] }),
            false,
        ),
        (json!({}), true),
        (json!({ "type": "NodePort" }), false),
    ] {
        app::expose(&services, "isolated", &json!({ "spec": spec })).await?;
        if is_open {
            neighbour.reaches(&worker.ip, &[port]).await?;
        } else {
            neighbour.is_denied(&worker.ip, &[port]).await?;
        }
    }
    services
        .delete("isolated", &kube::api::DeleteParams::default())
        .await?;
    Ok(())
}

/// A guest with restricted egress is created, live-migrated, backed up and restored.
pub(super) async fn operate_isolated_guest(env: &TestEnv) -> Result<()> {
    let guest = &Cluster::new(env, "isolated", "g");
    let mut spec = migratable_spec(1);
    merge(
        &mut spec,
        &json!({ "network": { "isolation": { "restrictEgress": true }, "overlayPort": 8573 } }),
    );
    guest.apply(1, &spec).await?;
    guest.wait_until_healthy(1, 1).await?;
    let worker = Machine::of(guest, "general").await?;
    wait_for_isolation(guest, "True", "IsolationEnforced").await?;

    migrate(guest, &worker.name).await?;
    check_pod_network(guest).await?;
    restore::back_up(guest, storage::pvc(guest).await?, "isolated").await?;
    restore::restore(guest, &["--backup=isolated"]).await?;
    guest.wait_until_healthy(1, 1).await?;

    wait_for_isolation(guest, "True", "IsolationEnforced").await?;
    guest.delete().await?;
    let left = kubectl(env, "-n isolated get networkpolicy -o name").await?;
    ensure!(left.is_empty(), "{left}");
    discard(env, "namespace isolated").await.map(drop)
}

async fn migrate(guest: &Cluster<'_>, machine: &str) -> Result<()> {
    let (host, uid) = (
        guest.host_of(machine).await?,
        guest.vmis().await?[machine].uid(),
    );
    let migration = json!({
        "apiVersion": "kubevirt.io/v1", "kind": "VirtualMachineInstanceMigration",
        "metadata": { "name": machine, "namespace": guest.namespace },
        "spec": { "vmiName": machine },
    });
    apply(guest.env, &migration).await?;
    until("the machine is on another host", app::TIMEOUT, || async {
        Ok((guest.host_of(machine).await? != host).then_some(()))
    })
    .await?;
    ensure!(
        guest.vmis().await?[machine].uid() == uid,
        "{machine} restarted"
    );
    Ok(())
}
