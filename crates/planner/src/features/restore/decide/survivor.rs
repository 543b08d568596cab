//! Takes the snapshot from a survivor's disk, because etcd does not answer after it has started
//! without quorum. The machine is restarted with user-data that sends the database to the Pod.

use guestcluster_api::labels::Role;
use guestcluster_api::restore::{RestorePhase, RestoreStatus};
use guestcluster_api::{PodFailure, names};

use super::Restore;
use crate::lifecycle::Flow;
use crate::model::action::{Action, Kind, RestoreAction, VersionedRef};
use crate::model::restore::SnapshotServer;

impl Restore<'_> {
    /// Returns the next step if the Pod failed because the survivor's etcd did not answer.
    pub(super) fn switch_to_disk(&mut self) -> Option<Flow> {
        let machine = self
            .context
            .machines
            .get(self.status.request.machine.as_ref()?)?;
        // An adopted machine may lose its disk when it restarts.
        if self.context.observed.snapshot_failure != Some(PodFailure::NoAnswer) || machine.adopted {
            return None;
        }
        if self.status.restarted_instance.is_none() {
            return Some(self.record(RestoreStatus {
                restarted_instance: Some(machine.live_vmi()?.meta.uid.clone()),
                ..self.status.clone()
            }));
        }
        let SnapshotServer::Failed { uid, .. } = self.context.observed.snapshot_server.known()?
        else {
            return None;
        };
        self.push(RestoreAction::DeleteServer(uid.clone()));
        Some(Flow::Stop)
    }

    /// Restarts the survivor once the Pod is running.
    pub(super) fn request_database(&mut self) {
        let (status, observed) = (self.status, self.context.observed);
        let (Some(name), Some(instance), Some(SnapshotServer::Starting(None))) = (
            &status.request.machine,
            &status.restarted_instance,
            observed.snapshot_server.known(),
        ) else {
            return;
        };
        let secret = names::user_data_secret(name);
        let Some(user_data) = observed.secrets.get(&secret) else {
            return;
        };
        if user_data.restore_id != Some(status.request.id) {
            let secret = VersionedRef::new(Kind::Secret, &secret, &user_data.meta);
            self.push(RestoreAction::RequestDatabase(name.clone(), secret));
        } else if let Some(vmi) = observed
            .vmis
            .get(name)
            .filter(|vmi| vmi.meta.uid == *instance)
        {
            let reason = "its etcd does not answer, so it restarts to send its database";
            self.plan.delete(Kind::Vmi, name, &vmi.meta, reason);
        }
    }

    /// Restores the survivor's user-data, which would otherwise delay its next boot.
    pub(super) fn withdraw_database_request(&mut self) {
        let status = self.status;
        let current = (status.phase == RestorePhase::Verifying).then_some(status.request.id);
        for (name, secret) in &self.context.unfiltered.secrets {
            if let (Some(id), Some(machine)) = (secret.restore_id, &secret.meta.machine)
                && Some(id) != current
                && !secret.meta.deleting
            {
                self.plan.push(Action::ScrubUserData {
                    machine: machine.clone(),
                    role: Role::ControlPlane,
                    secret: VersionedRef::new(Kind::Secret, name, &secret.meta),
                });
            }
        }
    }
}
