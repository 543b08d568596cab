//! Checks that the actions have had their effect on a ready guest, and no other.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use guestcluster_api::names;
use guestcluster_api::spec::{GuestCluster, RotationStep};
use k8s_openapi::api::apps::v1::DaemonSet;
use k8s_openapi::api::core::v1::{ConfigMap, Node};
use kube::api::ListParams;
use kube::{Api, Client, Config};
use serde_json::json;

use super::Sequence;
use super::manifests::{NEXT_VERSION, POOL, VERSION, version};
use super::way_out::TIMEOUT;
use crate::wait::until;

/// A guest that is down must not hold up the polls.
const PROBE_TIMEOUT: Duration = Duration::from_millis(300);

/// A kubeconfig that the user has fetched.
struct Kubeconfig {
    config: Config,
    /// Of the CA that signed it.
    generation: u32,
    is_revoked: bool,
}

/// What the guest was when it was last ready, and what was requested since.
#[derive(Default)]
pub struct Effects {
    /// The workers that must stay, and those that must go. A guest never reuses a name.
    kept: BTreeSet<String>,
    outdated: BTreeSet<String>,
    /// The class and its revision.
    class: Option<(String, String)>,
    version: Option<&'static str>,
    /// The autoscaler's last request.
    pub pool_size: Option<usize>,
    /// The generation that a cancelled rotation returns to.
    pub old_generation: Option<u32>,
    kubeconfigs: Vec<Kubeconfig>,
    /// A client whose revocation has completed.
    revoked: Option<Config>,
}

impl Effects {
    pub fn release_workers(&mut self) {
        self.kept.clear();
        self.pool_size = None;
    }

    pub fn outdate_workers(&mut self) {
        self.outdated.append(&mut self.kept);
    }

    pub fn outdate_worker(&mut self, name: &str) {
        self.outdated.extend(self.kept.take(name));
    }

    pub fn revoke(&mut self) {
        for kubeconfig in &mut self.kubeconfigs {
            kubeconfig.is_revoked = true;
        }
    }

    /// Fails if a revoked kubeconfig works again, even for a moment.
    pub async fn check_revoked(&self) -> Result<()> {
        if let Some(config) = &self.revoked {
            let code = tokio::time::timeout(PROBE_TIMEOUT, status_code(config)).await;
            ensure!(
                !matches!(code, Ok(Ok(200))),
                "a revoked kubeconfig works again"
            );
        }
        Ok(())
    }
}

async fn status_code(config: &Config) -> Result<u16> {
    let nodes = Api::<Node>::all(Client::try_from(config.clone())?);
    match nodes.list_metadata(&ListParams::default()).await {
        Ok(_) => Ok(200),
        Err(kube::Error::Api(status)) if status.code < 500 => Ok(status.code),
        Err(error) => Err(error.into()),
    }
}

/// Retries a read, because the hosts' kube-proxy may lag behind the guest's status.
async fn read<T, F: Future<Output = Result<T>>>(request: impl Fn() -> F) -> Result<T> {
    until("the guest responds", TIMEOUT, || async {
        request().await.map(Some)
    })
    .await
}

impl Sequence<'_> {
    /// Returns the workers, oldest first.
    pub(super) async fn workers(&self) -> Result<Vec<String>> {
        let ordinal = |name: &String| names::ordinal(self.guest.name, POOL, name);
        let mut names: Vec<_> = self.guest.vms().await?.into_keys().collect();
        names.retain(|name| ordinal(name).is_some());
        names.sort_by_key(ordinal);
        Ok(names)
    }

    pub(super) async fn check_effects(&mut self, guest: &GuestCluster) -> Result<()> {
        ensure!(!guest.spec.hibernated, "the hibernated guest is Ready");
        self.check_kubeconfigs(guest).await?;
        self.check_workers(guest).await?;
        self.check_version(version(guest)).await
    }

    pub(super) async fn check_hibernated(&self, guest: &GuestCluster) -> Result<()> {
        let mut conditions = guest.status.iter().flat_map(|status| &status.conditions);
        if guest.spec.hibernated
            && conditions.any(|c| c.type_ == "Hibernated" && c.status == "True")
        {
            let running = self.guest.vmis().await?;
            ensure!(
                running.is_empty(),
                "the hibernated guest runs {:?}",
                running.keys()
            );
        }
        Ok(())
    }

    async fn check_workers(&mut self, guest: &GuestCluster) -> Result<()> {
        let workers = BTreeSet::from_iter(self.workers().await?);
        let effects = &mut self.effects;
        let class = guest
            .class()
            .and_then(|class| class.name.clone().zip(class.revision.clone()));
        if class != effects.class || effects.version != Some(version(guest)) {
            effects.kept.clear();
        }
        // A restore replaces the workers that joined after its backup.
        let mut world = self.fakes.world();
        let restores = world
            .restored_nodes
            .extract_if(.., |(key, _)| key.0 == self.guest.namespace);
        for (_, nodes) in restores {
            effects.kept.retain(|name| nodes.contains(name));
        }
        drop(world);
        let (lost, left) = (&effects.kept - &workers, &effects.outdated & &workers);
        ensure!(lost.is_empty(), "nobody asked to replace {lost:?}");
        ensure!(left.is_empty(), "{left:?} should be gone");
        (effects.kept, effects.class) = (workers, class);
        Ok(())
    }

    async fn check_version(&mut self, version: &'static str) -> Result<()> {
        for (name, node) in read(|| self.guest.nodes()).await? {
            let found = &json!(node.status)["nodeInfo"]["kubeletVersion"];
            ensure!(found == version, "Node {name} runs {found}, not {version}");
        }
        let sets = Api::<DaemonSet>::namespaced(self.guest.guest().await?, "kube-system");
        let proxy = json!(read(|| async { Ok(sets.get("kube-proxy").await?) }).await?);
        let image = &proxy["spec"]["template"]["spec"]["containers"][0]["image"];
        ensure!(
            image.to_string().contains(version),
            "kube-proxy runs {image}, not {version}"
        );
        if (self.effects.version.replace(version), version) == (Some(VERSION), NEXT_VERSION) {
            let status = &proxy["status"];
            ensure!(
                status["observedGeneration"] == proxy["metadata"]["generation"]
                    && status["updatedNumberScheduled"] == status["desiredNumberScheduled"],
                "the upgrade ended before kube-proxy's rollout: {status}"
            );
        }
        Ok(())
    }

    /// A kubeconfig works until it is revoked or its CA is dropped.
    async fn check_kubeconfigs(&mut self, guest: &GuestCluster) -> Result<()> {
        let (generation, other) = generations(guest, self.effects.old_generation)?;
        let current = self.guest.guest_config().await?;
        let mut all = std::mem::take(&mut self.effects.kubeconfigs);
        all.push(Kubeconfig {
            config: current.clone(),
            generation,
            is_revoked: false,
        });
        for mut own in all {
            let expected = if own.generation != generation && Some(own.generation) != other {
                own.config.root_cert.clone_from(&current.root_cert);
                401
            } else if own.is_revoked {
                self.effects.revoked = Some(own.config.clone());
                403
            } else {
                200
            };
            let code = read(|| status_code(&own.config)).await?;
            ensure!(
                code == expected,
                "a kubeconfig of generation {} gets {code}, not {expected}",
                own.generation
            );
            // A cancelled generation's number is used again.
            self.effects
                .kubeconfigs
                .extend((code != 401).then_some(own));
        }
        if other.is_none() {
            let maps = Api::<ConfigMap>::namespaced(current.try_into()?, "kube-system");
            let map = read(|| async { Ok(maps.get("extension-apiserver-authentication").await?) })
                .await?;
            let cas = json!(map.data)
                .to_string()
                .matches("BEGIN CERTIFICATE")
                .count();
            ensure!(cas == 1, "aggregated API servers trust {cas} client CAs");
        }
        Ok(())
    }
}

/// Returns the generation that signs and the other trusted one, if they are what the spec asks for.
fn generations(guest: &GuestCluster, old: Option<u32>) -> Result<(u32, Option<u32>)> {
    let status = guest
        .status
        .as_ref()
        .and_then(|status| status.credentials.as_ref());
    let status = status.context("no status.credentials")?;
    let rotation = guest.spec.credentials.rotation;
    let expected = match rotation.map(|rotation| (rotation.step, rotation.generation)) {
        None => (old.unwrap_or(status.generation), None),
        Some((RotationStep::Trust, new)) => (new - 1, Some(new)),
        Some((RotationStep::Sign, new)) => (new, Some(new - 1)),
        Some((_, new)) => (new, None),
    };
    let found = (status.generation, status.also_trusted);
    ensure!(
        found == expected,
        "{rotation:?} ended with the generations {found:?}"
    );
    Ok(found)
}
