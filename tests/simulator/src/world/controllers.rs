//! Runs the controllers beside the GuestCluster's own, and the switches that give them work.

use std::sync::Arc;

use guestcluster_api::rollout::RolloutPhase;
use guestcluster_api::spec::{GuestClusterSpec, Image, KubeletCertificates};
use guestcluster_planner::manifests;
use guestcluster_planner::model::action::Plan;
use guestcluster_planner::model::desired::Desired;
use guestcluster_planner::model::load_balancers::guest_service::GuestService;
use guestcluster_planner::model::load_balancers::limits::Limits;
use guestcluster_planner::model::observed::Observed;
use serde_json::{from_value, json};

use super::addons::Syncs;
use super::backups::Backups;
use super::contents::Written;
use super::{Fleet, World};

#[derive(Clone, Debug, Default)]
pub(super) struct Controllers {
    pub(super) are_started: bool,
    pub(super) addons: Syncs,
    pub(super) backups: Backups,
    /// The rollout of the guest's class, with the other guest.
    pub(super) fleet: Option<Arc<Fleet>>,
    pub(super) rollout_phase: Option<RolloutPhase>,
    pub(super) rollout_writes: u32,
    pub(super) written: Written,
}

/// Something that a user turns on or off.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Feature {
    /// An add-on and a group binding.
    Addons,
    /// A LoadBalancer Service in the guest. Mirroring stays enabled.
    Service,
    /// The guest lifts the ingress rules of its NetworkPolicy.
    Isolation,
    /// Scheduled backups, of which one is kept.
    Backups,
    /// Another key for them, which makes a backup due.
    NewBackupKey,
    /// The image that the guest began with, instead of a baked one.
    OwnImage,
    /// Kubelets have certificates of the guest's CA.
    KubeletCertificates,
    /// Workers have one CPU, and are deleted before they are replaced, two at a time.
    SmallWorkers,
    /// A label on the workers' Nodes, which a rollout of the guest's class brings.
    ClassLabel,
    /// A PVC in the guest that is bound to a local PV.
    LocalVolume,
    /// Hardening, which includes encryption, and an issuer. They stay on.
    Security,
    /// The rollouts of all pools are paused.
    PausedPools,
}

impl Feature {
    /// All features.
    pub const ALL: &[Self] = &[
        Self::Addons,
        Self::Service,
        Self::Isolation,
        Self::Backups,
        Self::NewBackupKey,
        Self::OwnImage,
        Self::KubeletCertificates,
        Self::SmallWorkers,
        Self::ClassLabel,
        Self::LocalVolume,
        Self::Security,
        Self::PausedPools,
    ];

    fn edit(self, spec: &mut GuestClusterSpec, is_on: bool) {
        let when_on = |value| if is_on { value } else { json!(null) };
        let original = crate::build::cluster("").workers("", 0).build().spec;
        match self {
            Self::Addons => {
                let addons = json!([{ "name": "app", "configMap": "app" }]);
                let bindings = json!([{ "group": "admins", "clusterRole": "cluster-admin" }]);
                spec.addons.manifests = from_value(when_on(addons)).unwrap_or_default();
                spec.security.group_bindings = from_value(when_on(bindings)).unwrap_or_default();
            }
            Self::Security if is_on => {
                spec.security.hardened = true;
                spec.security.service_account_issuer = Some("https://id.example.com".to_owned());
            }
            Self::ClassLabel | Self::LocalVolume | Self::Security => {}
            Self::PausedPools => spec
                .workers
                .iter_mut()
                .for_each(|pool| pool.rollout.paused = is_on),
            Self::Service => {
                spec.load_balancers.enabled = is_on.then_some(true).or(spec.load_balancers.enabled);
            }
            Self::Isolation => {
                spec.network.isolation = from_value(when_on(json!({ "enabled": false }))).ok();
            }
            Self::Backups => {
                let policy = json!({ "destination": { "pvc": { "claimName": "b" } }, "keySecret": "old", "keep": 1 });
                spec.backup = from_value(when_on(policy)).ok();
            }
            Self::NewBackupKey => {
                if let Some(policy) = &mut spec.backup {
                    policy.key_secret = String::from(if is_on { "new" } else { "old" });
                }
            }
            Self::OwnImage => {
                spec.image = if is_on {
                    original.image
                } else {
                    Image::default()
                }
            }
            Self::KubeletCertificates => {
                spec.security.kubelet_certificates = is_on.then_some(KubeletCertificates::Verified);
            }
            Self::SmallWorkers => {
                for pool in &mut spec.workers {
                    pool.machine.cpu = if is_on {
                        1
                    } else {
                        original.workers[0].machine.cpu
                    };
                    pool.rollout.max_surge = 0_u8.into();
                    pool.rollout.max_unavailable = 2_u8.into();
                }
            }
        }
    }
}

impl World {
    /// Also syncs add-ons, takes backups, prunes golden images and keeps the written manifests.
    /// Without this, a test supplies the results of those controllers itself.
    #[must_use]
    pub const fn with_controllers(mut self) -> Self {
        self.controllers.are_started = true;
        self
    }

    pub(super) fn switch(&mut self, feature: Feature, is_on: bool) {
        self.record(format!("a user sets {feature:?} to {is_on}"));
        match feature {
            Feature::Service => self.expose(is_on),
            Feature::ClassLabel => {
                let class = json!(self.class.as_ref().map(|class| &class.spec));
                let mut worker = class["workerTemplate"].clone();
                let label = json!({ "labels": { "revised": is_on.then_some("true") } });
                json_patch::merge(&mut worker, &label);
                return self.roll_out(class["template"].clone(), worker);
            }
            Feature::LocalVolume => return self.switch_local_claim(is_on),
            // The image is the class's then.
            Feature::OwnImage if self.class.is_some() => return,
            _ => {}
        }
        self.edit(|cluster| feature.edit(&mut cluster.spec, is_on));
    }

    /// Creates or deletes a LoadBalancer Service in the guest.
    pub fn expose(&mut self, is_exposed: bool) {
        let service = json!({
            "metadata": { "namespace": "shop", "name": "web" },
            "spec": { "type": "LoadBalancer", "ports": [{ "port": 80, "nodePort": 30080, "protocol": "TCP" }] },
        });
        let service = from_value(service).ok().filter(|_| is_exposed);
        self.guest.services =
            Vec::from_iter(service.and_then(|new| GuestService::new(new, &Limits::default())));
    }

    pub(super) fn notify_controllers(&mut self, plan: &Plan) {
        if self.controllers.are_started {
            self.controllers.addons.request(plan.addons.as_ref());
            self.controllers.backups.wake();
        }
    }

    pub(super) fn run_controllers(&mut self) {
        if self.controllers.are_started {
            self.sync_addons();
            self.run_backups();
            self.run_rollout();
        }
    }

    /// Lists the golden images that a valid spec does not name.
    pub(super) fn with_stale_images(
        &self,
        desired: Option<&Desired>,
        mut observed: Observed,
    ) -> Observed {
        if let Some(desired) = desired.filter(|_| self.controllers.are_started) {
            let used = manifests::golden_names(desired);
            let stale = observed
                .disks
                .iter()
                .filter(|(name, disk)| disk.meta.machine.is_none() && !used.contains(*name));
            observed.stale_images = stale
                .map(|(name, disk)| (name.clone(), disk.meta.clone()))
                .collect();
            observed
                .disks
                .retain(|name, _| !observed.stale_images.contains_key(name));
        }
        observed
    }

    /// Returns what a ready guest's controllers have left undone.
    pub fn unfinished_work(&self) -> Option<&'static str> {
        let spec = &self.in_force()?.running;
        let services = self
            .guest
            .services
            .iter()
            .filter(|_| spec.load_balancers.is_enabled());
        let published =
            services.map(|service| service.status.as_ref().map(|status| &status.addresses));
        let mirrors = self
            .objects
            .services
            .values()
            .filter(|service| service.mirrored_ports.is_some());
        let is_isolated = spec.network.isolation.iter().all(|own| own.enabled);
        let policy = self.objects.network_policies.values().next();
        let has = |part: &str| {
            self.guest
                .applied
                .objects
                .keys()
                .any(|path| path.contains(part))
        };
        if !published.eq(mirrors.map(|mirror| Some(&mirror.load_balancer))) {
            Some("the load balancers differ from the guest's Services")
        } else if policy.is_none_or(|policy| policy.restricts_ingress() != is_isolated) {
            Some("the NetworkPolicy differs from the spec")
        } else if has("guestcluster:groups:") == spec.security.group_bindings.is_empty() {
            Some("the group bindings differ from the spec")
        } else if !spec.addons.manifests.is_empty() && !has("ConfigMap/default/") {
            Some("an add-on is missing")
        } else if self.is_rolling_out() && !self.may_hold_rollout(spec) {
            Some("the class's rollout does not complete")
        } else {
            self.unfinished_backups()
        }
    }
}
