//! Writes a guest's ControllerRevisions.

use guestcluster_api::spec::GuestCluster;
use guestcluster_planner::lifecycle::history::{Write, author, writes};
use guestcluster_planner::model::history::{FIELD_MANAGER, StoredRevision};
use guestcluster_runtime::apply::{Created, Target};
use guestcluster_runtime::clock::monotonic;
use guestcluster_runtime::events::{EventRecord, Severity};
use k8s_openapi::api::apps::v1::ControllerRevision;
use kube::ResourceExt;
use kube::api::PropagationPolicy;
use kube::core::PartialObjectMeta;
use serde_json::json;

use super::Controller;
use super::scope::Scope;
use crate::error::Error;

impl Controller {
    /// A failure is only reported, and the next reconcile tries again.
    pub(super) async fn keep_history(&self, scope: &Scope<'_>, stored: &[StoredRevision]) {
        for write in writes(scope.cluster, scope.desired, stored) {
            if let Err(error) = self.write_revision(scope, write).await {
                let event = EventRecord {
                    severity: Severity::Warning,
                    reason: "HistoryNotKept",
                    action: "Reconcile",
                    text: error.explain(),
                    about: None,
                };
                self.events.publish(scope.cluster, event).await;
                return;
            }
        }
    }

    async fn write_revision(&self, scope: &Scope<'_>, write: Write<'_>) -> Result<(), Error> {
        let (key, infra) = (scope.key, self.infra());
        let api = infra.api::<ControllerRevision>(&key.namespace);
        self.leader.check()?;
        let written = match write {
            Write::Create(mut manifest) => {
                // The cache drops `managedFields`.
                let live = infra.read::<PartialObjectMeta<GuestCluster>>(&key.namespace, &key.name);
                if let Some(manager) = live
                    .await?
                    .as_ref()
                    .and_then(|own| author(own.managed_fields()))
                {
                    manifest["metadata"]["annotations"][FIELD_MANAGER] = json!(manager);
                }
                self.leader.check()?;
                let (Created::New(own) | Created::Existing(own)) =
                    self.writer.create(&api, &manifest).await?;
                own
            }
            Write::SetOwner(revision, owner) => {
                let add =
                    json!([{ "op": "add", "path": "/metadata/ownerReferences", "value": [owner] }]);
                self.writer.patch(&api, &revision.name, add).await?
            }
            Write::Delete(revision) => {
                let target = Target {
                    name: &revision.name,
                    uid: &revision.uid,
                    resource_version: None,
                    propagation: PropagationPolicy::Background,
                };
                self.writer.delete(&api, target).await?;
                return Ok(());
            }
        };
        self.expectations.wrote(key, &written, monotonic());
        Ok(())
    }
}
