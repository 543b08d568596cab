//! Deletes stale VolumeAttachments, and unplugs volumes that have none.

use guestcluster_foreign::kubevirt::VirtualMachineInstance;
use guestcluster_planner::Action;
use guestcluster_planner::volumes::attachments::Mismatch;
use http::Request;
use serde_json::json;

use super::super::state::ClusterState;
use super::super::{Context, Reconcile};
use crate::error::Error;

impl Context {
    pub(super) async fn repair_attachment(
        &self,
        run: &Reconcile<'_>,
        action: &Action,
        mismatch: &Mismatch,
        state: &mut ClusterState,
    ) -> Result<(), Error> {
        match mismatch {
            Mismatch::Stale(attachment) => {
                // The driver would unplug a volume that only a stale cache has missed.
                if run.observed.instances.contains_key(&attachment.node) {
                    self.ensure_lacks(run, &attachment.node, &attachment.volume)
                        .await?;
                }
                self.try_in_guest(run, action, state).await?;
            }
            Mismatch::Orphaned { machine, volume } => self.unplug(run, machine, volume).await?,
        }
        // Unplugging takes a while, during which it must not be repeated.
        state.volume_attachments.first_seen.remove(mismatch);
        Ok(())
    }

    async fn ensure_lacks(
        &self,
        run: &Reconcile<'_>,
        machine: &str,
        volume: &str,
    ) -> Result<(), Error> {
        let vmi = self
            .writer
            .read(&self.api::<VirtualMachineInstance>(run), machine)
            .await?;
        let status = vmi.and_then(|vmi| vmi.status).unwrap_or_default();
        if status.hotplugged.iter().any(|name| name == volume) {
            return Err(Error::Gone(format!("{machine} has volume {volume} again")));
        }
        Ok(())
    }

    /// Makes the request that the driver makes to detach a volume.
    async fn unplug(&self, run: &Reconcile<'_>, machine: &str, volume: &str) -> Result<(), Error> {
        let path = format!(
            "/apis/subresources.kubevirt.io/v1/namespaces/{}/virtualmachines/{machine}/removevolume",
            run.scope.key.namespace
        );
        let request = Request::put(path)
            .header(http::header::CONTENT_TYPE, "application/json")
            .body(json!({ "name": volume }).to_string().into_bytes())
            .map_err(|error| Error::Malformed(error.to_string()))?;
        let call = format!("unplug volume {volume} from {machine}");
        self.writer
            .with_timeout(call, self.client.request_text(request))
            .await?;
        Ok(())
    }
}
