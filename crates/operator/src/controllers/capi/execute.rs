//! Executes the actions of a provider plan.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use guestcluster_api::labels::managers;
use guestcluster_api::names::secrets;
use guestcluster_cluster_api::capi as names;
use guestcluster_cluster_api::serve::action::{Action, Owner, Plan};
use guestcluster_cluster_api::serve::observed::Observed;
use guestcluster_external_apis::capk::{KubevirtCluster, KubevirtMachine};
use guestcluster_external_apis::core::SlimService;
use guestcluster_external_apis::kubevirt::{VirtualMachine, VirtualMachineInstance};
use guestcluster_runtime::apply::Writer;
use guestcluster_runtime::clock::{Instant, monotonic};
use guestcluster_runtime::error::{Class, Classify};
use guestcluster_runtime::store::NamespacedName;
use k8s_openapi::api::core::v1::Secret;
use kube::ResourceExt;
use kube::core::PartialObjectMeta;
use serde_json::{Value, json};

use super::Context;
use super::infra_cluster::InfraCluster;
use super::observe::{machine_location, service_location};
use super::state::ClusterState;
use crate::error::Error;
use crate::guest::api::{Connection, GuestApi};
use crate::guest::patient;
use crate::infra_api::Namespaced;

impl Context {
    /// Executes a plan. A failure blocks only its own machine and is returned at the end.
    pub(super) async fn execute(
        &self,
        key: &NamespacedName,
        observed: &Observed,
        plan: &Plan,
        state: &mut ClusterState,
    ) -> Result<Vec<&'static str>, Error> {
        let (mut done, mut failed, mut failure) = (Vec::new(), BTreeSet::new(), None);
        let started = monotonic();
        for action in &plan.actions {
            if let Some(wait) = state.delay(action, started, monotonic()) {
                self.queue.add_after(key.clone(), wait);
                failed.insert(action.machine());
            }
            if failed.contains(&action.machine()) {
                continue;
            }
            self.leader
                .check()
                .map_err(|error| error.after(done.len()))?;
            match Box::pin(self.execute_action(key, observed, action, state)).await {
                Ok(()) => {
                    state.failed_writes.record(&action.id(), None, monotonic());
                    done.push(action.kind());
                }
                Err(error) => {
                    // Upkeep of an existing VM's Secret must not block its eviction.
                    let is_upkeep = is_secret_upkeep(observed, action);
                    if !is_upkeep {
                        failed.insert(action.machine());
                    }
                    let refused = if is_upkeep {
                        &mut state.restore_rejections
                    } else {
                        &mut state.rejections
                    };
                    if !record_rejection(action, &error, refused) {
                        let (id, time) = (action.id(), monotonic());
                        state.failed_writes.record(&id, Some(&error), time);
                        if let Some(wait) = state.failed_writes.backoff(&id, time) {
                            self.queue.add_after(key.clone(), wait);
                        }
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
    async fn execute_action(
        &self,
        key: &NamespacedName,
        observed: &Observed,
        action: &Action,
        state: &mut ClusterState,
    ) -> Result<(), Error> {
        let infra_cluster = || self.infra_cluster_for(key, observed, action);
        match action {
            Action::AddFinalizer(owner) => {
                self.set_owner_finalizer(key, observed, owner, true).await
            }
            Action::RemoveFinalizer(owner) => {
                self.set_owner_finalizer(key, observed, owner, false).await
            }
            Action::SetInfraSecret { machine, secret } => {
                let object = machine_of(observed, machine)?;
                let value = json!(secret);
                self.set_spec_field(key, object, "infraClusterSecretRef", value)
                    .await
            }
            Action::ApplyService(body) => {
                infra_cluster()?
                    .apply::<SlimService, _>(key, namespace_of(body), body)
                    .await?;
                state.rejections.remove("");
                Ok(())
            }
            Action::DeleteService(target) => {
                infra_cluster()?.delete::<SlimService>(key, target).await
            }
            Action::DeleteExtra { kind, target } => self.delete_extra(key, *kind, target).await,
            Action::SetEndpoint(endpoint) => {
                let infra = infra_of(key, observed)?;
                let value = json!({ "host": endpoint.host, "port": endpoint.port });
                self.set_spec_field(key, infra, "controlPlaneEndpoint", value)
                    .await
            }
            Action::KeepAddress(address) => {
                let infra = infra_of(key, observed)?;
                self.annotate(key, infra, names::SERVICE_ADDRESS, address)
                    .await
            }
            Action::KeepNodePort(port) => {
                let infra = infra_of(key, observed)?;
                self.annotate(key, infra, names::SERVICE_NODE_PORT, &port.to_string())
                    .await
            }
            Action::ForgetZones => {
                let infra = infra_of(key, observed)?;
                self.clear_status_fields(key, infra, &["failureDomains"])
                    .await
            }
            Action::ForgetFailure { machine } => {
                let machine = machine_of(observed, machine)?;
                let fields = ["failureReason", "failureMessage"];
                self.clear_status_fields(key, machine, &fields).await
            }
            Action::SetProviderId { machine, id } => {
                let object = machine_of(observed, machine)?;
                self.set_spec_field(key, object, "providerID", json!(id))
                    .await
            }
            Action::WriteUserData { machine, .. } | Action::ScrubUserData { machine, .. } => {
                let cluster = infra_cluster()?;
                self.write_user_data(key, &cluster, action).await?;
                state.restore_rejections.remove(machine);
                Ok(())
            }
            Action::RecordJoin {
                machine,
                joined,
                address,
            } => {
                let record = json!({ names::JOINED: joined, names::KNOWN_ADDRESS: address });
                let patch = json!({ "metadata": { "annotations": record } });
                self.merge_patch(key, machine_of(observed, machine)?, names::JOINED, patch)
                    .await
            }
            Action::SkipRemediation { machine, reason } => {
                let owner = observed
                    .machines
                    .get(machine)
                    .and_then(|m| m.owner.as_ref());
                let owner =
                    owner.ok_or_else(|| Error::Gone(format!("the Machine of {machine}")))?;
                let patch =
                    json!({ "metadata": { "annotations": { names::SKIP_REMEDIATION: reason } } });
                self.merge_patch(key, owner, names::SKIP_REMEDIATION, patch)
                    .await
            }
            Action::DeleteUserData { secret, .. } => {
                infra_cluster()?
                    .delete::<PartialObjectMeta<Secret>>(key, secret)
                    .await
            }
            Action::CreateVm { machine, body } => {
                infra_cluster()?
                    .create::<VirtualMachine, _>(key, namespace_of(body), body)
                    .await?;
                state.rejections.remove(machine);
                Ok(())
            }
            Action::DeleteVm(target) => {
                infra_cluster()?
                    .delete::<VirtualMachine>(key, target)
                    .await?;
                state.rejections.remove(&target.name);
                Ok(())
            }
            Action::DeleteInstance(target) => {
                infra_cluster()?
                    .delete::<VirtualMachineInstance>(key, target)
                    .await?;
                state.rejections.remove(&target.name);
                Ok(())
            }
            Action::SetNodeProviderId { .. } | Action::SetDrain { .. } | Action::Evict { .. } => {
                // These actions invalidate the cached probe.
                state.guest = None;
                let (started, write) = (monotonic(), self.execute_in_guest(key, action, state));
                let result = self.leader.guard(write).await;
                state.record_guest_write(started, monotonic());
                result
            }
        }
    }

    /// Returns the cluster that holds the action's VM or Service.
    fn infra_cluster_for(
        &self,
        key: &NamespacedName,
        observed: &Observed,
        action: &Action,
    ) -> Result<Arc<InfraCluster>, Error> {
        let infra = observed.infra.as_ref();
        let location = match action.machine() {
            Some(name) => machine_location(key, infra, machine_of(observed, name)?),
            None => infra.and_then(|infra| service_location(key, infra)),
        };
        self.infra_cluster(key, location.as_ref())
            .map_err(Error::Gone)
    }

    async fn set_owner_finalizer(
        &self,
        key: &NamespacedName,
        observed: &Observed,
        owner: &Owner,
        add: bool,
    ) -> Result<(), Error> {
        match owner {
            Owner::Cluster => {
                let infra = infra_of(key, observed)?;
                self.set_finalizer(key, infra, names::CLUSTER_FINALIZER, add)
                    .await
            }
            Owner::Machine(name) => {
                let machine = machine_of(observed, name)?;
                self.set_finalizer(key, machine, names::MACHINE_FINALIZER, add)
                    .await
            }
        }
    }

    async fn set_finalizer<K: Namespaced>(
        &self,
        key: &NamespacedName,
        object: &K,
        finalizer: &str,
        add: bool,
    ) -> Result<(), Error> {
        let api = self.local.api::<K>(&key.namespace);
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
        // Removing the last finalizer deletes the object.
        if !add && written.finalizers().is_empty() && written.meta().deletion_timestamp.is_some() {
            self.expectations.removed(key, &written, monotonic());
        } else {
            self.expectations.wrote(key, &written, monotonic());
        }
        Ok(())
    }

    async fn execute_in_guest(
        &self,
        key: &NamespacedName,
        action: &Action,
        state: &mut ClusterState,
    ) -> Result<(), Error> {
        let name = secrets::kubeconfig(&key.name);
        let client = self.guests.patient(key, &name).await?;
        let guest = GuestApi {
            connection: Connection::Client(patient::yielding(
                client,
                self.queue.clone(),
                key.clone(),
            )),
            calls: &Writer::new(managers::GUEST, patient::CALL_TIMEOUT),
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
                        Some(reason) => state
                            .denied_evictions
                            .insert(pod.uid.clone(), (monotonic(), reason)),
                        None => state.denied_evictions.remove(&pod.uid),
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

fn infra_of<'a>(
    key: &NamespacedName,
    observed: &'a Observed,
) -> Result<&'a KubevirtCluster, Error> {
    let infra = observed.infra.as_ref();
    infra.ok_or_else(|| not_found("KubevirtCluster", &key.name))
}

fn machine_of<'a>(observed: &'a Observed, name: &str) -> Result<&'a KubevirtMachine, Error> {
    let machine = observed.machines.get(name).map(|machine| &machine.object);
    machine.ok_or_else(|| not_found("KubevirtMachine", name))
}

fn is_secret_upkeep(observed: &Observed, action: &Action) -> bool {
    let machine = action
        .machine()
        .and_then(|name| observed.machines.get(name));
    matches!(
        action,
        Action::WriteUserData { .. } | Action::ScrubUserData { .. }
    ) && machine.is_some_and(|machine| machine.vm.is_some())
}

/// Records an error that belongs in status. Returns `false` for any other error.
fn record_rejection(
    action: &Action,
    error: &Error,
    refused: &mut BTreeMap<String, (Instant, String)>,
) -> bool {
    let is_rejection = matches!(error.class(), Class::Rejected | Class::Denied);
    let is_reported = match action {
        Action::CreateVm { .. }
        | Action::DeleteVm(_)
        | Action::DeleteInstance(_)
        | Action::ApplyService(_) => is_rejection,
        // A missing Secret or key needs manual intervention.
        Action::WriteUserData { .. } => {
            is_rejection || matches!(error, Error::NoSecret(_) | Error::Gone(_))
        }
        _ => false,
    };
    if is_reported {
        let machine = action.machine().unwrap_or_default().to_owned();
        refused.insert(machine, (monotonic(), error.explain()));
    }
    is_reported
}

fn not_found(kind: &str, name: &str) -> Error {
    Error::Gone(format!("{kind} {name} no longer exists"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_user_data_failure_for_machine() {
        let write = Action::WriteUserData {
            machine: "w".to_owned(),
            namespace: "ns".to_owned(),
            bootstrap: "w-boot".to_owned(),
            ssh_keys: Some("keys".to_owned()),
        };
        let mut state = ClusterState::default();
        assert!(!record_rejection(
            &write,
            &Error::NotLeading,
            &mut state.rejections
        ));
        let missing = Error::NoSecret("keys".to_owned());
        assert!(record_rejection(&write, &missing, &mut state.rejections));
        assert!(state.rejections["w"].1.contains("keys"));
    }
}
