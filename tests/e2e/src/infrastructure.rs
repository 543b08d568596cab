//! Group `infrastructure`: storage, registries, networks and hosts as real sites have them.
//!
//! Scenarios whose outcome is decided before a machine boots use fake guests.

mod blocked;
mod daemon_sets;
mod hosts;
mod images;
pub(crate) mod source_ranges;
mod storage;

use std::sync::Arc;

use guestcluster_fake_guest::{FakeGuests, PassThrough, Timing};
use guestcluster_infra::{FAKE_VMS_LABEL, FAKE_VMS_PROBED};
use serde_json::{Value, json};

use crate::cluster::{Cluster, READY_TIMEOUT, merge};
use crate::kubectl::{apply, kubectl};
use crate::scenario;
use crate::suite::Scenario;
use crate::wait::until;

/// The scenarios. Each stands alone.
pub fn scenarios() -> Vec<Scenario> {
    vec![
        scenario!(images::wrong_image_tag, faults),
        scenario!(images::private_registry, faults),
        scenario!(images::shared_images, faults),
        scenario!(images::unsupported_checksum, faults),
        scenario!(storage::empty_storage_profile, faults),
        scenario!(storage::default_virt_class, faults),
        scenario!(blocked::rejected_objects, faults),
        scenario!(blocked::missing_priority_class, faults),
        scenario!(hosts::newer_kubevirt, faults),
        scenario!(storage::host_local_storage, faults),
        scenario!(images::image_version_mismatch, faults),
        scenario!(source_ranges::source_ranges, faults),
        scenario!(daemon_sets::rollout_waits_for_daemon_set, faults),
        scenario!(hosts::no_cpu_manager, faults),
    ]
}

/// The spec of a guest with one control-plane machine, with `extra` merged over it.
fn single(extra: &Value) -> Value {
    let mut spec = json!({ "controlPlane": { "replicas": 1 } });
    merge(&mut spec, extra);
    spec
}

impl Cluster<'_> {
    /// An object of the guest's namespace, named as for `kubectl get`.
    pub(crate) async fn infra_object(&self, name: &str) -> anyhow::Result<Value> {
        let line = format!("-n {} get {name} -o json", self.namespace);
        Ok(serde_json::from_str(&kubectl(self.env, &line).await?)?)
    }

    /// Applies a Secret or ConfigMap with these fields to the guest's namespace.
    pub(crate) async fn provide(
        &self,
        kind: &str,
        name: &str,
        mut fields: Value,
    ) -> anyhow::Result<()> {
        let metadata = json!({ "name": name, "namespace": self.namespace });
        merge(
            &mut fields,
            &json!({ "apiVersion": "v1", "kind": kind, "metadata": metadata }),
        );
        apply(self.env, &fields).await
    }

    /// Waits until the current spec is reconciled.
    pub(crate) async fn settle(&self) -> anyhow::Result<()> {
        until("Ready and up to date", READY_TIMEOUT, || async {
            self.ensure_settled().await.map(Some)
        })
        .await
    }

    /// Waits until Ready explains why the guest cannot start, and checks that no VM was created.
    pub(crate) async fn wait_until_blocked(
        &self,
        reason: &str,
        expected: &[&str],
    ) -> anyhow::Result<()> {
        self.wait_for_message("Ready", "False", reason, expected)
            .await?;
        let vms = self.vms().await?;
        anyhow::ensure!(vms.is_empty(), "{:?} exist despite {reason}", vms.keys());
        Ok(())
    }

    /// Creates the namespace and leaves its machines to [`FakeGuests`].
    pub(crate) async fn use_fake_vms(&self) -> anyhow::Result<()> {
        self.create_namespace().await?;
        let label = format!(
            "label ns {} {FAKE_VMS_LABEL}={FAKE_VMS_PROBED}",
            self.namespace
        );
        kubectl(self.env, &label).await.map(drop)
    }

    /// Creates the namespace and fakes its machines until the result is dropped.
    pub(crate) async fn fake_machines(&self) -> anyhow::Result<FakeGuests> {
        self.use_fake_vms().await?;
        let run = self.env.infra()?.run_dir().clone();
        FakeGuests::start(self.env.client(), run, Timing::FAST, Arc::new(PassThrough)).await
    }
}
