//! Group `availability`: what the users of a guest's application see of planned changes.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use guestcluster_infra::servers::registry::Registry;
use guestcluster_runtime::prober::Prober;
use serde_json::{Value, json};

use crate::cluster::{Cluster, READY_TIMEOUT};
use crate::day_two::rotation;
use crate::env::TestEnv;
use crate::kubectl::kubectl;
use crate::lifecycle::drain::drain;
use crate::scenario;
use crate::services::load_balancers::publish_both;
use crate::services::small_machine;
use crate::suite::Scenario;
use crate::wait::until;

const NAME: &str = "shop";
/// A host label that keeps the control plane out of the drain.
const ROLE: &str = "example.com/runs";
const DRAINED: &str = "host-3";
const SPARE: &str = "host-4";

/// The scenarios.
pub fn scenarios() -> Vec<Scenario> {
    vec![scenario!(application_loses_no_connection, faults, upgrades)]
}

/// Two workers whose kubelets take 30 s to start. A dead Node stays Ready for longer.
fn pool(name: &str) -> Value {
    json!([{
        "name": name, "replicas": 2, "machine": small_machine(), "rollout": { "maxSurge": 2 },
        "placement": { "nodeSelector": { ROLE: "workers" } },
        "node": { "files": [{
            "path": "/etc/systemd/system/kubelet.service.d/90-slow.conf",
            "content": "[Service]\nExecStartPre=/bin/sleep 30\n",
        }]},
    }])
}

/// Two replicas with a PodDisruptionBudget serve every connection, with both traffic policies.
async fn application_loses_no_connection(env: &TestEnv) -> Result<()> {
    let (cluster, registry) = (&Cluster::new(env, NAME, NAME), Registry::start()?);
    let (version, image) = env.next_image()?;
    registry.push_upgrade_images().await?;
    create(cluster, &registry).await?;
    let mut users = Users {
        cluster,
        addresses: publish_both(cluster).await?,
        losses: Vec::new(),
    };
    let move_workers = async {
        drain(env, DRAINED).await?;
        wait_for_workers_on(cluster, SPARE).await
    };
    users.watch("host drain", 2, move_workers).await?;
    env.kubectl(&["uncordon", DRAINED]).await?;
    let rename = json!({ "workers": pool("renamed") });
    users
        .watch("renamed pool", 2, cluster.edit(&rename))
        .await?;
    let upgrade = json!({ "version": version, "image": { "registry": image } });
    users.watch("upgrade", 3, cluster.edit(&upgrade)).await?;
    for (step, machines) in [("Trust", 1), ("Sign", 3), ("Drop", 3)] {
        let phase = format!("rotation ({step})");
        users
            .watch(&phase, machines, rotation::run_step(cluster, &[]))
            .await?;
    }
    ensure!(
        users.losses.is_empty(),
        "connections were lost in: {}",
        users.losses.join("; ")
    );
    Ok(())
}

/// Creates a guest of 1 + 2, with both workers on one host.
async fn create(cluster: &Cluster<'_>, registry: &Registry) -> Result<()> {
    for line in [
        format!("label node host-1 host-2 {ROLE}=control-plane"),
        format!("label node {DRAINED} {SPARE} {ROLE}=workers"),
        format!("cordon {SPARE}"),
    ] {
        kubectl(cluster.env, &line).await?;
    }
    let placement = json!({ "nodeSelector": { ROLE: "control-plane" } });
    let spec = json!({
        "controlPlane": { "replicas": 1, "machine": small_machine(), "placement": placement },
        "workers": pool("general"),
        "loadBalancers": { "enabled": true },
        "node": registry.node_settings("registry.k8s.io")?,
    });
    cluster.apply(2, &spec).await?;
    wait_for_workers_on(cluster, DRAINED).await?;
    cluster.env.kubectl(&["uncordon", SPARE]).await?;
    cluster.wait_until_healthy(1, 2).await
}

async fn wait_for_workers_on(cluster: &Cluster<'_>, host: &str) -> Result<()> {
    until(
        &format!("both workers are on {host}"),
        READY_TIMEOUT,
        || async {
            for number in [1, 2] {
                let found = cluster.host_of(&format!("{NAME}-general-{number}")).await?;
                ensure!(found == host, "one is on {found}");
            }
            Ok(Some(()))
        },
    )
    .await
}

struct Users<'a> {
    cluster: &'a Cluster<'a>,
    addresses: [Ipv4Addr; 2],
    /// The phases that lost connections.
    losses: Vec<String>,
}

impl Users<'_> {
    /// Sends requests until the guest has settled after `change`, which must take down that many
    /// `machines`. Lost connections are recorded, so that one run shows every phase.
    async fn watch(
        &mut self,
        phase: &str,
        machines: usize,
        change: impl Future<Output = Result<()>>,
    ) -> Result<()> {
        let before = self.vmi_uids().await?;
        println!(
            "  {phase}: started at {:.1}",
            k8s_openapi::jiff::Timestamp::now()
        );
        let started = Instant::now();
        let probers = self
            .addresses
            .map(|ip| Prober::http(ip.to_string(), 80, "/"));
        let result = Box::pin(async {
            change.await?;
            self.settle().await
        })
        .await;
        println!("  {phase}: ended after {:.0?}", started.elapsed());
        for (prober, policy) in probers.into_iter().zip(["Cluster", "Local"]) {
            let outcome = prober.stop().await?;
            let ((sent, _), [refused, slow, other]) =
                (outcome.since(Duration::ZERO), outcome.failures_by_kind());
            println!(
                "    {policy}: {sent} connections, {refused} refused or reset, {slow} slow or timed out, {other} with an error"
            );
            if let Err(lost) = outcome.check_none_lost() {
                println!("    {lost:.1500}");
                self.losses.push(format!("{phase}, {policy}"));
            }
        }
        result?;
        let stopped = before.difference(&self.vmi_uids().await?).count();
        ensure!(
            stopped == machines,
            "{phase} took down {stopped} machines, expected {machines}"
        );
        Ok(())
    }

    async fn settle(&self) -> Result<()> {
        self.cluster.wait_until_healthy(1, 2).await?;
        until("no Node is cordoned", READY_TIMEOUT, || async {
            let mut nodes = self.cluster.nodes().await?.into_values();
            let is_cordoned = nodes.any(|node| {
                node.spec
                    .is_some_and(|spec| spec.unschedulable == Some(true))
            });
            Ok((!is_cordoned).then_some(()))
        })
        .await
    }

    async fn vmi_uids(&self) -> Result<BTreeSet<String>> {
        let vmis = self.cluster.vmis().await?.into_values();
        let live = vmis.filter(|vmi| vmi.metadata.deletion_timestamp.is_none());
        Ok(live.filter_map(|vmi| vmi.metadata.uid).collect())
    }
}
