//! Upgrades, drains, rotates and autoscales a guest.

use anyhow::{Context as _, Result, ensure};
use guestcluster_api::spec::RotationStep;
use guestcluster_api::{autoscaler, labels, names};
use k8s_openapi::api::core::v1::Pod;
use kube::api::PostParams;
use kube::{Api, ResourceExt as _};
use serde_json::json;
use tokio::sync::Mutex;

use super::Sequence;
use super::manifests::{MAX_WORKERS, NEXT_VERSION, POOL, image, workers};
use super::plan::Wait;
use super::way_out::TIMEOUT;
use crate::wait::until;

/// Sequences share the hosts, and one must not uncordon the host that another drains.
static DRAIN: Mutex<()> = Mutex::const_new(());

impl Sequence<'_> {
    /// Returns the edit that changes the version. A class brings its own image.
    pub(super) async fn version_edit(&self, version: &str) -> Result<serde_json::Value> {
        let mut spec = json!({ "version": version });
        if self.guest.get().await?.spec.class_ref.is_none() {
            spec["image"] = image(self.guest.env, version);
        }
        Ok(spec)
    }

    pub(super) async fn upgrade(&mut self) -> Result<()> {
        let spec = self.version_edit(NEXT_VERSION).await?;
        self.edit(spec).await
    }

    /// Drains a machine's host. The other guests stay, so that a seed repeats by itself.
    pub(super) async fn drain(&mut self, control_plane: bool) -> Result<()> {
        self.wait(Wait::Ready).await?;
        let worker = self.workers().await?.pop().filter(|_| !control_plane);
        let machine = worker.clone().or(self.guest.control_plane().await?.pop());
        let machine = machine.context("the guest has no machine")?;
        let (vms, host) = (self.guest.vms().await?, self.guest.host_of(&machine).await?);
        let vmi = self
            .guest
            .vmis()
            .await?
            .remove(&machine)
            .context("no VMI")?;
        let uid = vmi.labels().get(labels::CLUSTER_UID).context("no label")?;
        if worker.is_some() {
            self.run_pod(&machine).await?;
        }
        let turn = DRAIN.lock().await;
        let (key, seconds) = (labels::CLUSTER_UID, TIMEOUT.as_secs());
        let flags = format!("--delete-emptydir-data --timeout={seconds}s");
        let selector = format!("{key}={uid},{}", labels::MACHINE);
        let moved = async {
            self.kubectl(&format!("drain {host} {flags} --pod-selector={selector}"))
                .await?;
            until("the machine runs on another host", TIMEOUT, || async {
                Ok((self.guest.host_of(&machine).await? != host).then_some(()))
            })
            .await
        }
        .await;
        self.kubectl(&format!("uncordon {host}")).await?;
        drop(turn);
        moved?;
        self.wait(Wait::Ready).await?;
        let was_drained = self
            .fakes
            .world()
            .drained
            .contains(&vmi.uid().unwrap_or_default());
        ensure!(
            was_drained || worker.is_none(),
            "{machine} stopped before its Node was drained"
        );
        let after = self.guest.vms().await?;
        // A class's rollout may replace workers meanwhile. Every wait checks those.
        ensure!(
            worker.is_some()
                || after.get(&machine).map(kube::ResourceExt::uid)
                    == vms.get(&machine).map(kube::ResourceExt::uid),
            "the drain replaced {machine}"
        );
        Ok(())
    }

    /// Gives a drain something to evict.
    async fn run_pod(&mut self, node: &str) -> Result<()> {
        let pod = serde_json::from_value(json!({
            "metadata": { "name": format!("app-{}", self.next_number()), "namespace": "default" },
            "spec": { "nodeName": node, "containers": [{ "name": "app", "image": "app" }] },
        }))?;
        let pods = Api::<Pod>::default_namespaced(self.guest.guest().await?);
        pods.create(&PostParams::default(), &pod).await?;
        Ok(())
    }

    /// Requests the next step of a rotation, or cancels it.
    pub(super) async fn rotate(&mut self, cancels: bool) -> Result<()> {
        self.wait(Wait::Ready).await?;
        let before = self.guest.get().await?.spec.credentials.rotation;
        let step = before.map_or(RotationStep::Drop, |rotation| rotation.step);
        let mut command = vec![
            "rotate",
            self.guest.name,
            "-n",
            self.guest.namespace,
            "--yes",
            "--no-wait",
        ];
        if cancels {
            // The guest was recreated from a backup from before the rotation.
            if step == RotationStep::Drop {
                return Ok(());
            }
            command.push("--cancel");
            self.effects.old_generation = before.map(|rotation| rotation.generation - 1);
        }
        self.guest.env.plugin(&command).await?;
        let after = self.guest.get().await?.spec.credentials.rotation;
        ensure!(after != before, "the rotation stays at {before:?}");
        if step == RotationStep::Sign || (step == RotationStep::Trust && !cancels) {
            self.effects.outdate_workers();
        }
        Ok(())
    }

    /// Makes the autoscaler's requests, with its ServiceAccount. A full pool shrinks instead, and
    /// an empty one grows.
    pub(super) async fn autoscale(&mut self, grows: bool) -> Result<()> {
        self.wait(Wait::Ready).await?;
        let (guest, mut pools) = (self.guest.get().await?, workers(0, 1));
        pools[0]["autoscaling"] = json!({ "maxReplicas": MAX_WORKERS });
        if guest.spec.workers.iter().any(|pool| pool.machine.cpu != 1) {
            self.effects.release_workers();
        }
        self.patch(&json!({ "workers": pools })).await?;
        self.wait(Wait::Ready).await?;
        let names = self.workers().await?;
        // Without the mark, the oldest would go.
        let size = match names
            .last()
            .filter(|_| !grows || names.len() == MAX_WORKERS)
        {
            Some(newest) => {
                let mark = autoscaler::DELETE_MACHINE;
                self.request(&format!(
                    "annotate --overwrite machines.guestcluster.dev {newest} {mark}=now"
                ))
                .await?;
                self.effects.outdate_worker(newest);
                names.len() - 1
            }
            None => names.len() + 1,
        };
        self.effects.pool_size = Some(size);
        let set = names::machine_set(self.guest.name, POOL);
        let patch = json!({ "spec": { "replicas": size } });
        self.request(&format!(
            "patch machinesets.guestcluster.dev {set} --subresource=scale --type=merge -p {patch}"
        ))
        .await
    }

    /// Retries like the autoscaler, because no condition says that its objects exist.
    async fn request(&self, line: &str) -> Result<()> {
        let (namespace, account) = (self.guest.namespace, names::autoscaler(self.guest.name));
        let line = format!("--as=system:serviceaccount:{namespace}:{account} {line}");
        until(&line, TIMEOUT, || async {
            self.kubectl(&line).await.map(Some)
        })
        .await
    }
}
