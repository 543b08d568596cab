//! Adopts CAPK guests as GuestClusters, and undoes the adoption.

use std::collections::BTreeMap;
use std::time::Instant;

use anyhow::Context as _;

use super::Provider;
use super::guest::Guest;
use super::manifests::EXTRA;
use crate::cluster::Cluster;
use crate::env::TestEnv;
use crate::prober::Prober;

/// Kinds of which no object remains after a takeover.
const CAPI_KINDS: &str = "clusters.cluster.x-k8s.io,machinedeployments.cluster.x-k8s.io,\
                    machinesets.cluster.x-k8s.io,machines.cluster.x-k8s.io,\
                    machinehealthchecks.cluster.x-k8s.io,kubeadmcontrolplanes,kubeadmconfigs,\
                    kubeadmconfigtemplates,kubevirtclusters,kubevirtmachines,kubevirtmachinetemplates";

/// State that adoption must not change.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Snapshot {
    /// VMI UIDs by machine.
    vmis: BTreeMap<String, String>,
    /// Boot IDs by Node.
    boot_ids: BTreeMap<String, String>,
    /// UID, cluster IP and load balancer IP of the endpoint Service.
    endpoint: [String; 3],
}

impl Snapshot {
    pub(super) async fn capture(guest: &Guest<'_>) -> anyhow::Result<Self> {
        let uids = r#"jsonpath={range .items[*]}{.metadata.name} {.metadata.uid}{"\n"}{end}"#;
        let vmis = guest.kubectl(&["get", "vmi", "-o", uids]).await?;
        let pair = |line: &str| {
            let (name, uid) = line.split_once(' ').context("no UID")?;
            Ok((name.to_owned(), uid.to_owned()))
        };
        let service = guest.get(&format!("service/{}-lb", guest.name())).await?;
        let field = |path: &str| service.pointer(path).map(ToString::to_string);
        Ok(Self {
            vmis: vmis.lines().map(pair).collect::<anyhow::Result<_>>()?,
            boot_ids: guest.boot_ids().await?,
            endpoint: [
                "/metadata/uid",
                "/spec/clusterIP",
                "/status/loadBalancer/ingress/0/ip",
            ]
            .map(|path| field(path).unwrap_or_default()),
        })
    }

    /// Fails if a machine was restarted or replaced, or the endpoint changed.
    pub(super) async fn ensure_unchanged(&self, guest: &Guest<'_>) -> anyhow::Result<()> {
        let now = Self::capture(guest).await?;
        let unchanged = |before: &BTreeMap<_, _>, now: &BTreeMap<_, _>| {
            before.iter().all(|(name, id)| now.get(name) == Some(id))
        };
        anyhow::ensure!(
            unchanged(&self.vmis, &now.vmis)
                && unchanged(&self.boot_ids, &now.boot_ids)
                && self.endpoint == now.endpoint,
            "expected {self:?}, found {now:?}"
        );
        Ok(())
    }
}

/// After `--undo` of a shadow adoption or a takeover, Cluster API manages the guest again.
pub async fn undo_adoption(env: &TestEnv) -> anyhow::Result<()> {
    Provider::Capk.activate(env).await?;
    let guest = Guest::new(env, Provider::Capk, "adopt-back", "back");
    guest.apply().await?;
    guest.wait_for_machines(1, 0).await?;
    guest.scale(3, 1).await?;
    guest.wait_for_machines(3, 1).await?;
    let before = Snapshot::capture(&guest).await?;
    guest.wait_until_adoptable().await?;
    adopt(&guest, &["--shadow"]).await?;
    wait_for_shadow_status(&guest, 4).await?;
    adopt(&guest, &["--undo"]).await?;
    guest.scale(3, 2).await?;
    guest.wait_for_machines(3, 2).await?;
    before.ensure_unchanged(&guest).await?;
    guest.wait_until_adoptable().await?;
    adopt(&guest, &["--shadow"]).await?;
    wait_for_shadow_status(&guest, 5).await?;
    adopt(&guest, &["--take-over", "--yes"]).await?;
    adopt(&guest, &["--undo"]).await?;
    before.ensure_unchanged(&guest).await?;
    guest.wait_for_machines(3, 2).await?;
    guest.scale(3, 3).await?;
    guest.wait_for_machines(3, 3).await?;
    before.ensure_unchanged(&guest).await?;
    guest.delete().await?;
    guest.ensure_no_leftovers().await
}

/// CAPK's machines keep running through a takeover, and are deleted with the GuestCluster.
pub async fn adopt_guest(env: &TestEnv) -> anyhow::Result<()> {
    let cluster = create_and_adopt(env, "adopt-over", "over", 1, 1).await?;
    cluster.ensure_settled().await?;
    cluster.delete().await?;
    let guest = Guest::new(env, Provider::Capk, cluster.namespace, cluster.name);
    // The guest may still use the Cluster's extra resources, so the user must delete them.
    let extra = ["delete", "configmap", "-l", EXTRA];
    guest.kubectl(&extra).await?;
    guest.ensure_no_leftovers().await
}

/// Creates a guest with CAPK, takes it over while probing its API, and waits for Ready.
pub(super) async fn create_and_adopt<'a>(
    env: &'a TestEnv,
    namespace: &'a str,
    name: &'a str,
    control_plane: u32,
    workers: u32,
) -> anyhow::Result<Cluster<'a>> {
    Provider::Capk.activate(env).await?;
    let guest = Guest::new(env, Provider::Capk, namespace, name);
    guest.apply().await?;
    guest.wait_for_machines(1, 0).await?;
    guest.scale(control_plane, workers).await?;
    guest.wait_for_machines(control_plane, workers).await?;
    let cluster = Cluster::new(env, namespace, name);
    take_over(&guest, &cluster).await?;
    Ok(cluster)
}

pub(super) async fn take_over(guest: &Guest<'_>, cluster: &Cluster<'_>) -> anyhow::Result<()> {
    guest.wait_until_adoptable().await?;
    let before = Snapshot::capture(guest).await?;
    let prober = Prober::start(guest.config().await?);
    adopt(guest, &["--shadow"]).await?;
    wait_for_shadow_status(guest, before.vmis.len()).await?;
    adopt(guest, &["--take-over", "--yes"]).await?;
    let left = guest.kubectl(&["get", CAPI_KINDS, "-o", "name"]).await?;
    anyhow::ensure!(left.is_empty(), "Cluster API objects remain: {left}");
    cluster.wait_until_ready().await?;
    before.ensure_unchanged(guest).await?;
    prober.stop().await?.ensure_none_lost()?;
    Ok(())
}

/// Runs `adopt` and prints its duration.
async fn adopt(guest: &Guest<'_>, flags: &[&str]) -> anyhow::Result<()> {
    let started = Instant::now();
    let printed = guest.adopt(flags).await?;
    println!(
        "  adopt {}: {} lines in {:.1} s",
        flags.join(" "),
        printed.lines().count(),
        started.elapsed().as_secs_f32()
    );
    Ok(())
}

/// Waits until the paused GuestCluster lists each machine with its host and version.
async fn wait_for_shadow_status(guest: &Guest<'_>, machines: usize) -> anyhow::Result<()> {
    guest
        .wait_for_guest_cluster("the operator sees every machine", |cluster| {
            let status = cluster.status.unwrap_or_default();
            let pools = status.workers.iter().flat_map(|pool| &pool.machines);
            let all = status.control_plane.machines.iter().chain(pools);
            let observed = all.filter(|machine| {
                machine.phase == "Ready" && machine.host.is_some() && machine.version.is_some()
            });
            let observed = observed.count();
            anyhow::ensure!(observed == machines, "{observed} of {machines}");
            Ok(())
        })
        .await
}
