//! Rolls revisions of the guest's class out, with a second guest as the canary.

use std::sync::Arc;

use guestcluster_api::conditions::ConditionType;
use guestcluster_api::rollout::RolloutPhase;
use guestcluster_api::spec::GuestClusterSpec;
use guestcluster_planner::fleet::class::rollout::releases;
use serde_json::{Value, from_value, json};

use super::{Fleet, World};
use crate::pairs::settle;

impl World {
    /// Offers the class that the spec names, with the sizes `a` and `b`. Without one, the namespace
    /// is no longer tied to classes.
    pub(crate) fn offer_named_class(&mut self) {
        let named = self.cluster.as_ref().and_then(|c| c.spec.class_ref.clone());
        if named.is_some() && self.class.is_none() {
            self.add_class();
            self.edit(|cluster| cluster.spec.class_ref.clone_from(&named));
        }
        if let Some(class) = self.class.as_mut().map(Arc::make_mut) {
            class.metadata.name = named.map(|own| own.name);
            let sizes = [("a", 6), ("b", 8)];
            class.spec.sizes = sizes
                .map(|(name, cpu)| json!({ "name": name, "machine": { "cpu": cpu } }))
                .into();
        }
    }

    /// Gives the guest a class if it has none, and sets the templates of a new revision.
    pub(crate) fn set_templates(&mut self, template: Value, worker: Value) {
        self.add_class();
        let revision = format!("r{}", self.next_id());
        if let Some(class) = self.class.as_mut().map(Arc::make_mut) {
            class.spec.revision = revision;
            class.spec.template = from_value(template).unwrap_or_default();
            class.spec.worker_template = from_value(worker).unwrap_or_default();
        }
    }

    /// Publishes a revision with these templates, and starts its rollout.
    pub(crate) fn roll_out(&mut self, template: Value, worker: Value) {
        self.add_class();
        self.admit();
        let Some(mut fleet) = self.controllers.fleet.take().or_else(|| self.new_fleet()) else {
            return;
        };
        self.set_templates(template, worker);
        if let Some(class) = &self.class {
            Arc::make_mut(&mut fleet)
                .rollout
                .spec
                .revision
                .clone_from(&class.spec.revision);
        }
        self.controllers.fleet = Some(fleet);
        self.controllers.rollout_phase = Some(RolloutPhase::Updating);
    }

    fn new_fleet(&self) -> Option<Arc<Fleet>> {
        let class = json!({ "name": self.class.as_ref()?.metadata.name });
        let mut cluster = crate::build::cluster("canary").build();
        cluster.spec = from_value(json!({ "classRef": class })).ok()?;
        cluster.spec.control_plane.replicas = 1;
        let mut canary = Self::new(0, cluster).single_step().with_controllers();
        (canary.infra, canary.networks) = (self.infra.clone(), self.networks.clone());
        (canary.class, canary.logging) = (self.class.clone(), false);
        let stage = json!({ "soakSeconds": 0 });
        let mut fleet = Fleet::new(
            vec![canary],
            &json!({ "quota": null }),
            &json!({ "canary": stage, "waves": stage }),
        );
        fleet.guests.iter_mut().for_each(settle_canary);
        Some(fleet.into())
    }

    pub(super) fn is_rolling_out(&self) -> bool {
        self.controllers
            .rollout_phase
            .is_some_and(|phase| phase != RolloutPhase::Completed)
    }

    /// A healthy guest holds a rollout only with its quota, its maintenance windows or a paused pool.
    pub(super) fn may_hold_rollout(&self, spec: &GuestClusterSpec) -> bool {
        let mut quotas = self.class.iter().flat_map(|class| &class.spec.quota);
        quotas.any(|quota| quota.cpu.is_some())
            || !spec.maintenance.windows.is_empty()
            || spec.maintenance.frozen_until.is_some()
            || spec.workers.iter().any(|pool| pool.rollout.paused)
    }

    /// The canary has a clock of its own, and finishes its update within a tick.
    pub(super) fn run_rollout(&mut self) {
        let Some(class) = self.class.clone().filter(|_| self.is_rolling_out()) else {
            return;
        };
        let Some(mut shared) = self.controllers.fleet.take() else {
            return;
        };
        let fleet = Arc::make_mut(&mut shared);
        fleet.class.clone_from(&class);
        fleet.guests.push(self.clone());
        self.controllers.rollout_phase = Some(fleet.reconcile());
        let rollout = fleet.guests.pop().and_then(|own| own.fleet_rollout);
        if rollout != self.fleet_rollout {
            (self.fleet_rollout, self.wait) = (rollout, None);
            self.controllers.rollout_writes += 1;
        }
        for canary in &mut fleet.guests {
            if canary
                .cluster()
                .is_some_and(|own| releases(&fleet.rollout, &class, &own.clone().into()))
            {
                settle_canary(canary);
            }
            if let Some(violation) = canary.violations().first() {
                self.invariants.violate(violation);
            }
        }
        self.controllers.fleet = Some(shared);
    }
}

/// A rollout also waits for the add-ons, which take two syncs.
fn settle_canary(canary: &mut World) {
    settle(canary);
    canary.run_until(60, |own, _| own.is_true(ConditionType::AddonsReady));
}
