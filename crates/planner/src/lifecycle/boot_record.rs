//! Records a machine's age, Service IP and API server version on its user-data Secret. Unlike
//! status, the Secret survives orphaning and restores.

use std::collections::BTreeMap;

use guestcluster_api::labels::{self, Role};
use guestcluster_api::names;
use serde_json::{Value, json};

use super::{Flow, PlanBuilder};
use crate::facts::Context;
use crate::facts::machines::{MachineView, Phase};
use crate::manifests;
use crate::model::action::{Action, Kind, VersionedRef};
use crate::model::desired::{Desired, Pool};
use crate::model::networks::NicRecord;

/// Builds the metadata of a new user-data Secret.
pub(super) fn metadata(
    desired: &Desired,
    pool: &Pool,
    machine: &str,
    address: Option<&str>,
    nics: &NicRecord,
) -> Value {
    let mut metadata = manifests::user_data_metadata(desired, pool, machine);
    if let Some(address) = address {
        metadata["annotations"][labels::SERVICE_IP] = json!(address);
    }
    if !nics.nics.is_empty() {
        metadata["annotations"][labels::NETWORKS] = json!(nics.annotation());
    }
    if pool.role == Role::ControlPlane {
        metadata["annotations"][labels::API_SERVER_VERSION] = json!(desired.version);
    }
    metadata
}

/// Completes the records of machines that an earlier release created.
pub(crate) fn step(context: &Context<'_>, plan: &mut PlanBuilder) -> Flow {
    for machine in context
        .machines
        .values()
        .filter(|m| !m.adopted && !m.is_unmanaged())
    {
        let Some(secret) = machine.user_data.filter(|secret| secret.scrubbed) else {
            continue;
        };
        let mut annotations = BTreeMap::new();
        if let (None, Some(created)) = (secret.created_at, secret.meta.created) {
            annotations.insert(labels::CREATED_AT, created.to_string());
        }
        if secret.address.is_none()
            && let Some(address) = working_address(machine)
        {
            annotations.insert(labels::SERVICE_IP, address.to_owned());
        }
        if secret.version.is_none()
            && machine.role == Role::ControlPlane
            && context.matches_template(machine) == Some(true)
        {
            annotations.insert(labels::API_SERVER_VERSION, context.desired.version.clone());
        }
        let certificates = context.desired.security.effective_kubelet_certificates();
        if !secret.signed_kubelet
            && certificates.is_some()
            && context.matches_template(machine) == Some(true)
        {
            annotations.insert(labels::SIGNED_KUBELET, "true".to_owned());
        }
        if !annotations.is_empty() {
            let name = names::user_data_secret(&machine.name);
            let object = VersionedRef::new(Kind::Secret, &name, &secret.meta);
            plan.push(Action::Annotate {
                object,
                annotations,
            });
        }
    }
    Flow::Next
}

/// Returns the Service's IP if the machine works with it. A recreated Service may have another.
fn working_address<'a>(machine: &MachineView<'a>) -> Option<&'a str> {
    let address = machine.service?.cluster_ip.as_deref()?;
    let works = match machine.role {
        Role::ControlPlane => machine.peer_address() == Some(address),
        Role::Worker => machine.phase() == Phase::Ready,
    };
    works.then_some(address)
}
