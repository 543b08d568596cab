//! Simulates the operator's reconcile, with optional fault injection.

use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Waker};

use guestcluster_api::names;
use guestcluster_api::spec::GuestCluster;
use guestcluster_api::status::GuestClusterStatus;
use guestcluster_planner::facts::endpoint::server;
use guestcluster_planner::lifecycle::promotion::promote;
use guestcluster_planner::model::action::{
    Action, Executor, FirstBoot, Kind, Outcome, Plan, VersionedRef,
};
use guestcluster_planner::model::desired::{Desired, Identity, SpecErrors};
use guestcluster_planner::model::observed::{GuestPod, Observed, Probe};
use guestcluster_planner::model::resolved::ResolvedGuest;
use guestcluster_planner::plan::{plan, plan_for_invalid_spec};
use guestcluster_planner::report;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;
use serde_json::Value;

use super::guest::TOKEN_TTL;
use super::objects::SecretFields;
use super::{Fault, ReconcileFault, World};

/// Consecutive probe failures for which the previous result is reused.
pub(super) const TOLERATED_PROBE_FAILURES: u32 = 2;

/// Applies a plan to the world, with one fault.
struct Run<'a> {
    world: &'a mut World,
    desired: &'a Desired,
    observed: &'a Observed,
    status: &'a GuestClusterStatus,
    fault: ReconcileFault,
    /// How many actions the plan has reached.
    reached: usize,
}

impl Executor for Run<'_> {
    fn is_late(&self) -> bool {
        false
    }

    fn postpones(&mut self, action: &Action) -> bool {
        self.reached += 1;
        !self.world.rejections.is_empty() && self.world.rejections.contains_key(&action.id())
    }

    async fn execute(&mut self, action: &Action) -> Outcome {
        let number = self.reached - 1;
        let (takes_effect, outcome) = match self.fault {
            ReconcileFault::Crash(at) if at == number => (false, Outcome::Stop),
            ReconcileFault::Rejected(at) if at == number => (false, Outcome::Failed),
            ReconcileFault::LostResponse(at) if at == number => (true, Outcome::Stop),
            _ => (true, Outcome::Done),
        };
        let (world, mut result) = (&mut *self.world, Ok(()));
        if let Some(machine) = action.needs_same_vmi() {
            // The operator reads the VMI again first.
            let known = self.observed.vmis.get(machine).map(|vmi| &vmi.meta.uid);
            let live = world.objects.vmis.get(machine);
            let own = live.filter(|vmi| vmi.meta.machine.is_some());
            if own.is_some_and(|vmi| Some(&vmi.meta.uid) != known) {
                return Outcome::Stop;
            }
            // KubeVirt refuses to migrate a VMI that does not exist.
            if live.is_none() && matches!(action, Action::Create(_)) {
                return Outcome::Failed;
            }
        }
        if takes_effect {
            world.check_action(self.desired, self.observed, action);
            world.check_availability(self.desired, self.status, action);
            world.check_cause(self.observed, self.status, action);
            let before = world.has_quorum();
            result = world.act(action, self.status);
            world.check_quorum(before, action);
            if result.is_ok() {
                world.note_written(self.desired, action);
            }
        }
        let effect = if takes_effect { "" } else { " without effect" };
        let (kind, subject) = (action.kind(), action.subject());
        world.record(format!("{kind} {subject}{effect} {result:?}"));
        result.map_or(Outcome::Stop, |()| outcome)
    }
}

impl World {
    /// Runs one reconcile, checks the invariants, and returns the plan.
    pub fn reconcile(&mut self, fault: ReconcileFault) -> Plan {
        self.wait = None;
        let is_admitted = self.admit();
        let Some(cluster) = self.in_force().filter(|_| is_admitted) else {
            return Plan::default();
        };
        let previous = cluster.status.clone().unwrap_or_default();
        let (desired, errors) = Desired::parse_partial(&cluster, &self.settings());
        let failures = self.failures;
        let observed = self.view(fault);
        self.keep_history(&cluster, &desired);
        if let Some(status) = promote(&desired, &observed, &previous, self.now) {
            // The operator reconciles again at once.
            self.record("another spec is put in force");
            self.write_status(status);
            self.failures = failures;
            return self.reconcile(fault);
        }
        let observed = self.with_stale_images(errors.is_none().then_some(&desired), observed);
        self.note_evictions();
        let decide = || decide(&cluster, (&desired, errors.as_ref()), &observed, self.now);
        let (plan, mut status) = decide();
        // Exhaustive searches leave this to the random histories.
        if !self.is_single_step() && decide().0 != plan {
            self.invariants.violate("the planner is not deterministic");
        }
        self.check_plan(&desired, &observed, &plan);
        self.notify_controllers(&plan);
        keep_times(&mut status, &previous);
        let mut run = Run {
            world: self,
            desired: &desired,
            observed: &observed,
            status: &status,
            fault,
            reached: 0,
        };
        let is_finished = pin!(plan.execute(&mut run))
            .poll(&mut Context::from_waker(Waker::noop()))
            .is_ready();
        debug_assert!(is_finished, "simulated writes never wait");
        let crashed = matches!(fault, ReconcileFault::Crash(_) | ReconcileFault::StatusLost);
        let is_same = |live: &GuestCluster| live.metadata.uid == cluster.metadata.uid;
        // An action that records something has written this status before the crash.
        let is_written = |live: &GuestCluster| {
            !crashed || (live.status.as_ref() == Some(&status) && status != previous)
        };
        let live = self.cluster.as_ref();
        if live.is_some_and(|live| is_same(live) && is_written(live)) {
            self.write_status(status);
            if !observed.vms.is_empty() {
                self.note_reconciled(&cluster, errors.is_none());
            }
        }
        self.check_revoked();
        // In single-step mode, observations are explicit transitions.
        let observes = !self.is_single_step();
        self.last_observed = observes.then(|| Arc::new(self.observe()));
        self.note_workers(observes);
        plan
    }

    pub(super) fn write_status(&mut self, status: GuestClusterStatus) {
        self.former.take_if(|_| status.original_uid.is_some());
        if let Some(cluster) = &mut self.cluster {
            cluster.status = Some(status);
        }
    }

    #[allow(clippy::too_many_lines, reason = "one arm for each action")]
    fn act(&mut self, action: &Action, status: &GuestClusterStatus) -> Result<(), String> {
        match action {
            Action::AddFinalizer
            | Action::RemoveFinalizer
            | Action::RecordOrdinals(_)
            | Action::RecordPoolSizes(_)
            | Action::RecordTakeBack(_)
            | Action::RecordDeparture { .. } => {
                self.act_on_cluster(action, status);
            }
            Action::IssueCsiKubeconfig(metadata, Some(former))
            | Action::IssueAutoscalerKubeconfig(metadata, Some(former)) => {
                self.objects.secrets.remove(&former.name);
                self.create_secret(metadata, SecretFields::default());
            }
            Action::MintAuthority { metadata, .. }
            | Action::IssueCsiKubeconfig(metadata, None)
            | Action::IssueAutoscalerKubeconfig(metadata, None) => {
                self.create_secret(metadata, SecretFields::default());
            }
            Action::MintKubeconfig {
                metadata,
                endpoint,
                former: previous,
            } => return self.issue_kubeconfig(metadata, previous.as_ref(), endpoint),
            Action::SetOwner(object) | Action::Annotate { object, .. } => {
                self.annotate(object, action);
            }
            Action::Create(object) => self.create(object),
            Action::Apply(object) => {
                self.note_ports(object);
                self.note_selector(object);
                self.apply(object);
            }
            Action::WriteUserData(config) => {
                self.note_gate(&config.machine);
                self.note_commands(&config.machine);
                self.check_issuer();
                return self.write_user_data(config);
            }
            Action::IssueToken { machine, .. } => return self.issue_token(machine),
            Action::ScrubUserData { secret, .. } => return self.scrub(secret),
            Action::Delete { object, .. } => return self.delete_if_unchanged(object),
            Action::RetainDisk { object, labels } => {
                if self.objects.pvcs.remove(&object.name).is_some() {
                    self.retained.insert(object.name.clone(), labels.clone());
                }
                self.objects.disks.remove(&object.name);
            }
            Action::RemoveEtcdMember { id, .. } => {
                self.reach_guest()?;
                return self.remove_member(*id);
            }
            Action::Restore(action) => self.act_on_restore(action, status),
            Action::Credentials(action) => return self.act_on_credentials(action),
            Action::SetHibernated(vm, since) => return self.set_hibernated(vm, *since),
            Action::LoadBalancer(action) => return self.update_load_balancer(action),
            Action::MaintainEtcd(_) => return self.reach_guest(),
            Action::MoveLeader { to, .. } => {
                self.reach_guest()?;
                self.guest.leader = Some(*to);
            }
            Action::SetServing {
                machine, out_since, ..
            } => self.set_serving(machine, *out_since),
            Action::RuleOutMigration { machine, .. } => self.rule_out_migration(machine),
            Action::ExtendToken { .. }
            | Action::DeleteToken { .. }
            | Action::LabelNode { .. }
            | Action::UpdateNode(_)
            | Action::AnnotateNode(_)
            | Action::WriteConfiguration { .. }
            | Action::MoveEndpoint { .. }
            | Action::UpgradeAddons { .. }
            | Action::SetDrain { .. }
            | Action::KeepPods(_)
            | Action::Evict { .. }
            | Action::DeleteNode { .. }
            | Action::ApplyCni { .. } => return self.act_in_guest(action),
            Action::Security(action) => self.answer_request(action)?,
            Action::RepairAttachment(_) => return Err("attachments are not simulated".to_owned()),
        }
        Ok(())
    }

    fn delete_if_unchanged(&mut self, object: &VersionedRef) -> Result<(), String> {
        match self.is_unchanged(object) {
            None => {}
            Some(true) => self.delete(object.kind, &object.name),
            Some(false) => return Err("conflict".to_owned()),
        }
        Ok(())
    }

    fn act_on_cluster(&mut self, action: &Action, status: &GuestClusterStatus) {
        let Some(cluster) = &mut self.cluster else {
            return;
        };
        match action {
            Action::AddFinalizer => {
                cluster.metadata.finalizers =
                    Some(vec![guestcluster_api::labels::FINALIZER.to_owned()]);
            }
            Action::RemoveFinalizer if Identity::of(&*cluster).orphaning => self.reapply(),
            Action::RemoveFinalizer => {
                cluster.metadata.finalizers = None;
                if cluster.metadata.deletion_timestamp.is_some() {
                    self.cluster = None;
                }
            }
            _ => self.write_status(status.clone()),
        }
    }

    pub(super) fn reach_guest(&self) -> Result<(), String> {
        if self.has(Fault::GuestUnreachable) || !self.api_reachable() {
            return Err("the guest does not answer".to_owned());
        }
        Ok(())
    }

    fn act_in_guest(&mut self, action: &Action) -> Result<(), String> {
        self.reach_guest()?;
        match action {
            Action::ExtendToken { token } => {
                let expiry = self.now + TOKEN_TTL;
                let known = self.guest.tokens.get_mut(token).ok_or("no such token")?;
                *known = expiry;
            }
            Action::DeleteToken { token } => {
                self.guest.tokens.remove(token);
            }
            Action::LabelNode { node, labels, .. } => {
                let node = self.guest.nodes.get_mut(node).ok_or("no such Node")?;
                for (key, value) in labels {
                    match value {
                        Some(value) => node.labels.insert(key.clone(), value.clone()),
                        None => node.labels.remove(key),
                    };
                }
            }
            Action::AnnotateNode(change) => self.annotate_node(change)?,
            Action::UpdateNode(update) => self.update_node(update)?,
            Action::ApplyCni { digest, .. } => self.guest.cni = Some(digest.clone()),
            Action::WriteConfiguration {
                digest,
                endpoint,
                names,
            } => {
                self.guest.configuration = Some(digest.clone());
                self.guest.sans = names.iter().cloned().collect();
                self.guest.sans.insert(endpoint.0.clone());
            }
            Action::MoveEndpoint { server } => self.guest.server = Some(server.clone()),
            Action::UpgradeAddons { version } => {
                let repository = self
                    .in_force()
                    .and_then(|c| c.running.image_repository.clone());
                self.guest.addons =
                    Some(repository.map_or(version.clone(), |r| format!("{r}:{version}")));
            }
            Action::SetDrain { node, uid, since } => self.set_drain(node, uid, *since)?,
            Action::Evict { node, pods } => self.evict_pods(node, pods),
            Action::DeleteNode { node, uid } => {
                self.guest
                    .nodes
                    .retain(|name, n| name != node || n.uid != *uid);
                self.guest.pods.remove(node);
            }
            _ => {}
        }
        Ok(())
    }

    fn rule_out_migration(&mut self, machine: &str) {
        let vmi = self.objects.vmis.get_mut(machine);
        if let Some(pod) = vmi.and_then(|vmi| vmi.launcher.as_mut()) {
            pod.migration_ruled_out = true;
        }
    }

    fn set_serving(&mut self, machine: &str, out_since: Option<Timestamp>) {
        let vmi = self.objects.vmis.get_mut(machine);
        if let Some(pod) = vmi.and_then(|vmi| vmi.launcher.as_mut()) {
            pod.serving = out_since.is_none();
            pod.out_since = out_since;
        }
    }

    /// Evicts Pods. A PodDisruptionBudget rejects some evictions at random.
    fn evict_pods(&mut self, node: &str, pods: &[GuestPod]) {
        let refused: Vec<bool> = pods.iter().map(|_| self.rng.one_in(4)).collect();
        for (pod, refused) in pods.iter().zip(refused) {
            let on_node = self.guest.pods.get_mut(node).into_iter().flatten();
            for found in on_node.filter(|found| found.name == pod.name) {
                found.deleting = !refused;
                found.refused = refused.then(|| "the disruption budget web".to_owned());
            }
        }
    }

    fn scrub(&mut self, target: &VersionedRef) -> Result<(), String> {
        if self.is_unchanged(target) != Some(true) {
            return Err("conflict".to_owned());
        }
        self.touch(Kind::Secret, &target.name);
        if let Some(secret) = self.objects.secrets.get_mut(&target.name) {
            (secret.scrubbed, secret.restore_id) = (true, None);
        }
        Ok(())
    }

    fn issue_kubeconfig(
        &mut self,
        metadata: &Value,
        previous: Option<&VersionedRef>,
        endpoint: &(String, u16),
    ) -> Result<(), String> {
        self.check_issuer();
        let server = Some(server(endpoint));
        let Some(previous) = previous else {
            let token_id = None;
            if self.create_secret(metadata, SecretFields { token_id, server }) {
                self.date_kubeconfig();
            }
            return Ok(());
        };
        if self.is_unchanged(previous) != Some(true) {
            return Err("conflict".to_owned());
        }
        self.touch(Kind::Secret, &previous.name);
        if let Some(secret) = self.objects.secrets.get_mut(&previous.name) {
            secret.server = server;
            super::day_two::set_credentials(secret, metadata);
        }
        self.date_kubeconfig();
        Ok(())
    }

    fn write_user_data(
        &mut self,
        config: &guestcluster_planner::model::action::UserData,
    ) -> Result<(), String> {
        let token = format!("t{:05}", self.next_id());
        if config.boot != FirstBoot::Init && !config.waits() {
            self.reach_guest()?;
            let expiry = self.now + TOKEN_TTL;
            self.guest.tokens.insert(token.clone(), expiry);
        }
        let fields = SecretFields {
            token_id: Some(token.clone()),
            server: Some(server(&config.endpoint)),
        };
        if self.create_secret(&config.metadata, fields) {
            let name = names::user_data_secret(&config.machine);
            self.objects.user_data.insert(name, config.clone().into());
        } else {
            self.guest.tokens.remove(&token);
        }
        Ok(())
    }

    fn issue_token(&mut self, machine: &str) -> Result<(), String> {
        self.reach_guest()?;
        let secret = self.objects.secrets.get(&names::user_data_secret(machine));
        let token = secret
            .filter(|secret| !secret.scrubbed)
            .and_then(|secret| secret.token_id.clone());
        let expiry = self.now + TOKEN_TTL;
        self.guest
            .tokens
            .entry(token.ok_or("no join token")?)
            .or_insert(expiry);
        Ok(())
    }

    /// Returns the operator's possibly stale view. It always includes the operator's own writes,
    /// which the operator waits for. Probe results may be stale too, because probes are periodic
    /// and brief failures are tolerated.
    fn view(&mut self, fault: ReconcileFault) -> Observed {
        let fresh = self.observe();
        let unreachable = matches!(fresh.guest, Probe::Unreachable(_));
        self.failures = if unreachable { self.failures + 1 } else { 0 };
        let Some(old) = &self.last_observed else {
            return fresh;
        };
        let known = old.guest.known().is_some() && fresh.guest != Probe::NotProbed;
        let tolerated = known
            && (1..=TOLERATED_PROBE_FAILURES).contains(&self.failures)
            && !self.is_single_step();
        match fault {
            ReconcileFault::StaleCache => with_probes(Observed::clone(old), &fresh),
            ReconcileFault::StaleAll => Observed::clone(old),
            ReconcileFault::StaleProbes if known => with_probes(fresh, old),
            _ if tolerated => Observed {
                is_guest_unconfirmed: true,
                ..with_probes(fresh, old)
            },
            _ => {
                self.note_workers(false);
                fresh
            }
        }
    }
}

/// Combines the objects of one observation with the probe results of another.
fn with_probes(objects: Observed, probes: &Observed) -> Observed {
    Observed {
        guest: probes.guest.clone(),
        etcd: probes.etcd.clone(),
        init_unfinished: probes.init_unfinished,
        ..objects
    }
}

/// Preserves transition times, because a status that differs only in those is not written.
fn keep_times(status: &mut GuestClusterStatus, previous: &GuestClusterStatus) {
    for condition in &mut status.conditions {
        let before = previous
            .conditions
            .iter()
            .find(|c| c.type_ == condition.type_);
        if let Some(before) = before {
            let time: &Time = &before.last_transition_time;
            let same = before.status == condition.status;
            if same {
                condition.last_transition_time = time.clone();
            }
        }
    }
}

/// Plans and reports as the operator does.
pub(super) fn decide(
    cluster: &ResolvedGuest,
    (desired, errors): (&Desired, Option<&SpecErrors>),
    observed: &Observed,
    now: Timestamp,
) -> (Plan, GuestClusterStatus) {
    let empty = GuestClusterStatus::default();
    let previous = cluster.status.as_ref().unwrap_or(&empty);
    let Some(mut status) = report::unusable(cluster, errors, now) else {
        let plan = plan(desired, observed, previous, now);
        let status = report::status(desired, observed, &plan, previous, now);
        return (plan, status);
    };
    if !status.initialised {
        return (Plan::default(), status);
    }
    report::add_revocation(&mut status, desired, observed, previous, now);
    let plan = plan_for_invalid_spec(desired, observed, previous, now);
    (plan, status)
}
