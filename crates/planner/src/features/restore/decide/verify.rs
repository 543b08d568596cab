//! Checks that a restore can succeed, before anything is stopped.

use std::collections::{BTreeMap, BTreeSet};

use guestcluster_api::conditions::Reason;
use guestcluster_api::labels::Role;
use guestcluster_api::names;
use guestcluster_api::operations::Activity;
use guestcluster_api::restore::{RestorePhase, RestoreStatus, SavedSnapshot};
use guestcluster_capacity::Requests;
use guestcluster_placement::Rollout;

use super::{Restore, first_machine};
use crate::facts::machines::MachineView;
use crate::facts::networks::allocation;
use crate::facts::{Context, endpoint, priority, scheduling};
use crate::features::restore::quota::restore_shortfall;
use crate::features::restore::{forget_probes, without};
use crate::lifecycle::{Flow, storage};
use crate::model::action::CaKind;
use crate::model::address;
use crate::model::version::minor_release;

impl Restore<'_> {
    /// Records a new request, once the version that it restores is known.
    pub(super) fn accept(&mut self) -> Flow {
        if !self.status.request.cancel
            && let Some(flow) = self.check_admission()
        {
            return flow;
        }
        self.enter(RestorePhase::Verifying)
    }

    /// Waits or fails unless the guest's class has admitted the request's edit.
    fn check_admission(&mut self) -> Option<Flow> {
        let rejection = self.context.desired.source.rejected_edit.as_ref()?;
        let cause = &rejection.message;
        if rejection.reason == Reason::Pending.as_str() {
            self.report(cause);
            return Some(Flow::Next);
        }
        Some(self.fail(&format!("the edited spec was rejected: {cause}")))
    }

    /// Only the checks see the edit that came with the request.
    pub(super) fn verify(&mut self) -> Flow {
        let current = self.context;
        if let Some(cause) = current.signals.hold(Activity::Restore) {
            return self.fail(&format!("{cause}, and raise spec.restore.id"));
        }
        if let Some(flow) = self.check_admission() {
            return flow;
        }
        let edited = match current.desired.source.edited.as_deref() {
            None => return self.check(),
            Some(Err(errors)) => return self.fail(&errors.to_string()),
            Some(Ok(edited)) => edited,
        };
        let mut context = Context::new(edited, current.observed, current.previous, current.now);
        context.unfiltered = current.unfiltered;
        Restore {
            context: &context,
            plan: self.plan,
            status: self.status,
        }
        .check()
    }

    fn check(&mut self) -> Flow {
        let context = self.context;
        if let Some(error) = self.refusal() {
            return self.fail(&error);
        }
        if self.add_encryption_key() {
            return Flow::Stop;
        }
        let replaced = context
            .machines
            .values()
            .filter(|m| must_replace(context, m));
        let replaced_machines: Vec<String> = replaced.map(|m| m.name.clone()).collect();

        // Without the old machines, going back to the version of a backup is no downgrade.
        let gone = [&*replaced_machines, &self.status.discarded_machines].concat();
        let mut observed = without(context.unfiltered, &gone);
        forget_probes(&mut observed);
        let mut status = context.previous.clone();
        status.initialised = false;
        status.control_plane.machines.clear();
        let after = Context::new(context.desired, &observed, &status, context.now);
        if let Some(error) = &after.preflight_error {
            return self.fail(&error.message);
        }
        if let Some(flow) = self.discard_unfit_machine(&after) {
            return flow;
        }
        let mut wait = None;
        if let Some(error) = self.shortfall(&after, &replaced_machines) {
            // A machine that is not deleted yet may hold the missing resources.
            let Some(name) = first_machine::undeleted(context.unfiltered, self.status).pop() else {
                return self.fail(&error);
            };
            wait = Some(format!("waiting for {name} to be deleted"));
        }
        storage::import_images(&after, self.plan);
        let (volumes, staging) = match self.stage_volumes(&replaced_machines) {
            Ok(staged) => staged,
            Err(error) => return self.fail(&error),
        };

        let blocker = wait.or_else(|| self.blocker(&after, &replaced_machines));
        if let Some(blocker) = blocker.or(staging) {
            self.report(&blocker);
        } else if self.verify_snapshot(&after, replaced_machines, volumes) == Flow::Stop {
            return Flow::Stop;
        }
        if self.plan.has_disruption() {
            Flow::Stop
        } else {
            Flow::Next
        }
    }

    fn verify_snapshot(
        &mut self,
        after: &Context<'_>,
        replaced_machines: Vec<String>,
        volumes: Vec<String>,
    ) -> Flow {
        let is_served = match self.status.saved_source() {
            Some(_) => Ok(self.keep_server_running()),
            None => self.ensure_server(),
        };
        match is_served {
            Err(error) => self.switch_to_disk().unwrap_or_else(|| self.fail(&error)),
            Ok(false) => {
                self.request_database();
                self.prepare_first_machine(after)
            }
            Ok(true) => self.record(RestoreStatus {
                phase: RestorePhase::Stopping,
                replaced_machines,
                volumes,
                can_roll_back: self.has_quorum(),
                last_ordinals: self.last_ordinals(),
                saved_snapshot: self.snapshot_to_keep(),
                ..self.status.clone()
            }),
        }
    }

    /// Returns why the new machines would not start after the old ones have stopped.
    fn shortfall(&self, after: &Context<'_>, replaced: &[String]) -> Option<String> {
        let pool = after.desired.pool(names::CONTROL_PLANE_POOL);
        let pool = pool.filter(|_| !replaced.is_empty())?;
        // The quota's usage includes the first machine.
        let observed = without(self.context.unfiltered, &self.status.discarded_machines);
        let whole = Context::new(after.desired, &observed, self.context.previous, after.now);
        if let Some(cause) = restore_shortfall(&whole, replaced, &Requests::new()) {
            return Some(format!(
                "{cause}, because the old machines keep their disks until the restored guest is \
                 ready. Raise the quota, or lower the replicas with --patch"
            ));
        }
        let mut observed = after.observed.clone();
        let infra = &mut observed.infra;
        let mut released = replaced.to_vec();
        released.extend(self.status.first_machine.clone());
        for held in infra
            .allocations
            .extract_if(.., |held| released.contains(&held.machine))
        {
            infra.usage.release(&held);
        }
        let hosts = &observed.infra.hosts;
        let Rollout::Neither { why } =
            scheduling::fit(after.desired, &observed, pool, &[], hosts, "")
        else {
            return priority::missing_class(&observed.infra, pool);
        };
        let reasons = why.iter().map(|(host, why)| format!("; {host} {why}"));
        Some(format!(
            "no host could run a new control-plane machine. Add a host, or change the machine with \
             --patch{}",
            reasons.collect::<Vec<_>>().concat()
        ))
    }

    fn last_ordinals(&self) -> BTreeMap<String, u32> {
        let pools = self.context.machines.values().map(|machine| &*machine.pool);
        let pools: BTreeSet<_> = pools.chain([names::CONTROL_PLANE_POOL]).collect();
        pools
            .into_iter()
            .map(|pool| (pool.to_owned(), self.context.ordinals().last(pool)))
            .collect()
    }

    fn snapshot_to_keep(&self) -> Option<SavedSnapshot> {
        let Some(machine) = self.status.request.machine.clone() else {
            return self.status.saved_snapshot.clone();
        };
        Some(SavedSnapshot {
            id: self.status.snapshot_id(),
            machine,
        })
    }

    fn refusal(&self) -> Option<String> {
        let (request, uid) = (
            &self.status.request,
            self.context.desired.identity.owner_uid(),
        );
        if (self.has_guest() || request.cluster_uid.is_some())
            && request.cluster_uid.as_deref() != Some(uid)
        {
            return Some(format!(
                "the request is not for this GuestCluster. To overwrite its data, set \
                 spec.restore.clusterUID to {uid} and raise spec.restore.id"
            ));
        }

        self.version_change()
            .or_else(|| self.member_refusal(request.machine.as_ref()?))
    }

    pub(super) fn version_change(&self) -> Option<String> {
        let version = &self.status.version;
        (minor_release(version) != minor_release(&self.context.desired.version))
            .then(|| format!("spec.version changed during the restore: set it back to {version}"))
    }

    fn member_refusal(&self, name: &str) -> Option<String> {
        let is_member = |m: &&MachineView<'_>| {
            self.status.saved_source().is_some()
                || self.status.restarted_instance.is_some()
                || (m.role == Role::ControlPlane && m.joined_before() && m.live_vmi().is_some())
        };
        let Some(machine) = self.context.machines.get(name).filter(is_member) else {
            return Some(format!(
                "{name} is not a running control-plane machine of this guest"
            ));
        };
        if self.has_quorum() {
            return Some(
                "etcd has quorum, so restoring from a member would only lose writes".to_owned(),
            );
        }
        let version = version_of(machine)?;
        (minor_release(version) != minor_release(&self.status.version))
            .then(|| format!("{name} runs Kubernetes {version}: set spec.version and any spec.image to that minor version"))
    }

    fn blocker(&self, after: &Context<'_>, replaced: &[String]) -> Option<String> {
        let observed = after.observed;
        let mut secrets =
            CaKind::required(after.desired).map(|ca| ca.secret(&after.desired.identity.name));
        if let Some(name) = secrets.find(|name| {
            !observed.secrets.contains_key(name) || observed.damaged_secrets.contains_key(name)
        }) {
            return Some(format!(
                "Secret {name} is missing or invalid: recreate it from resources.json in the backup"
            ));
        }
        if let Some(name) = replaced
            .iter()
            .find(|name| self.context.machines[*name].is_unmanaged())
        {
            return Some(format!(
                "{name} must be replaced, but is annotated as unmanaged"
            ));
        }
        let pool = after.desired.pool(names::CONTROL_PLANE_POOL)?;
        let blocker = after.creation_blockers.get(&pool.name).cloned();
        // The replaced machines keep their addresses until the restore has ended.
        Some(
            blocker
                .or_else(|| {
                    after
                        .images()
                        .unreadable(pool)
                        .filter(|_| !replaced.is_empty())
                })
                .or_else(|| allocation::shortfall(after, pool))?
                .message,
        )
    }
}

/// Workers keep running unless they could not use the new control plane.
fn must_replace(context: &Context<'_>, machine: &MachineView<'_>) -> bool {
    let server =
        address::requested(context.desired, context.observed).map(|to| endpoint::server(&to));
    let configured = machine.user_data.and_then(|secret| secret.server.clone());
    machine.role == Role::ControlPlane
        || !machine.is_bootstrapped()
        || version_of(machine).and_then(minor_release) > minor_release(&context.desired.version)
        || server.zip(configured).is_some_and(|(new, old)| new != old)
}

fn version_of<'a>(machine: &MachineView<'a>) -> Option<&'a str> {
    let api_server = machine
        .user_data
        .and_then(|secret| secret.version.as_deref());
    api_server.or_else(|| machine.previous?.version.as_deref())
}
