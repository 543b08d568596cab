//! Actions of a plan, carried out one by one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use guestcluster_bridge::capi as names;
use guestcluster_bridge::serve::{Action, Owner, Plan, Seen};
use guestcluster_foreign::capk::{KubevirtCluster, KubevirtMachine};
use guestcluster_foreign::core::SlimService;
use guestcluster_foreign::kubevirt::{VirtualMachine, VirtualMachineInstance};
use guestcluster_shell::NamespacedName;
use guestcluster_shell::clock::{Instant, monotonic};
use guestcluster_shell::error::{Class, Classify};
use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt;
use kube::core::PartialObjectMeta;
use serde_json::{Value, json};

use super::memory::Memory;
use super::observe::{place_of, place_of_service};
use super::site::{Namespaced, Site};
use super::{ACTION, Context};
use crate::error::Error;
use crate::guest_api::{GuestApi, Way};

impl Context {
    /// Carries a plan out. What fails holds up its own machine and no other: it is answered at the end.
    pub(super) async fn execute(
        &self,
        key: &NamespacedName,
        (seen, plan): (&Seen, &Plan),
        memory: &mut Memory,
    ) -> Result<Vec<&'static str>, Error> {
        let (mut done, mut failed, mut failure) = (Vec::new(), BTreeSet::new(), None);
        for action in &plan.actions {
            if failed.contains(&action.machine()) {
                continue;
            }
            if !self.leader.allows(monotonic(), ACTION) {
                return Err(Error::NotLeading.after(done.len()));
            }
            match Box::pin(self.carry_out(key, (seen, action), memory)).await {
                Ok(()) => done.push(action.kind()),
                Err(error) => {
                    // Upkeep of an existing VM's Secret must not block its eviction.
                    let is_upkeep = is_secret_upkeep(seen, action);
                    if !is_upkeep {
                        failed.insert(action.machine());
                    }
                    let refused = if is_upkeep {
                        &mut memory.restore_refused
                    } else {
                        &mut memory.refused
                    };
                    if !remember(action, &error, refused) {
                        failure.get_or_insert(error);
                    }
                }
            }
        }
        match failure {
            Some(error) => Err(error.after(done.len())),
            None => Ok(done),
        }
    }

    #[allow(clippy::too_many_lines, reason = "one arm for each action")]
    async fn carry_out(
        &self,
        key: &NamespacedName,
        (seen, action): (&Seen, &Action),
        memory: &mut Memory,
    ) -> Result<(), Error> {
        match action {
            Action::AddFinalizer(owner) => self.finalizer(key, (seen, owner), true).await,
            Action::RemoveFinalizer(owner) => self.finalizer(key, (seen, owner), false).await,
            Action::SetInfraSecret { machine, secret } => {
                let object = machine_of(seen, machine)?;
                let value = json!(secret);
                self.set(key, object, ("infraClusterSecretRef", value))
                    .await
            }
            Action::ApplyService(body) => {
                let site = self.site_of(key, (seen, action))?;
                let placed = (namespace_of(body), body);
                site.apply::<SlimService, _>(key, placed).await?;
                memory.refused.remove("");
                Ok(())
            }
            Action::DeleteService(target) => {
                let site = self.site_of(key, (seen, action))?;
                site.delete::<SlimService>(key, target).await
            }
            Action::DeleteExtra { kind, target } => self.delete_extra(key, (*kind, target)).await,
            Action::SetEndpoint(endpoint) => {
                let infra = infra_of(key, seen)?;
                let value = json!({ "host": endpoint.host, "port": endpoint.port });
                self.set(key, infra, ("controlPlaneEndpoint", value)).await
            }
            Action::KeepAddress(address) => {
                let infra = infra_of(key, seen)?;
                self.annotate(key, infra, (names::SERVICE_ADDRESS, address))
                    .await
            }
            Action::KeepNodePort(port) => {
                let infra = infra_of(key, seen)?;
                self.annotate(key, infra, (names::SERVICE_NODE_PORT, &port.to_string()))
                    .await
            }
            Action::ForgetZones => {
                let infra = infra_of(key, seen)?;
                self.forget(key, infra, &["failureDomains"]).await
            }
            Action::ForgetFailure { machine } => {
                let machine = machine_of(seen, machine)?;
                let fields = ["failureReason", "failureMessage"];
                self.forget(key, machine, &fields).await
            }
            Action::SetProviderId { machine, id } => {
                let object = machine_of(seen, machine)?;
                self.set(key, object, ("providerID", json!(id))).await
            }
            Action::WriteUserData { machine, .. } | Action::ScrubUserData { machine, .. } => {
                let site = self.site_of(key, (seen, action))?;
                self.write_user_data(key, (&site, action)).await?;
                memory.restore_refused.remove(machine);
                Ok(())
            }
            Action::RecordJoin {
                machine,
                joined,
                address,
            } => {
                let record = json!({ names::JOINED: joined, names::KNOWN_ADDRESS: address });
                let patch = json!({ "metadata": { "annotations": record } });
                self.merge(key, machine_of(seen, machine)?, (names::JOINED, patch))
                    .await
            }
            Action::DeleteUserData { secret, .. } => {
                let site = self.site_of(key, (seen, action))?;
                site.delete::<PartialObjectMeta<Secret>>(key, secret).await
            }
            Action::CreateVm { machine, body } => {
                let site = self.site_of(key, (seen, action))?;
                let placed = (namespace_of(body), body);
                site.create::<VirtualMachine, _>(key, placed).await?;
                memory.refused.remove(machine);
                Ok(())
            }
            Action::DeleteVm(target) => {
                let site = self.site_of(key, (seen, action))?;
                site.delete::<VirtualMachine>(key, target).await?;
                memory.refused.remove(&target.name);
                Ok(())
            }
            Action::DeleteInstance(target) => {
                let site = self.site_of(key, (seen, action))?;
                site.delete::<VirtualMachineInstance>(key, target).await?;
                memory.refused.remove(&target.name);
                Ok(())
            }
            Action::SetNodeProviderId { .. } | Action::SetDrain { .. } | Action::Evict { .. } => {
                // What the guest says next is another answer.
                memory.guest = None;
                self.change_guest(key, action, memory).await
            }
        }
    }

    /// Where an action takes effect that is for a virtual machine or for the Service.
    fn site_of(
        &self,
        key: &NamespacedName,
        (seen, action): (&Seen, &Action),
    ) -> Result<Arc<Site>, Error> {
        let infra = seen.infra.as_ref();
        let place = match action.machine() {
            Some(name) => place_of(key, infra, machine_of(seen, name)?),
            None => infra.and_then(|infra| place_of_service(key, infra)),
        };
        self.site(key, place.as_ref()).map_err(Error::Gone)
    }

    async fn finalizer(
        &self,
        key: &NamespacedName,
        (seen, owner): (&Seen, &Owner),
        add: bool,
    ) -> Result<(), Error> {
        match owner {
            Owner::Cluster => {
                let infra = infra_of(key, seen)?;
                self.hold(key, infra, (names::CLUSTER_FINALIZER, add)).await
            }
            Owner::Machine(name) => {
                let machine = machine_of(seen, name)?;
                self.hold(key, machine, (names::MACHINE_FINALIZER, add))
                    .await
            }
        }
    }

    async fn hold<K: Namespaced>(
        &self,
        key: &NamespacedName,
        object: &K,
        (finalizer, add): (&str, bool),
    ) -> Result<(), Error> {
        let api = self.here.api::<K>(&key.namespace);
        let written = if add {
            self.writer.add_finalizer(&api, object, finalizer).await?
        } else {
            self.writer
                .remove_finalizer(&api, object, finalizer)
                .await?
        };
        let Some(written) = written else {
            return Ok(());
        };
        // Without finalizers the server has removed the object instead of changing it.
        if !add && written.finalizers().is_empty() && written.meta().deletion_timestamp.is_some() {
            self.ledger.removed(key, &written, monotonic());
        } else {
            self.ledger.wrote(key, &written, monotonic());
        }
        Ok(())
    }

    async fn change_guest(
        &self,
        key: &NamespacedName,
        action: &Action,
        memory: &mut Memory,
    ) -> Result<(), Error> {
        let name = names::kubeconfig_secret(&key.name);
        let secret = self
            .stores
            .secrets
            .get(&NamespacedName::new(&key.namespace, &name));
        let version = secret
            .and_then(|secret| secret.resource_version())
            .unwrap_or_default();
        let client = self.guests.client(key, (&name, &version)).await?;
        let guest = GuestApi {
            way: Way::Client(client),
            calls: &self.guest_calls,
        };
        match action {
            Action::SetNodeProviderId { node, uid, id } => {
                guest.set_provider_id(node, uid, id).await
            }
            Action::SetDrain { node, uid, since } => guest.set_drain(node, uid, *since).await,
            Action::Evict { pods, .. } => {
                for pod in pods {
                    let refused = guest.evict(pod).await?;
                    match refused {
                        Some(why) => memory.refusals.insert(pod.uid.clone(), (monotonic(), why)),
                        None => memory.refusals.remove(&pod.uid),
                    };
                }
                Ok(())
            }
            _ => Ok(()),
        }
    }
}

fn namespace_of(body: &Value) -> &str {
    let namespace = body.pointer("/metadata/namespace").and_then(Value::as_str);
    namespace.unwrap_or_default()
}

fn infra_of<'a>(key: &NamespacedName, seen: &'a Seen) -> Result<&'a KubevirtCluster, Error> {
    let infra = seen.infra.as_ref();
    infra.ok_or_else(|| gone("KubevirtCluster", &key.name))
}

fn machine_of<'a>(seen: &'a Seen, name: &str) -> Result<&'a KubevirtMachine, Error> {
    let machine = seen.machines.get(name).map(|machine| &machine.object);
    machine.ok_or_else(|| gone("KubevirtMachine", name))
}

fn is_secret_upkeep(seen: &Seen, action: &Action) -> bool {
    let machine = action.machine().and_then(|name| seen.machines.get(name));
    matches!(
        action,
        Action::WriteUserData { .. } | Action::ScrubUserData { .. }
    ) && machine.is_some_and(|machine| machine.vm.is_some())
}

/// Keeps what is in the way of a virtual machine or the Service, which their status tells. Whether it was that.
fn remember(
    action: &Action,
    error: &Error,
    refused: &mut BTreeMap<String, (Instant, String)>,
) -> bool {
    let is_refusal = matches!(error.class(), Class::Rejected | Class::Denied);
    let is_told = match action {
        Action::CreateVm { .. }
        | Action::DeleteVm(_)
        | Action::DeleteInstance(_)
        | Action::ApplyService(_) => is_refusal,
        // A Secret that is not there, or lacks its key, is for a person to make.
        Action::WriteUserData { .. } => {
            is_refusal || matches!(error, Error::NoSecret(_) | Error::Gone(_))
        }
        _ => false,
    };
    if is_told {
        let whose = action.machine().unwrap_or_default().to_owned();
        refused.insert(whose, (monotonic(), error.explain()));
    }
    is_told
}

fn gone(kind: &str, name: &str) -> Error {
    Error::Gone(format!("{kind} {name} is gone"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_first_boot_document_that_cannot_be_written_is_told_of_its_machine() {
        let write = Action::WriteUserData {
            machine: "w".to_owned(),
            namespace: "ns".to_owned(),
            bootstrap: "w-boot".to_owned(),
            ssh_keys: Some("keys".to_owned()),
        };
        let mut memory = Memory::default();
        assert!(!remember(&write, &Error::NotLeading, &mut memory.refused));
        let missing = Error::NoSecret("keys".to_owned());
        assert!(remember(&write, &missing, &mut memory.refused));
        assert!(memory.refused["w"].1.contains("keys"));
    }
}
