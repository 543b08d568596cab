//! Creates and deletes the objects of the snapshot server.

use guestcluster_api::labels::secret_purpose;
use guestcluster_api::names;
use guestcluster_api::restore::SnapshotTask;
use k8s_openapi::jiff::SignedDuration;

use super::Restore;
use crate::features::restore::server;
use crate::manifests;
use crate::model::action::{Action, Kind, RestoreAction};
use crate::model::observed::Probe;
use crate::model::restore::SnapshotServer;

const RETRY_INTERVAL: SignedDuration = SignedDuration::from_secs(30);

impl Restore<'_> {
    pub(super) fn server_name(&self) -> String {
        names::snapshot_server(
            &self.context.desired.identity.name,
            self.status.snapshot_id(),
        )
    }

    /// Returns whether the snapshot can be downloaded, or why the server failed.
    pub(super) fn ensure_server(&mut self) -> Result<bool, String> {
        let (desired, observed, name) = (
            self.context.desired,
            self.context.observed,
            self.server_name(),
        );
        if let Some(owner) = observed.name_conflicts.get(&name) {
            return Err(format!("the name {name} is taken by {owner}"));
        }
        let mut detail = None;
        match &observed.snapshot_server {
            Probe::Known(
                SnapshotServer::Refused(message) | SnapshotServer::Failed { message, .. },
            ) => return Err(message.clone()),
            _ if !observed.services.contains_key(&name) => {
                let service = manifests::with_ipv4(server::service(desired, &name));
                self.plan.push(Action::Create(service));
            }
            _ if !observed.secrets.contains_key(&name) => {
                self.push(RestoreAction::CreateSecret(manifests::secret_metadata(
                    desired,
                    &name,
                    secret_purpose::RESTORE,
                )));
            }
            Probe::Known(SnapshotServer::Ready) => return Ok(true),
            Probe::Known(SnapshotServer::Absent) => {
                self.push(RestoreAction::StartServer(Box::new(self.task())));
            }
            Probe::Known(SnapshotServer::Starting(Some(cause))) | Probe::Unreachable(cause) => {
                detail = Some(format!(": {cause}"));
            }
            Probe::Known(SnapshotServer::Starting(None)) | Probe::NotProbed => {}
        }
        let work = match (
            &self.status.request.machine,
            &self.status.restarted_instance,
        ) {
            (Some(machine), Some(_)) => {
                format!("receive the database that {machine} sends when it boots (see its console)")
            }
            _ => "verify the snapshot".to_owned(),
        };
        self.report(&format!(
            "waiting for Pod {name} to {work}{}",
            detail.unwrap_or_default()
        ));
        Ok(false)
    }

    /// Like [`Self::ensure_server`], but retries, because there is no other source by now.
    pub(super) fn keep_server_running(&mut self) -> bool {
        if let Some(SnapshotServer::Failed { uid, created, .. }) =
            self.context.observed.snapshot_server.known()
            && self.context.now.duration_since(*created) >= RETRY_INTERVAL
        {
            self.push(RestoreAction::DeleteServer(uid.clone()));
        }
        self.ensure_server().unwrap_or_else(|error| {
            self.report(&format!("retrying to fetch the snapshot: {error}"));
            false
        })
    }

    pub(super) fn delete_unused_servers(&mut self) {
        let (cluster, observed) = (&self.context.desired.identity.name, self.context.observed);
        let needed = self
            .status
            .phase
            .needs_snapshot()
            .then(|| self.server_name());
        let saved = self
            .status
            .saved_snapshot
            .as_ref()
            .map(|saved| names::snapshot_server(cluster, saved.id));
        for (kind, name, meta) in observed.owned_objects() {
            if matches!(kind, Kind::Secret | Kind::Service)
                && names::is_snapshot_server(cluster, name)
                && ![needed.as_ref(), saved.as_ref()].contains(&Some(name))
            {
                self.plan
                    .delete(kind, name, meta, "the snapshot is no longer needed");
            }
        }
    }

    fn task(&self) -> SnapshotTask {
        let (context, mut request) = (self.context, self.status.request.clone());
        request.id = self.status.snapshot_id();
        let member_url = request.machine.as_ref().and_then(|name| {
            let address = match context.unfiltered.services.get(name) {
                Some(service) => &service.cluster_ip,
                None => &context.unfiltered.vmis.get(name)?.address,
            };
            Some(format!("https://{}:2379", address.as_ref()?))
        });
        let network = &context.desired.network;
        let spec = [
            ("network.podCIDR", &network.pod_cidr),
            ("network.serviceCIDR", &network.service_cidr),
            ("network.dnsDomain", &network.dns_domain),
        ];
        let pools = context.desired.pools.iter();
        // The first machine's name must be new to the backup, like all that follow.
        let last_ordinal = |pool: &str| {
            let first = self.status.first_machine.as_ref();
            let cluster = &context.desired.identity.name;
            let first = first.and_then(|name| names::ordinal(cluster, pool, name));
            first.map_or_else(|| context.ordinals().last(pool), |first| first - 1)
        };
        SnapshotTask {
            request,
            member_url,
            from_disk: self.status.restarted_instance.is_some(),
            version: self.status.version.clone(),
            spec: spec
                .map(|(path, value)| (path.to_owned(), value.clone()))
                .into(),
            last_ordinals: pools
                .map(|pool| (pool.name.clone(), last_ordinal(&pool.name)))
                .collect(),
        }
    }
}
