//! Advances the rollouts of a class.

use guestcluster_api::{GuestCluster, GuestClusterClass};
use guestcluster_planner::class::rollout::{
    InfraVersions, Input, is_finished, is_refresh_due, plan,
};
use guestcluster_shell::clock::now;
use guestcluster_shell::events::{EventRecord, Severity};
use kube::Api;

use super::Reconcile;
use crate::error::Error;

impl Reconcile<'_> {
    /// Returns whether the class had an unfinished rollout.
    pub(super) async fn advance_rollouts(
        &self,
        class: Option<&GuestClusterClass>,
        guests: &[&GuestCluster],
    ) -> Result<bool, Error> {
        let stores = self.context.stores;
        let mut rollouts = stores.rollouts.all();
        rollouts.retain(|rollout| {
            *rollout.spec.class_name == *self.key.name
                && (!is_finished(rollout)
                    || class.is_some_and(|class| is_refresh_due(rollout, class, guests, now())))
        });
        for rollout in rollouts.iter().map(AsRef::as_ref) {
            let infra = &self.infra_versions().await?;
            let status = plan(&Input {
                rollout,
                class,
                guests,
                rejection: &|guest| Some(stores.admit(guest, |_| true)?.rejection?.message),
                infra,
                now: now(),
            });
            let api = Api::all(self.context.infra.client.clone());
            self.writer.apply(&self.key, &api, rollout, &status).await?;
            if rollout
                .status
                .as_ref()
                .is_none_or(|before| before.phase != status.phase)
            {
                let event = EventRecord {
                    severity: if status.phase.is_stalled() {
                        Severity::Warning
                    } else {
                        Severity::Normal
                    },
                    reason: status.phase.as_str(),
                    action: "Reconcile",
                    text: status
                        .conditions
                        .first()
                        .map(|ready| ready.message.clone())
                        .unwrap_or_default(),
                    about: None,
                };
                self.context.events.publish(rollout, event).await;
            }
        }
        Ok(!rollouts.is_empty())
    }

    async fn infra_versions(&self) -> Result<InfraVersions, Error> {
        let context = self.context;
        let call = "get the API server's version".to_owned();
        let version = context
            .infra
            .writer
            .with_timeout(call, context.infra.client.apiserver_version())
            .await?;
        let hosts = context.stores.hosts.all();
        let kubelets = hosts
            .iter()
            .filter_map(|host| Some(host.status.node_info.clone()?.kubelet_version));
        Ok(InfraVersions {
            api_server: version.git_version,
            kubelets: kubelets.filter(|version| !version.is_empty()).collect(),
            kubevirt: context
                .stores
                .kubevirts
                .all()
                .iter()
                .find_map(|kubevirt| kubevirt.status.clone())
                .unwrap_or_default(),
        })
    }
}
