//! Group `site`: storage, registries, networks and hosts as real sites have them.
//!
//! Scenarios whose outcome is decided before a machine boots use fake guests.

mod hosts;
mod images;
mod source_ranges;
mod storage;

use std::sync::Arc;

use anyhow::Context as _;
use guestcluster_infra::{ANSWERS, PAPER_LABEL};
use guestcluster_paper::{Lenient, Pace, Paper};
use serde_json::{Value, json};

use crate::cluster::{Cluster, READY, merge};
use crate::scenario;
use crate::stage::Stage;
use crate::suite::Scenario;
use crate::wait::until;

/// The scenarios. Each stands alone.
pub fn scenarios() -> Vec<Scenario> {
    vec![
        scenario!(images::a_corrected_tag_becomes_ready, faults),
        scenario!(images::private_registry_errors_are_shown_and_fixed, faults),
        scenario!(images::shared_images_need_an_allowed_namespace, faults),
        scenario!(images::an_unverifiable_checksum_is_refused, faults),
        scenario!(storage::an_empty_storage_profile_works, faults),
        scenario!(storage::the_default_virt_class_is_used, faults),
        scenario!(hosts::a_newer_kubevirt_is_only_a_warning, faults),
        scenario!(storage::control_planes_run_on_host_local_storage, faults),
        scenario!(images::a_version_mismatch_is_a_lasting_condition, faults),
        scenario!(source_ranges::source_ranges_refuse_only_outsiders, faults),
        scenario!(hosts::a_guest_runs_without_the_cpu_manager, faults),
    ]
}

/// Runs kubectl with arguments that contain no spaces.
pub(crate) async fn kubectl(stage: &Stage, line: &str) -> anyhow::Result<String> {
    stage.kubectl(&line.split(' ').collect::<Vec<_>>()).await
}

/// Applies an object to the infrastructure cluster.
pub(crate) async fn apply(stage: &Stage, object: &Value) -> anyhow::Result<()> {
    let arguments = ["apply", "--server-side", "-f", "-"];
    stage
        .kubectl_with(&arguments, &object.to_string())
        .await
        .map(drop)
}

/// Fails unless `actual` has every field of `expected`.
pub(crate) fn ensure_fields(actual: &Value, expected: &Value) -> anyhow::Result<()> {
    let Some(fields) = expected.as_object() else {
        anyhow::ensure!(actual == expected, "{actual}, expected {expected}");
        return Ok(());
    };
    fields
        .iter()
        .try_for_each(|(key, value)| ensure_fields(&actual[key], value).context(key.clone()))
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
        Ok(serde_json::from_str(&kubectl(self.stage, &line).await?)?)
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
        apply(self.stage, &fields).await
    }

    /// Waits until the current spec is carried out.
    pub(crate) async fn settle(&self) -> anyhow::Result<()> {
        until("Ready and up to date", READY, || async {
            self.has_settled().await.map(Some)
        })
        .await
    }

    /// Waits until Ready explains why the guest cannot start, and checks that no VM was created.
    pub(crate) async fn is_blocked(&self, reason: &str, words: &[&str]) -> anyhow::Result<()> {
        self.condition_says("Ready", "False", reason, words).await?;
        let vms = self.vms().await?;
        anyhow::ensure!(vms.is_empty(), "{:?} exist despite {reason}", vms.keys());
        Ok(())
    }

    /// Creates the namespace and fakes its machines until the result is dropped.
    async fn fake_machines(&self) -> anyhow::Result<Paper> {
        self.namespace().await?;
        let label = format!("label ns {} {PAPER_LABEL}={ANSWERS}", self.namespace);
        kubectl(self.stage, &label).await?;
        let run = self.stage.infra()?.run_dir().clone();
        Paper::open((self.stage.client(), run), Pace::QUICK, Arc::new(Lenient)).await
    }
}
