//! Executes the actions of a restore.

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use guestcluster_api::labels::{HALTED_BY_RESTORE, Role};
use guestcluster_api::restore::{KEY_DIGESTS, SnapshotTask};
use guestcluster_backup::restore::{KeyDigests, key_digest};
use guestcluster_bootstrap::SNAPSHOT_SERVER_NAME;
use guestcluster_external_apis::kubevirt::VirtualMachine;
use guestcluster_pki::{
    SecretData, SubjectAltName, TLS_CERTIFICATE_KEY, TLS_PRIVATE_KEY_KEY, Validity,
};
use guestcluster_planner::features::restore::server;
use guestcluster_planner::model::action::{CaKind, RestoreAction};
use guestcluster_runtime::apply::Target;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use kube::api::PropagationPolicy;
use kube::core::PartialObjectMeta;
use serde_json::{Value, json};

use super::server::{server_address, server_name};
use crate::backup_pods::adapt_pod;
use crate::cache::stores::Stores;
use crate::controllers::guest_cluster::execute::credentials::Credentials;
use crate::controllers::guest_cluster::execute::user_data::write_restart_user_data;
use crate::controllers::guest_cluster::guest_clients::GuestWriter;
use crate::controllers::guest_cluster::state::ClusterState;
use crate::controllers::guest_cluster::status::Reporter;
use crate::error::Error;
use crate::infra_api::claims::claim_like;

/// In seconds. A restore may wait for new hardware.
const CERTIFICATE_LIFETIME: i64 = 30 * 24 * 3600;

/// What the actions of a restore write to.
pub(crate) struct Restore<'a> {
    pub credentials: Credentials<'a>,
    pub guest: GuestWriter<'a>,
    pub reporter: Reporter<'a>,
    pub stores: &'a Stores,
}

impl Restore<'_> {
    pub(crate) async fn execute(
        &self,
        action: &RestoreAction,
        state: &mut ClusterState,
    ) -> Result<(), Error> {
        let (objects, run) = (self.credentials.objects, self.credentials.objects.run);
        match action {
            RestoreAction::Record(_) => {
                self.guest.guests.states.invalidate(run.scope.key);
                // A phase can put another spec in force, and these results are cached by generation.
                state.user_data_checked = None;
                state.drift.clear();
                self.reporter
                    .write_status(run.scope, run.status, state)
                    .await?;
            }
            RestoreAction::CreateSecret(metadata) => {
                self.create_server_secret(metadata).await?;
            }
            RestoreAction::StartServer(task) => self.start_server(task).await?,
            RestoreAction::RequestDatabase(machine, secret) => {
                let server = Some(server_address(run)?);
                write_restart_user_data(objects, machine, Role::ControlPlane, secret, server)
                    .await?;
            }
            RestoreAction::RestartFlannel(id) => {
                let restart = self
                    .guest
                    .write(state, async |api| api.restart_flannel(*id).await);
                Box::pin(restart).await?;
            }
            RestoreAction::DeleteServer(uid) => {
                let target = Target {
                    name: &server_name(run),
                    uid,
                    resource_version: None,
                    propagation: PropagationPolicy::Background,
                };
                let pods = objects.api::<PartialObjectMeta<Pod>>();
                objects.infra.writer.delete(&pods, target).await?;
            }
            RestoreAction::CloneVolume(volume) => {
                let (mut volume, namespace) = (volume.clone(), &run.scope.key.namespace);
                let source = volume.body["spec"]["source"]["pvc"]["name"].as_str();
                let claim =
                    claim_like(objects.infra, namespace, source.unwrap_or_default()).await?;
                volume.body["spec"]["pvc"] = claim;
                objects.create(&volume).await?;
            }
            RestoreAction::SetRunStrategy(vm, strategy) => {
                let patch = run_strategy_patch(&vm.uid, strategy);
                objects.patch::<VirtualMachine>(&vm.name, patch).await?;
            }
        }
        Ok(())
    }

    /// The certificate also authenticates the Pod to a surviving etcd member.
    async fn create_server_secret(&self, metadata: &Value) -> Result<(), Error> {
        let run = self.credentials.objects.run;
        let mut digests = KeyDigests::new();
        for kind in CaKind::required(run.scope.desired) {
            let (name, data) = self.credentials.read_ca_secret(kind).await?;
            digests.insert(name, key_digests(kind, &data));
        }
        let ca = self.credentials.read_ca(CaKind::Etcd).await?;
        let name = SubjectAltName::Dns(SNAPSHOT_SERVER_NAME.to_owned());
        let validity = Validity::starting(run.now.as_second(), CERTIFICATE_LIFETIME);
        let issued = ca.issue_server(&[name], validity).map_err(Error::Minting)?;
        let data = SecretData::from_iter([
            ("ca.crt", ca.certificate().pem()),
            (TLS_CERTIFICATE_KEY, issued.certificate.pem()),
            (TLS_PRIVATE_KEY_KEY, issued.key.expose_pem()),
            (KEY_DIGESTS, json!(digests).to_string().as_str()),
        ]);
        self.credentials
            .create_secret(metadata, "Opaque", &data)
            .await
            .map(drop)
    }

    async fn start_server(&self, task: &SnapshotTask) -> Result<(), Error> {
        let (objects, run) = (self.credentials.objects, self.credentials.objects.run);
        let name = server_name(run);
        let secret = run
            .observed
            .secrets
            .get(&name)
            .ok_or(Error::NoSecret(name))?;
        let (desired, writer) = (run.scope.desired.after_restore(), objects.infra.writer);
        let (settings, namespace) = (&desired.settings, &run.scope.key.namespace);
        let image = settings.image.as_deref().unwrap_or_default();
        let (mut pod, pvc) = server::objects(desired, task, image, &secret.meta.uid);
        server::add_etcdutl(&mut pod, desired, run.observed);
        adapt_pod(self.stores, settings, namespace, &mut pod);
        if let Some(pvc) = pvc {
            let pvcs = objects.api::<PartialObjectMeta<PersistentVolumeClaim>>();
            writer.create(&pvcs, &pvc).await?;
        }
        let pods = objects.api::<PartialObjectMeta<Pod>>();
        writer.create(&pods, &pod).await?;
        Ok(())
    }
}

/// Identifies every generation of a key. A CA certificate may have been renewed since the backup.
fn key_digests(kind: CaKind, data: &SecretData) -> BTreeMap<String, String> {
    let is_raw = kind == CaKind::EncryptionKey;
    let entry = if is_raw { "key" } else { TLS_PRIVATE_KEY_KEY };
    let other = data.other().unwrap_or_default();
    let current = [data, &other]
        .into_iter()
        .filter_map(|data| data.get(entry))
        .map(key_digest);
    let retired = data.retired().map(|key| {
        if is_raw {
            key_digest(key)
        } else {
            STANDARD.encode(key)
        }
    });
    [(
        entry.to_owned(),
        current.chain(retired).collect::<Vec<_>>().join(" "),
    )]
    .into()
}

/// The label changes in the same write, so that nobody can start the VM in between.
fn run_strategy_patch(uid: &str, strategy: &str) -> Value {
    let label = crate::json_pointer::label(HALTED_BY_RESTORE);
    let mut patch = vec![
        json!({ "op": "test", "path": "/metadata/uid", "value": uid }),
        // An adopted VM may use `running`, which excludes `runStrategy`.
        json!({ "op": "add", "path": "/spec/running", "value": false }),
        json!({ "op": "remove", "path": "/spec/running" }),
        json!({ "op": "add", "path": "/spec/runStrategy", "value": strategy }),
        json!({ "op": "add", "path": label, "value": "true" }),
    ];
    patch.extend((strategy != "Halted").then(|| json!({ "op": "remove", "path": label })));
    patch.into()
}
