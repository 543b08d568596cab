//! Describes actions for events, logs and metrics.

use super::Action;
use super::etcd::EtcdOperation;
use super::object::{Kind, Object, VersionedRef};

impl Action {
    /// Returns the action's name for events, metrics and logs.
    pub const fn kind(&self) -> &'static str {
        guestcluster_api::variant_name! { self =>
            AddFinalizer RecordTakeBack SetOwner Annotate RemoveFinalizer RecordOrdinals
            MintAuthority MintKubeconfig IssueCsiKubeconfig AnnotateNode RepairAttachment Create
            Apply WriteUserData ScrubUserData IssueToken ExtendToken DeleteToken LabelNode UpdateNode ApplyCni
            WriteConfiguration MoveEndpoint UpgradeAddons StopKubeProxy RecordDeparture SetServing
            RuleOutMigration MoveLeader MaintainEtcd Restore SetDrain KeepPods Evict DeleteNode
            RemoveEtcdMember Delete RetainDisk SetHibernated RecordPoolSizes IssueAutoscalerKubeconfig;
            Self::Credentials(action) => action.kind(),
            Self::Security(action) => action.kind(),
            Self::LoadBalancer(action) => action.kind(),
        }
    }

    /// Identifies the action across reconciles, such as `Create Service prod-cp-1`.
    pub fn id(&self) -> String {
        format!("{} {}", self.kind(), self.subject())
    }

    /// Returns whether the action can disrupt a running guest.
    pub const fn disruptive(&self) -> bool {
        matches!(
            self,
            Self::RemoveEtcdMember { .. }
                | Self::Create(Object {
                    kind: Kind::Migration,
                    ..
                })
                | Self::Delete {
                    object: VersionedRef {
                        kind: Kind::VirtualMachine | Kind::Vmi,
                        ..
                    },
                    ..
                }
        )
    }

    /// Describes the completed action for an event, such as `Created Secret prod-kubeconfig`.
    #[allow(clippy::too_many_lines, reason = "one arm for each action")]
    pub fn describe(&self) -> String {
        let done = |verb: &str| format!("{verb} {}", self.subject());
        match self {
            Self::AddFinalizer => "Added the finalizer".to_owned(),
            Self::RemoveFinalizer => "Removed the finalizer".to_owned(),
            Self::RecordOrdinals(_) => "Reserved names for new machines".to_owned(),
            Self::MintAuthority { .. }
            | Self::MintKubeconfig { former: None, .. }
            | Self::Create(_)
            | Self::WriteUserData(_) => done("Created"),
            Self::MintKubeconfig { .. } | Self::ExtendToken { .. } => done("Renewed"),
            Self::Apply(_) | Self::ApplyCni { .. } => done("Applied"),
            Self::ScrubUserData { .. } => done("Removed keys and tokens from the"),
            Self::DeleteToken { .. } | Self::DeleteNode { .. } => done("Deleted"),
            Self::Delete { why, .. } => format!("Deleted {}: {why}", self.subject()),
            Self::LabelNode { .. } => done("Labelled"),
            Self::UpdateNode(_) => done("Updated the labels and taints of"),
            Self::LoadBalancer(_)
            | Self::WriteConfiguration { .. }
            | Self::UpgradeAddons { .. } => done("Updated"),
            Self::MoveEndpoint { .. } => done("Switched joins and kube-proxy to"),
            Self::RecordDeparture { machine, why } => why.message(machine, why.description()),
            Self::SetServing {
                machine, out_since, ..
            } => match out_since {
                Some(_) => format!("Removed {machine} from the API endpoint"),
                None => format!("Added {machine} to the API endpoint"),
            },
            Self::RuleOutMigration { machine, .. } => {
                format!("Live migration of {machine} timed out: restarting it instead")
            }
            Self::MoveLeader { .. } => done("Transferred"),
            Self::MaintainEtcd(EtcdOperation::Disarm(_)) => done("Disarmed"),
            Self::MaintainEtcd(_) | Self::SetHibernated(_, None) | Self::StopKubeProxy(false) => {
                done("Started")
            }
            Self::Restore(action) => action.describe(),
            Self::Credentials(action) => action.describe(),
            Self::Security(action) => action.describe(),
            Self::SetHibernated(_, Some(_)) | Self::StopKubeProxy(true) => done("Stopped"),
            Self::SetDrain { node, since, .. } => match since {
                Some(_) => format!("Cordoned guest Node {node}"),
                None => format!("Uncordoned guest Node {node}"),
            },
            Self::KeepPods(_) => done("Kept"),
            Self::Evict { .. } => done("Requested eviction of"),
            Self::RemoveEtcdMember { .. } | Self::RepairAttachment(_) => done("Removed"),
            Self::RetainDisk { .. } => done("Retained"),
            Self::RecordTakeBack(_) => done("Took back the"),
            Self::SetOwner(_) => done("Set the owner of"),
            Self::AnnotateNode(_) | Self::Annotate { .. } => done("Annotated"),
            Self::IssueCsiKubeconfig(..)
            | Self::IssueAutoscalerKubeconfig(..)
            | Self::IssueToken { .. } => done("Issued"),
            Self::RecordPoolSizes(records) => {
                let sizes = records
                    .iter()
                    .map(|(pool, record)| format!("{pool}: {}", record.replicas));
                format!(
                    "Set the size of pool {}",
                    sizes.collect::<Vec<_>>().join(", ")
                )
            }
        }
    }

    /// Returns the target of the action, such as `Secret prod-kubeconfig`.
    #[allow(clippy::too_many_lines, reason = "one arm for each action")]
    pub fn subject(&self) -> String {
        match self {
            Self::AddFinalizer
            | Self::RemoveFinalizer
            | Self::RecordOrdinals(_)
            | Self::RecordPoolSizes(_) => "GuestCluster".to_owned(),
            Self::MintAuthority { metadata, .. }
            | Self::MintKubeconfig { metadata, .. }
            | Self::IssueAutoscalerKubeconfig(metadata, _)
            | Self::IssueCsiKubeconfig(metadata, _) => {
                format!("Secret {}", metadata["name"].as_str().unwrap_or_default())
            }
            Self::Create(object) | Self::Apply(object) => {
                format!("{} {}", object.kind.name(), object.name)
            }
            Self::RecordTakeBack(uid) => format!("objects of GuestCluster UID {uid}"),
            Self::WriteUserData(data) => format!("user-data of {}", data.machine),
            Self::ScrubUserData { machine, .. } => format!("user-data of {machine}"),
            Self::IssueToken { machine, .. } => format!("bootstrap token of {machine}"),
            Self::ExtendToken { token } | Self::DeleteToken { token } => {
                format!("bootstrap token {token}")
            }
            Self::LabelNode { node, .. } | Self::DeleteNode { node, .. } => {
                format!("guest Node {node}")
            }
            Self::AnnotateNode(change) => format!("guest Node {}", change.node),
            Self::UpdateNode(update) => format!("guest Node {}", update.node),
            Self::RepairAttachment(mismatch) => mismatch.to_string(),
            Self::StopKubeProxy(_) => "guest DaemonSet kube-proxy".to_owned(),
            Self::ApplyCni { .. } => "CNI manifests".to_owned(),
            Self::WriteConfiguration { .. } => "guest ConfigMap kubeadm-config".to_owned(),
            Self::MoveEndpoint { server } => format!("endpoint {server}"),
            Self::UpgradeAddons { version } => format!("kube-proxy and CoreDNS for {version}"),
            Self::RecordDeparture {
                machine,
                why: reason,
            } => format!("{machine}: {}", reason.as_str()),
            Self::SetServing {
                machine, out_since, ..
            } => match out_since {
                Some(_) => format!("{machine} (remove from endpoint)"),
                None => format!("{machine} (add to endpoint)"),
            },
            Self::RuleOutMigration { machine, .. } => format!("live migration of {machine}"),
            Self::MaintainEtcd(operation) => operation.to_string(),
            Self::Restore(action) => action.subject(),
            Self::Security(action) => action.subject(),
            Self::Credentials(action) => action.subject().to_owned(),
            Self::LoadBalancer(action) => action.subject(),
            Self::MoveLeader { from, to } => format!("etcd leadership from {from} to {to:x}"),
            Self::SetDrain { node, since, .. } => match since {
                Some(_) => format!("guest Node {node} (cordon)"),
                None => format!("guest Node {node} (uncordon)"),
            },
            Self::KeepPods(node) => format!("Pods without a controller on guest Node {node}"),
            Self::Evict { node, pods } => format!("{} Pods on guest Node {node}", pods.len()),
            Self::RemoveEtcdMember { id, machine } => format!("etcd member {id:x} of {machine}"),
            Self::Delete { object, .. }
            | Self::RetainDisk { object, .. }
            | Self::SetOwner(object)
            | Self::SetHibernated(object, _)
            | Self::Annotate { object, .. } => {
                format!("{} {}", object.kind.name(), object.name)
            }
        }
    }
}
