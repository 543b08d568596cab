//! Simulates hibernation, revocation and rotation, and checks their invariants.

use guestcluster_api::labels::{self, Role};
use guestcluster_api::names;
use guestcluster_planner::model::action::{CaKind, CredentialsAction, Kind, VersionedRef};
use guestcluster_planner::model::keys::Keys;
use guestcluster_planner::model::observed::{EtcdMaintenance, Rewrite, Secret};
use k8s_openapi::jiff::Timestamp;
use serde_json::Value;

use super::World;
use super::kubevirt::role_of;

/// Copies what the planner reads about credentials from a Secret's metadata.
pub(super) fn set_credentials(secret: &mut Secret, metadata: &Value) {
    let annotation = |key: &str| metadata["annotations"][key].as_str().map(str::to_owned);
    secret.keys = Keys::parse(metadata["labels"][labels::KEYS].as_str());
    secret.admin_group = annotation(labels::ADMIN_GROUP);
    secret.signed_kubelet = annotation(labels::SIGNED_KUBELET).is_some();
    secret.stands_in_for = annotation(labels::STANDS_IN_FOR);
    secret.failure_domain = annotation(labels::FAILURE_DOMAIN);
}

fn trusts(keys: Keys, generation: u32) -> bool {
    keys.signing == generation || keys.other == Some(generation)
}

impl World {
    pub(super) fn set_hibernated(
        &mut self,
        vm: &VersionedRef,
        since: Option<Timestamp>,
    ) -> Result<(), String> {
        let has_worker = self
            .objects
            .vmis
            .keys()
            .any(|name| role_of(name) == Role::Worker);
        if since.is_some() && role_of(&vm.name) == Role::ControlPlane && has_worker {
            self.invariants
                .violate(format!("{} was stopped before the workers", vm.name));
        }
        let live = self.objects.vms.get_mut(&vm.name).ok_or("no such VM")?;
        live.run_strategy = Some(since.map_or("Always", |_| "Halted").to_owned());
        live.hibernated_at = since;
        self.touch(Kind::VirtualMachine, &vm.name);
        Ok(())
    }

    pub(super) fn act_on_credentials(&mut self, action: &CredentialsAction) -> Result<(), String> {
        if let CredentialsAction::RotateKeys(keys) = action {
            self.check_rotation(*keys);
            for ca in CaKind::ALL.into_iter().chain([CaKind::EncryptionKey]) {
                let name = ca.secret(self.cluster_name());
                if let Some(secret) = self.objects.secrets.get_mut(&name) {
                    secret.keys = *keys;
                }
            }
            return Ok(());
        }
        if let CredentialsAction::SetEndpoint {
            service,
            selects,
            digest,
        } = action
        {
            self.objects
                .services
                .get_mut(&service.name)
                .ok_or("no such Service")?
                .manifest_digest = Some(digest.clone());
            self.revocations.is_endpoint_closed = *selects != labels::ENDPOINT_SERVING;
            self.touch(service.kind, &service.name);
            return Ok(());
        }
        self.reach_guest()?;
        match action {
            CredentialsAction::BindAdmins(binding) => {
                self.guest.admin_group = binding["subjects"][0]["name"].as_str().map(str::to_owned);
            }
            CredentialsAction::UnbindGroups(allowed) => self.unbind_groups(allowed),
            CredentialsAction::PublishKeys(keys) => self.guest.published_keys = *keys,
            CredentialsAction::RewriteSecrets(keys) => {
                self.check_rewrite();
                let restore = self.restore().map(|own| own.request.id);
                let rewritten = Some(Rewrite {
                    keys: *keys,
                    restore,
                    revision: self.next_id(),
                });
                self.etcd_maintenance = EtcdMaintenance {
                    rewritten,
                    ..EtcdMaintenance::default()
                };
            }
            CredentialsAction::RetireKeys(keys) => {
                self.note_retired();
                self.guest.retired_keys = *keys;
            }
            _ => return Err("not simulated".to_owned()),
        }
        Ok(())
    }

    /// New machines must be able to talk to every machine that may still run. A worker accepts a
    /// generation that it does not know, because that is cross-signed.
    fn check_rotation(&mut self, new: Keys) {
        let conflict = self.objects.vms.iter().find(|(name, vm)| {
            let secret = self.objects.secrets.get(&names::user_data_secret(name));
            let own = secret.map_or_default(|secret| secret.keys);
            let may_have_certificate = |generation: u32| !own.swapped || trusts(new, generation);
            let is_accepted = trusts(new, own.signing)
                && (role_of(name) == Role::Worker || trusts(own, new.signing))
                // Such a worker may have its certificate from either generation.
                && (own.serial > 0 || own.other.is_none_or(may_have_certificate));
            !is_accepted && !vm.meta.deleting && self.status().initialised
        });
        if let Some((name, _)) = conflict {
            self.invariants
                .violate(format!("{name} cannot work with the keys {new}"));
        }
    }
}
