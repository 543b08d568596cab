//! Dependencies between the actions of one plan.
//!
//! Most actions have none, because a step is planned only after its prerequisite was observed.

use guestcluster_api::{labels, names};

use super::credentials::CredentialsAction;
use super::object::Kind;
use super::{Action, FirstBoot};

impl Action {
    /// Returns the machine whose VMI must still be the observed one. These writes have no
    /// precondition that could say so.
    pub fn needs_same_vmi(&self) -> Option<&str> {
        match self {
            Self::RemoveEtcdMember { machine, .. } => Some(machine),
            Self::Create(object) if object.kind == Kind::Migration => {
                object.body["spec"]["vmiName"].as_str()
            }
            _ => None,
        }
    }

    /// Returns whether this action must be skipped if `earlier` failed or was skipped.
    pub fn depends_on(&self, earlier: &Self) -> bool {
        let same_machine = || self.machine().is_some() && self.machine() == earlier.machine();
        match (earlier, self) {
            (Self::AddFinalizer | Self::RecordOrdinals(_) | Self::RecordDeparture { .. }, _)
            | (_, Self::RemoveFinalizer)
            | (Self::MintAuthority { .. }, Self::MintKubeconfig { .. } | Self::WriteUserData(_))
            // The kubeconfig records which endpoint is in use.
            | (Self::MintKubeconfig { .. }, Self::MoveEndpoint { .. })
            // The endpoint opens only to a guest that has the current bindings.
            | (Self::Credentials(CredentialsAction::BindAdmins(_) | CredentialsAction::UnbindGroups(_)), Self::Credentials(CredentialsAction::SetEndpoint { .. }))
            // Scrubbing ends the attempts to revoke the token.
            | (Self::DeleteToken { .. }, Self::ScrubUserData { .. }) => true,
            // A worker's kubelet keeps the endpoint that it finds when it joins.
            (Self::MoveEndpoint { .. }, Self::WriteUserData(data)) => data.boot == FirstBoot::JoinWorker,
            // A new guest does not start without its isolation.
            (Self::Apply(object), Self::WriteUserData(data)) if object.kind == Kind::NetworkPolicy => {
                data.boot == FirstBoot::Init
            }
            (Self::Create(_), Self::WriteUserData(_)) => same_machine(),
            (Self::Create(_) | Self::WriteUserData(_), Self::Create(object)) => {
                object.kind == Kind::VirtualMachine && same_machine()
            }
            // A disk without user-data counts as one that never booted.
            (Self::Delete { object: disk, .. } | Self::RetainDisk { object: disk, .. }, Self::Delete { object, .. })
                if (disk.kind, object.kind) == (Kind::DataVolume, Kind::Secret) =>
            {
                let mut dashes = disk.name.match_indices('-');
                dashes.any(|(end, _)| names::user_data_secret(&disk.name[..end]) == object.name)
            }
            // A machine is forgotten with its Service, which would leak the EndpointSlice.
            (Self::Delete { object: first, .. }, Self::Delete { object, .. }) => first.name == object.name,
            _ => self.disruptive() && same_machine(),
        }
    }

    /// Returns the machine that the action creates or takes down.
    fn machine(&self) -> Option<&str> {
        match self {
            Self::Create(object) => object.body["metadata"]["labels"][labels::MACHINE].as_str(),
            Self::WriteUserData(data) => Some(&data.machine),
            Self::Delete { object, .. } => Some(&object.name),
            Self::SetServing { machine, .. }
            | Self::RemoveEtcdMember { machine, .. }
            | Self::MoveLeader { from: machine, .. }
            | Self::SetDrain { node: machine, .. } => Some(machine),
            _ => None,
        }
    }
}
