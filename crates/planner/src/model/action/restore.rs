//! The actions of a restore.

use guestcluster_api::restore::{RestoreStatus, SnapshotTask};
use serde_json::Value;

use super::object::{Object, VersionedRef};

/// An action of a restore.
#[derive(Clone, Debug, PartialEq)]
pub enum RestoreAction {
    /// Write `status.restore`.
    Record(Box<RestoreStatus>),
    /// Create the snapshot server's Secret with this metadata.
    CreateSecret(Value),
    /// Create the snapshot server's Pod.
    StartServer(Box<SnapshotTask>),
    /// Delete the snapshot server's Pod with this UID.
    DeleteServer(String),
    /// Make this machine send its etcd database when it boots, by changing this user-data Secret.
    RequestDatabase(String, VersionedRef),
    /// Restart flannel's Pods, once for the restore with this ID.
    RestartFlannel(u32),
    /// Set a VM's `runStrategy`. Only its UID is a precondition.
    SetRunStrategy(VersionedRef, &'static str),
    /// Create this DataVolume, with the class, modes and size of the PVC that it clones.
    CloneVolume(Object),
}

impl RestoreAction {
    pub(crate) fn subject(&self) -> String {
        match self {
            Self::Record(restore) => format!("status of restore {}", restore.request.id),
            Self::CreateSecret(_) => "Secret of the snapshot server".to_owned(),
            Self::StartServer(_) | Self::DeleteServer(_) => "Pod of the snapshot server".to_owned(),
            Self::RequestDatabase(_, secret) => format!("Secret {}", secret.name),
            Self::RestartFlannel(_) => "guest DaemonSet kube-flannel".to_owned(),
            Self::SetRunStrategy(vm, _) => format!("VirtualMachine {}", vm.name),
            Self::CloneVolume(volume) => format!("DataVolume {}", volume.name),
        }
    }

    pub(crate) fn describe(&self) -> String {
        match self {
            Self::Record(restore) => match &restore.message {
                Some(error) => format!("Restore {} failed: {error}", restore.request.id),
                None => format!(
                    "Restore {} is in phase {:?}",
                    restore.request.id, restore.phase
                ),
            },
            Self::CreateSecret(_) | Self::StartServer(_) => {
                format!("Created the {}", self.subject())
            }
            Self::CloneVolume(_) => format!("Created {}", self.subject()),
            Self::DeleteServer(_) => format!("Deleted the {}", self.subject()),
            Self::RequestDatabase(machine, _) => format!("Asked {machine} for its etcd database"),
            Self::RestartFlannel(_) => format!("Restarted {}", self.subject()),
            Self::SetRunStrategy(_, strategy) => format!("Set {} to {strategy}", self.subject()),
        }
    }
}
