//! Advances the rollouts of a class.

use std::collections::{BTreeMap, BTreeSet};

use guestcluster_api::class::GuestClusterClass;
use guestcluster_external_apis::core::HostCondition;
use guestcluster_planner::fleet::class::rollout::daemon_sets::DaemonSetProgress;
use guestcluster_planner::fleet::class::rollout::refresh::is_refresh_due;
use guestcluster_planner::fleet::class::rollout::{
    InfraVersions, Input, is_finished, is_stage_due, plan,
};
use guestcluster_planner::model::observed::Probe;
use guestcluster_planner::model::resolved::ResolvedGuest;
use guestcluster_runtime::clock::now;
use guestcluster_runtime::events::{EventRecord, Severity};
use k8s_openapi::api::apps::v1::DaemonSet;
use kube::api::ListParams;
use kube::core::Selector;
use kube::{Api, ResourceExt};

use super::Reconcile;
use crate::error::Error;

impl Reconcile<'_> {
    /// Returns whether the class had an unfinished rollout.
    pub(super) async fn advance_rollouts(
        &self,
        class: Option<&GuestClusterClass>,
        guests: &[&ResolvedGuest],
    ) -> Result<bool, Error> {
        let stores = self.context.stores;
        let mut rollouts = stores.rollouts.all();
        rollouts.retain(|rollout| {
            *rollout.spec.class_name == *self.key.name
                && (!is_finished(rollout)
                    || class.is_some_and(|class| is_refresh_due(rollout, class, guests, now())))
        });
        for rollout in rollouts.iter().map(AsRef::as_ref) {
            let mut infra = self.infra_versions().await?;
            let next = |infra: &InfraVersions| {
                plan(&Input {
                    rollout,
                    class,
                    guests,
                    rejection: &|guest| stores.rejection_of_update(guest),
                    infra,
                    now: now(),
                })
            };
            let mut status = next(&infra);
            if is_stage_due(&status) {
                for name in &rollout.spec.wait_for_daemon_sets {
                    infra
                        .daemon_sets
                        .insert(name.clone(), self.daemon_set(name).await);
                }
                status = next(&infra);
            }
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
                        .map_or_default(|ready| ready.message.clone()),
                    about: None,
                };
                self.context.events.publish(rollout, event).await;
            }
        }
        Ok(!rollouts.is_empty())
    }

    async fn daemon_set(&self, qualified: &str) -> Probe<Option<DaemonSetProgress>> {
        let (namespace, name) = qualified.split_once('/').unwrap_or_default();
        let infra = &self.context.infra;
        // A host that reports `False` still counts, because its new CNI may be the cause.
        let is_silent = |c: &HostCondition| c.type_ == "Ready" && c.status == "Unknown";
        let mut hosts = self.context.stores.hosts.all();
        hosts.retain(|host| host.status.conditions.iter().any(is_silent));
        let unreachable: BTreeSet<_> = hosts.iter().map(|host| host.name_any()).collect();
        let read = async {
            let sets = Api::<DaemonSet>::namespaced(infra.client.clone(), namespace);
            let Some(mut set) = sets.get_opt(name).await? else {
                return Ok(None);
            };
            let mut pods = Vec::new();
            if let Some(spec) = set.spec.take().filter(|_| !unreachable.is_empty()) {
                let selector = Selector::try_from(spec.selector).unwrap_or_default();
                let api = Api::namespaced(infra.client.clone(), namespace);
                let own = ListParams::default().labels_from(&selector);
                pods = api.list(&own).await?.items;
            }
            Ok(Some(DaemonSetProgress::new(&set, &pods, &unreachable)))
        };
        let call = format!("get DaemonSet {qualified}");
        match infra.writer.with_timeout(call, Box::pin(read)).await {
            Ok(progress) => Probe::Known(progress),
            Err(error) => Probe::Unreachable(error.to_string()),
        }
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
            daemon_sets: BTreeMap::new(),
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
