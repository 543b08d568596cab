//! Keeps the guest's credentials valid in the exported cluster.

use guestcluster_api::spec::GuestCluster;
use guestcluster_api::{labels, names};
use guestcluster_planner::features::credentials::ADMIN_BINDING;
use guestcluster_planner::model::desired::Desired;
use k8s_openapi::api::core::v1::Secret;
use serde_json::{Value, json};

use super::{ExportError, control_plane};
use crate::capi;

/// Only `kubeadm init` writes this file, so later machines do not recreate a deleted binding.
const INIT_KUBECONFIG: &str = "/etc/kubernetes/super-admin.conf";

/// Copies the four CA Secrets without owners, so KubeadmControlPlane treats them as user-provided.
pub(super) fn ca_secrets(desired: &Desired, stored: &[Secret]) -> Result<Vec<Secret>, ExportError> {
    let cluster = &desired.identity.name;
    let ca_names = [
        names::secrets::ca(cluster),
        names::secrets::etcd(cluster),
        names::secrets::proxy(cluster),
        names::secrets::service_account(cluster),
    ];
    let copies = ca_names.into_iter().map(|name| {
        let found = stored
            .iter()
            .find(|secret| secret.metadata.name.as_ref() == Some(&name));
        let data = found.and_then(|secret| secret.data.clone());
        let mut data = data.unwrap_or_default();
        data.retain(|key, _| ["tls.crt", "tls.key"].contains(&key.as_str()));
        if data.len() < 2 {
            return Err(ExportError::MissingCa(name));
        }
        let mut copy = Secret {
            type_: Some(capi::SECRET_TYPE.to_owned()),
            data: Some(data),
            ..Secret::default()
        };
        copy.metadata.name = Some(name);
        copy.metadata.namespace = Some(desired.identity.namespace.clone());
        copy.metadata.labels = Some([(labels::CAPI_CLUSTER.to_owned(), cluster.clone())].into());
        Ok(copy)
    });
    copies.collect()
}

/// The CAs only authenticate the guest's kubeconfigs. Their group also needs its ClusterRoleBinding.
pub(super) fn bind_admins(cluster: &GuestCluster, objects: &mut [Value]) -> Option<()> {
    let credentials = cluster.status.as_ref()?.credentials.as_ref()?;
    let command = bind_command(credentials.admin_group.as_ref()?)?;
    let mut objects = objects.iter_mut();
    let object = objects.find(|object| object["kind"] == control_plane::KIND.1)?;
    let hook = &mut object["spec"]["kubeadmConfigSpec"]["postKubeadmCommands"];
    let mut commands = hook.as_array().cloned().unwrap_or_default();
    commands.insert(0, json!(command));
    *hook = json!(commands);
    Some(())
}

/// An import must drop this command, because the operator manages the binding.
pub(super) fn is_bind_command(command: &str) -> bool {
    let mut candidates = command.split(' ').filter_map(bind_command);
    candidates.any(|generated| generated == command)
}

/// Returns `None` for a group that the operator would not issue.
fn bind_command(group: &str) -> Option<String> {
    let id = group.strip_prefix(ADMIN_BINDING)?.strip_prefix(':')?;
    id.chars().all(|c| c.is_ascii_alphanumeric()).then(|| {
        format!(
            "[ ! -e {INIT_KUBECONFIG} ] || for _ in 1 2 3 4 5 6; do kubectl --kubeconfig \
             {INIT_KUBECONFIG} create clusterrolebinding {ADMIN_BINDING} --clusterrole \
             cluster-admin --group {group} && break; sleep 5; done"
        )
    })
}
