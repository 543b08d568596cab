//! Executes the actions of a restore.

use std::net::SocketAddrV4;

use guestcluster_api::labels::Role;
use guestcluster_api::names;
use guestcluster_api::restore::{
    KEY_DIGESTS, RestorePhase, RestoreStatus, SNAPSHOT_PORT, SnapshotTask,
};
use guestcluster_backup::restore::{KeyDigests, key_digest};
use guestcluster_bootstrap::SNAPSHOT_SERVER_NAME;
use guestcluster_foreign::kubevirt::VirtualMachine;
use guestcluster_pki::{
    SecretData, SubjectAltName, TLS_CERTIFICATE_KEY, TLS_PRIVATE_KEY_KEY, Validity,
};
use guestcluster_planner::action::{CaKind, RestoreAction};
use guestcluster_planner::restore::{self, server};
use guestcluster_shell::apply::Target;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use kube::api::PropagationPolicy;
use kube::core::PartialObjectMeta;
use serde_json::{Value, json};

use super::super::observe::api_client_key;
use super::super::state::ClusterState;
use super::super::{Context, Reconcile};
use crate::controllers::backup::adapt_pod;
use crate::error::Error;

/// In seconds. A restore may wait for new hardware.
const CERTIFICATE_LIFETIME: i64 = 30 * 24 * 3600;

impl Context {
    pub(super) async fn execute_restore(
        &self,
        run: &Reconcile<'_>,
        action: &RestoreAction,
        state: &mut ClusterState,
    ) -> Result<(), Error> {
        match action {
            RestoreAction::Record(_) => {
                self.memories.invalidate(run.scope.key);
                self.write_status(run.scope, run.status, state).await?;
            }
            RestoreAction::CreateSecret(metadata) => {
                self.create_server_secret(run, metadata).await?;
            }
            RestoreAction::StartServer(task) => self.start_server(run, task).await?,
            RestoreAction::RequestDatabase(machine, secret) => {
                let server = Some(server_address(run)?);
                self.write_restart_user_data(run, machine, Role::ControlPlane, secret, server)
                    .await?;
            }
            RestoreAction::RestartFlannel(id) => {
                let target = api_client_key(run.scope, run.observed)
                    .ok_or_else(|| Error::Gone("the guest no longer has an endpoint".to_owned()))?;
                self.guest_api(&target).restart_flannel(*id).await?;
            }
            RestoreAction::DeleteServer(uid) => {
                let target = Target {
                    name: &server_name(run),
                    uid,
                    resource_version: None,
                    propagation: PropagationPolicy::Background,
                };
                self.writer
                    .delete(&self.api::<PartialObjectMeta<Pod>>(run), target)
                    .await?;
            }
            RestoreAction::SetRunStrategy(vm, strategy) => {
                // An adopted VM may use `running`, which excludes `runStrategy`.
                let patch = json!([
                    { "op": "test", "path": "/metadata/uid", "value": vm.uid },
                    { "op": "add", "path": "/spec/running", "value": false },
                    { "op": "remove", "path": "/spec/running" },
                    { "op": "add", "path": "/spec/runStrategy", "value": strategy },
                ]);
                let written = self
                    .writer
                    .patch(&self.api::<VirtualMachine>(run), &vm.name, patch)
                    .await?;
                self.record_write(run, &written);
            }
        }
        Ok(())
    }

    /// The certificate also authenticates the Pod to a surviving etcd member.
    async fn create_server_secret(
        &self,
        run: &Reconcile<'_>,
        metadata: &Value,
    ) -> Result<(), Error> {
        let mut digests = KeyDigests::new();
        for kind in CaKind::required(run.scope.desired) {
            let (name, data) = self.read_ca_secret(run, kind).await?;
            // A CA certificate may have been renewed since the backup.
            let keys = data
                .iter()
                .filter(|(key, _)| kind == CaKind::EncryptionKey || *key == TLS_PRIVATE_KEY_KEY);
            digests.insert(
                name,
                keys.map(|(key, value)| (key.to_owned(), key_digest(value)))
                    .collect(),
            );
        }
        let ca = self.read_ca(run, CaKind::Etcd).await?;
        let name = SubjectAltName::Dns(SNAPSHOT_SERVER_NAME.to_owned());
        let validity = Validity::starting(run.now.as_second(), CERTIFICATE_LIFETIME);
        let issued = ca.issue_server(&[name], validity).map_err(Error::Minting)?;
        let data = SecretData::from_iter([
            ("ca.crt", ca.certificate().pem()),
            (TLS_CERTIFICATE_KEY, issued.certificate.pem()),
            (TLS_PRIVATE_KEY_KEY, issued.key.expose_pem()),
            (KEY_DIGESTS, json!(digests).to_string().as_str()),
        ]);
        self.create_secret(run, metadata, "Opaque", &data)
            .await
            .map(drop)
    }

    async fn start_server(&self, run: &Reconcile<'_>, task: &SnapshotTask) -> Result<(), Error> {
        let name = server_name(run);
        let secret = run
            .observed
            .secrets
            .get(&name)
            .ok_or(Error::NoSecret(name))?;
        let image = self.settings.image.as_deref().unwrap_or_default();
        let (mut pod, pvc) = server::objects(run.scope.desired, task, image, &secret.meta.uid);
        server::add_etcdutl(&mut pod, run.scope.desired, run.observed);
        adapt_pod(self, &run.scope.key.namespace, &mut pod);
        if let Some(pvc) = pvc {
            self.writer
                .create(
                    &self.api::<PartialObjectMeta<PersistentVolumeClaim>>(run),
                    &pvc,
                )
                .await?;
        }
        self.writer
            .create(&self.api::<PartialObjectMeta<Pod>>(run), &pod)
            .await?;
        Ok(())
    }
}

fn server_name(run: &Reconcile<'_>) -> String {
    let id = run
        .status
        .restore
        .as_ref()
        .map_or(0, RestoreStatus::snapshot_id);
    names::snapshot_server(&run.scope.key.name, id)
}

/// Returns where the first machine must download its etcd data, if the guest is being restored.
pub(super) fn snapshot_address(run: &Reconcile<'_>) -> Result<Option<SocketAddrV4>, Error> {
    let is_restoring = restore::phase(run.status) == Some(RestorePhase::Restoring);
    is_restoring.then(|| server_address(run)).transpose()
}

fn server_address(run: &Reconcile<'_>) -> Result<SocketAddrV4, Error> {
    let name = server_name(run);
    let ip = run
        .observed
        .services
        .get(&name)
        .and_then(|service| service.cluster_ip.as_ref()?.parse().ok());
    let ip = ip.ok_or_else(|| Error::Gone(format!("Service {name} has no IPv4 address")))?;
    Ok(SocketAddrV4::new(ip, SNAPSHOT_PORT))
}
