//! Maps each Machine to its VM, Node and etcd member.
//!
//! Objects are matched by reference. Equal names are checked later, never assumed.

use guestcluster_api::labels::Role;
use guestcluster_planner::observed::Probe;
use serde::Serialize;
use serde_json::Value;

use super::observed::{Kind, Observed, label, name};
use crate::capi;
use crate::import::value::text;

/// One machine of the Cluster and its related objects.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Member {
    /// The Machine.
    pub machine: String,
    /// `control-plane` or `worker`.
    pub role: &'static str,
    /// Its KubeadmControlPlane or MachineDeployment; `None` for a standalone Machine.
    pub pool: Option<String>,
    /// Its KubevirtMachine.
    pub infrastructure: String,
    /// Its KubeadmConfig, if it uses the kubeadm bootstrap provider.
    pub bootstrap: Option<String>,
    /// Its user-data Secret, once the Machine names bootstrap data.
    pub user_data: Option<String>,
    /// Its VM, if one exists.
    pub vm: Option<String>,
    /// Phase of its VMI.
    pub instance: Option<String>,
    /// UID of its VMI, which changes on restart.
    pub instance_uid: Option<String>,
    /// Host that it runs on.
    pub host: Option<String>,
    /// The Node in the Machine's `nodeRef`.
    pub node: Option<String>,
    /// Its etcd member.
    pub etcd: Option<String>,
    /// Whether the guest was reachable, so `etcd: None` means no member.
    pub etcd_known: bool,
}

impl Member {
    /// Returns whether this is a control-plane machine.
    pub fn is_control_plane(&self) -> bool {
        self.role == Role::ControlPlane.as_str()
    }

    /// Returns the bootstrap Secret from which CAPK derives the user-data.
    pub(super) fn bootstrap_secret(&self) -> Option<&str> {
        let name = self.user_data.as_deref()?;
        name.strip_suffix(capi::USER_DATA)
    }
}

/// Lists the Cluster's machines: control plane first, then by pool and name.
pub fn inventory(observed: &Observed) -> Vec<Member> {
    let mut members: Vec<_> = observed
        .own(Kind::Machine)
        .map(|machine| member(observed, machine))
        .collect();
    members.sort_by_key(|member| {
        (
            !member.is_control_plane(),
            member.pool.clone(),
            member.machine.clone(),
        )
    });
    members
}

fn member(observed: &Observed, machine: &Value) -> Member {
    let infrastructure = text(machine, "/spec/infrastructureRef/name").unwrap_or_default();
    let is_control_plane = label(machine, capi::CONTROL_PLANE_MACHINE).is_some();
    let uses_kubeadm = machine["spec"]["bootstrap"]["configRef"]["kind"] == "KubeadmConfig";
    let vm = observed.named(Kind::VirtualMachine, &infrastructure);
    let vmi = observed.named(Kind::VirtualMachineInstance, &infrastructure);
    let vmi_field = |path: &str| vmi.and_then(|vmi| text(vmi, path));
    let node = text(machine, "/status/nodeRef/name");
    let guest = observed.guest.known();
    let etcd = guest.and_then(|guest| {
        let pod = guest
            .etcd
            .iter()
            .find(|pod| Some(&pod.node) == node.as_ref());
        pod?.member.clone()
    });
    Member {
        machine: name(machine).to_owned(),
        role: if is_control_plane {
            Role::ControlPlane.as_str()
        } else {
            Role::Worker.as_str()
        },
        pool: pool(machine, is_control_plane),
        bootstrap: text(machine, "/spec/bootstrap/configRef/name").filter(|_| uses_kubeadm),
        user_data: text(machine, "/spec/bootstrap/dataSecretName")
            .map(|secret| capi::user_data_secret(&secret)),
        vm: vm.map(|vm| name(vm).to_owned()),
        instance: vmi_field("/status/phase"),
        instance_uid: vmi_field("/metadata/uid"),
        host: vmi_field("/status/nodeName"),
        node,
        etcd,
        etcd_known: matches!(observed.guest, Probe::Known(_)),
        infrastructure,
    }
}

fn pool(machine: &Value, is_control_plane: bool) -> Option<String> {
    if !is_control_plane {
        return label(machine, capi::DEPLOYMENT).map(str::to_owned);
    }
    let owners = machine["metadata"]["ownerReferences"].as_array()?;
    let owner = owners
        .iter()
        .find(|owner| owner["kind"] == Kind::KubeadmControlPlane.as_str())?;
    text(owner, "/name")
}
