//! Maps each Machine to its VM, Node and etcd member.
//!
//! Objects are matched by reference. Equal names are checked later, never assumed.

use guestcluster_api::labels::Role;
use guestcluster_planner::model::observed::Probe;
use serde::Serialize;
use serde_json::Value;

use super::convert::owned_templates;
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
    members.sort_by_key(|m| (!m.is_control_plane(), m.pool.clone(), m.machine.clone()));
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
    let mut pods = observed.guest.known().into_iter().flat_map(|g| &g.etcd);
    let etcd_pod = pods.find(|pod| Some(&pod.node) == node.as_ref());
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
        etcd: etcd_pod.and_then(|pod| pod.member.clone()),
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

/// Lists Cluster API and CAPK objects, dependents first so that none is garbage-collected. Workers
/// precede the control plane as a precaution.
pub(super) fn deletion_order<'a>(observed: &'a Observed, members: &[Member]) -> Vec<&'a Value> {
    let find_all = |kind, name: fn(&Member) -> Option<&str>| {
        let names = members.iter().rev().filter_map(name);
        names
            .filter_map(|name| observed.named(kind, name))
            .collect::<Vec<_>>()
    };
    let mut objects = find_all(Kind::KubevirtMachine, |member| Some(&member.infrastructure));
    objects.extend(find_all(Kind::KubeadmConfig, |m| m.bootstrap.as_deref()));
    objects.extend(find_all(Kind::Machine, |m| Some(&m.machine)));
    objects.extend(observed.own(Kind::MachineSet));
    objects.extend(observed.own(Kind::MachineDeployment));
    objects.extend(observed.own(Kind::MachineHealthCheck));
    objects.extend(observed.control_plane());
    objects.extend(owned_templates(observed));
    objects.extend(observed.infrastructure());
    objects.extend(observed.cluster());
    objects
}

/// Returns the name of the Secret with CAPK's generated SSH keys.
pub(super) fn ssh_keys_secret(infrastructure: &Value) -> String {
    format!("{}-ssh-keys", name(infrastructure))
}
