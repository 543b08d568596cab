//! What each of the operator's actions does to the world.

use guestcluster_api::names;
use guestcluster_api::status::GuestClusterStatus;
use guestcluster_planner::facts::endpoint::server;
use guestcluster_planner::model::action::{Action, EtcdOperation, FirstBoot, Kind, VersionedRef};
use guestcluster_planner::model::desired::Identity;
use guestcluster_planner::model::observed::GuestPod;
use k8s_openapi::jiff::Timestamp;
use serde_json::Value;

use super::guest::TOKEN_TTL;
use super::objects::SecretFields;
use super::{Fault, World};

impl World {
    #[allow(clippy::too_many_lines, reason = "one arm for each action")]
    pub(super) fn act(
        &mut self,
        action: &Action,
        status: &GuestClusterStatus,
    ) -> Result<(), String> {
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
            Action::MaintainEtcd(operation) => return self.maintain_etcd(operation),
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
            | Action::StopKubeProxy(_)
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

    fn maintain_etcd(&mut self, operation: &EtcdOperation) -> Result<(), String> {
        self.reach_guest()?;
        let history = &mut self.etcd_maintenance;
        match operation {
            EtcdOperation::Compact(revision) => history.compacted = Some((self.now, *revision)),
            EtcdOperation::Defragment(machine) => {
                history.defragmented.insert(machine.clone(), self.now);
            }
            EtcdOperation::Disarm(_) => {}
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
            Action::StopKubeProxy(stops) => self.guest.is_kube_proxy_stopped = *stops,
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
        if config.boot == FirstBoot::Init {
            self.has_kube_proxy |= self
                .in_force()
                .is_some_and(|own| own.running.addons.kube_proxy != Some(false));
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
}
