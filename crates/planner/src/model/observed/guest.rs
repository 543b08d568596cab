//! State read from the guest's API and etcd.

use std::collections::{BTreeMap, BTreeSet};

use guestcluster_capacity::Quantity;
use k8s_openapi::jiff::Timestamp;

use super::etcd::{AlarmKind, EtcdAlarm, EtcdDatabase};
use crate::model::access::Grants;
use crate::model::keys::Keys;

/// State read from the guest API.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Guest {
    /// Nodes by name.
    pub nodes: BTreeMap<String, GuestNode>,
    /// Ids of bootstrap tokens, with their expiry.
    pub tokens: BTreeMap<String, Option<Timestamp>>,
    /// Digest of the applied CNI manifests.
    pub cni: Option<String>,
    /// Digest of kubeadm-config. `None` until the operator first updates it.
    pub configuration: Option<String>,
    /// API endpoint that joins and kube-proxy use, as `host:port`.
    pub server: Option<String>,
    /// Revision of the last add-on upgrade.
    pub addons: Option<String>,
    /// kube-proxy's Pods. `None` if there is no DaemonSet that replaces them by itself.
    pub kube_proxy: Option<PodCounts>,
    /// Whether the operator has stopped kubeadm's DaemonSet kube-proxy, if the guest has that.
    pub is_kube_proxy_stopped: Option<bool>,
    /// The group that the operator's ClusterRoleBinding makes administrators.
    pub admin_group: Option<String>,
    /// What the ClusterRoleBindings of `spec.security.groupBindings` grant.
    pub group_bindings: Grants,
    /// The keys whose CAs `cluster-info` publishes.
    pub published_keys: Keys,
    /// The keys of the last rotation that was cleaned up after.
    pub retired_keys: Keys,
    /// Pods to evict, for each Node that the operator cordoned.
    pub pods: BTreeMap<String, Vec<GuestPod>>,
}

/// The progress of a DaemonSet's rollout.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PodCounts {
    /// Nodes that should run a Pod.
    pub desired: u32,
    /// Nodes whose Pod has the current template.
    pub updated: u32,
    /// Nodes whose Pod is available.
    pub available: u32,
}

/// A guest Pod that a drain must evict.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[allow(clippy::struct_excessive_bools, reason = "independent facts")]
pub struct GuestPod {
    /// Namespace.
    pub namespace: String,
    /// Name.
    pub name: String,
    /// UID.
    pub uid: String,
    /// The Pod is terminating.
    pub deleting: bool,
    /// Why its last eviction was refused.
    pub refused: Option<String>,
    /// No eviction was attempted in the last few seconds.
    pub due: bool,
    /// No controller would recreate it, and no PodDisruptionBudget covers it.
    pub standalone: bool,
    /// No other Node may take it, so it waits while the eviction of another Pod is refused.
    pub goes_last: bool,
}

impl GuestPod {
    /// Describes the first few refused evictions.
    pub fn eviction_errors(pods: &[Self]) -> Option<String> {
        let describe = |pod: &Self| {
            let reason = pod.refused.as_ref()?;
            Some(format!("{}/{}: {reason}", pod.namespace, pod.name))
        };
        let errors: Vec<String> = pods.iter().filter_map(describe).take(3).collect();
        (!errors.is_empty()).then(|| errors.join("; "))
    }
}

/// A guest PV that holds data, and that only certain machines can use.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LocalVolume {
    /// Name.
    pub name: String,
    /// Its PVC, as `namespace/name`. `None` once that is deleted and the PV's policy is `Retain`.
    pub claim: Option<String>,
    /// The machines that its node affinity names, whether they exist or not.
    pub machines: BTreeSet<String>,
}

/// A Node of the guest.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct GuestNode {
    /// UID.
    pub uid: String,
    /// The Node is Ready.
    pub ready: bool,
    /// The kubelet's message while the Node is not ready.
    pub problem: Option<String>,
    /// The kubelet's version, such as `v1.36.3`.
    pub kubelet_version: String,
    /// The size of the kubelet's filesystem, if it is reported.
    pub ephemeral_storage: Option<Quantity>,
    /// Labels.
    pub labels: BTreeMap<String, String>,
    /// Keys of its taints.
    pub taints: BTreeSet<String>,
    /// The Node is cordoned.
    pub unschedulable: bool,
    /// When the operator started draining it.
    pub drained_since: Option<Timestamp>,
    /// Why a drain would not finish, if it would also leave Pods without a Node.
    pub drain_blocker: Option<String>,
    /// `spec.providerID`.
    pub provider_id: Option<String>,
    /// It has the annotation `cluster.x-k8s.io/delete-machine`.
    pub delete_first: bool,
    /// Its taints, as `key=value:effect`.
    pub full_taints: BTreeSet<String>,
    /// Value of the `guestcluster.dev/from-pool` annotation.
    pub from_pool: Option<String>,
    /// Value of the `cluster.x-k8s.io/cluster-namespace` annotation.
    pub vm_namespace: Option<String>,
    /// When the operator last started to wait for its volumes to detach.
    pub detaching_since: Option<Timestamp>,
    /// When a kubelet last wrote its status, by the machine's clock.
    pub last_heartbeat: Option<Timestamp>,
}

/// The guest's etcd.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Etcd {
    /// Members; a member that was added and has not started has an empty name.
    pub members: Vec<EtcdMember>,
    /// ID of the leader.
    pub leader: Option<u64>,
    /// Active alarms.
    pub alarms: Vec<EtcdAlarm>,
    /// Revision of the key-value store.
    pub revision: u64,
}

impl Etcd {
    /// Returns whether any member has this alarm.
    pub fn has_alarm(&self, kind: AlarmKind) -> bool {
        self.alarms.iter().any(|alarm| alarm.kind == kind)
    }

    pub(crate) fn databases(&self) -> impl Iterator<Item = EtcdDatabase> {
        self.members.iter().filter_map(|member| member.database)
    }
}

/// A member of etcd.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct EtcdMember {
    /// ID.
    pub id: u64,
    /// Name, that of its machine; empty if it has not started yet.
    pub name: String,
    /// Peer URLs, which hold the machine's Service address.
    pub peer_urls: Vec<String>,
    /// Not a voter yet.
    pub learner: bool,
    /// The member responded to a direct probe, has a leader and is not corrupt.
    pub healthy: bool,
    /// etcd's leader hears nothing from it. Probed only during a failover.
    pub disconnected: bool,
    /// Its database, if known.
    pub database: Option<EtcdDatabase>,
    /// Its etcd release, such as `3.5.24`, if it responded.
    pub version: Option<String>,
}
