//! Several guests of one class, and the controller of its rollout.

use std::sync::Arc;

use guestcluster_api::class::GuestClusterClass;
use guestcluster_api::rollout::{GuestClusterRollout, RolloutPhase};
use guestcluster_planner::fleet::class::rollout::refresh::is_refresh_due;
use guestcluster_planner::fleet::class::rollout::{InfraVersions, Input, is_finished, plan};
use guestcluster_planner::fleet::class::{Admission, admit};
use serde_json::{Value, from_value, json};

use super::World;
use super::class::{CLASS, with_admission};

/// Guests with distinct names. Each has hosts and images of its own.
#[derive(Clone, Debug)]
pub struct Fleet {
    /// The caller runs them.
    pub guests: Vec<World>,
    /// Their class.
    pub class: GuestClusterClass,
    /// Its rollout.
    pub rollout: GuestClusterRollout,
}

impl Fleet {
    /// Gives the guests a class and a rollout, with these merge patches of their specs.
    #[allow(
        clippy::unwrap_used,
        clippy::missing_panics_doc,
        reason = "a test fails by panicking"
    )]
    pub fn new(mut guests: Vec<World>, class: &Value, rollout: &Value) -> Self {
        guests.iter_mut().for_each(World::add_class);
        let mut spec = json!(guests[0].class.as_ref().unwrap().spec);
        json_patch::merge(&mut spec, class);
        let class = GuestClusterClass::new(CLASS, from_value(spec).unwrap());
        let mut spec = json!({ "className": CLASS, "revision": class.spec.revision });
        json_patch::merge(&mut spec, rollout);
        let mut rollout = GuestClusterRollout::new(CLASS, from_value(spec).unwrap());
        rollout.metadata.generation = Some(1);
        for guest in &mut guests {
            guest.class = Some(Arc::new(class.clone()));
            guest.admit();
        }
        Self {
            guests,
            class,
            rollout,
        }
    }

    /// Plans the rollout at the latest clock, and shows it and the class to the guests.
    pub fn reconcile(&mut self) -> RolloutPhase {
        let mut seen = self.guests.iter().flat_map(|guest| &guest.fleet_rollout);
        if seen.any(|seen| seen.spec != self.rollout.spec) {
            *self.rollout.metadata.generation.get_or_insert(0) += 1;
        }
        let now = self.guests.iter().map(World::now).max().unwrap_or_default();
        let guests: Vec<_> = self.guests.iter().filter_map(World::in_force).collect();
        let guests: Vec<_> = guests
            .iter()
            .filter(|guest| guest.class().is_some())
            .collect();
        let (rollout, class) = (&self.rollout, &self.class);
        if !is_finished(rollout) || is_refresh_due(rollout, class, &guests, now) {
            let mut infra = InfraVersions::default();
            infra.kubevirt.phase = Some("Deployed".to_owned());
            let status = plan(&Input {
                rollout,
                class: Some(class),
                guests: &guests,
                rejection: &|guest| {
                    let update = |input: Admission<'_>| {
                        admit(&Admission {
                            update: true,
                            ..input
                        })
                    };
                    Some(
                        with_admission(guest, class, now, update)?
                            .rejection?
                            .message,
                    )
                },
                infra: &infra,
                now,
            });
            self.rollout.status = from_value(json!(status)).ok();
        }
        let (class, rollout) = (Arc::new(class.clone()), Arc::new(self.rollout.clone()));
        for guest in &mut self.guests {
            (guest.class, guest.fleet_rollout) =
                (Some(Arc::clone(&class)), Some(Arc::clone(&rollout)));
        }
        rollout
            .status
            .as_ref()
            .map_or_default(|status| status.phase)
    }
}
