//! Generates the actions of a sequence from its seed.

use guestcluster_api::restore::RestorePhase;
use rand::rngs::Xoshiro256PlusPlus;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};

/// What a tenant or an administrator does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Sets the number of workers and their CPUs, perhaps beyond the class's bounds or quota.
    Resize {
        replicas: u32,
        cpu: u32,
    },
    /// Sets `deletion.disks` to `Retain` or `Delete`.
    RetainDisks(bool),
    /// Sets `spec.paused`.
    Pause(bool),
    /// Sets `spec.hibernated`. The user resumes the guest when a message says so.
    Hibernate,
    /// Revokes the kubeconfigs.
    Revoke,
    /// Sets the next minor version.
    Upgrade,
    /// Drains the host of the control plane or of a worker.
    Drain {
        control_plane: bool,
    },
    /// Takes the next step of a rotation.
    Rotate,
    CancelRotation,
    /// Asks for one worker more or fewer, as the autoscaler does.
    Autoscale {
        grows: bool,
    },
    /// Ties the namespace to a class, or to the other class.
    OfferClass,
    /// Sets `classRef` to the offered class.
    UseClass,
    /// Rolls out a new revision of the offered class.
    ReviseClass,
    DeleteClass,
    /// Adds the add-on, or changes its `prune`.
    SetAddon {
        prune: bool,
    },
    RemoveAddon,
    /// Creates a volume, as the guest's CSI controller does.
    AddVolume,
    Backup,
    /// Starts a restore in place, of the guest's oldest or newest backup.
    Restore {
        oldest: bool,
    },
    /// Requests a restore from a PVC that the guest has never used.
    RestoreElsewhere,
    Cancel,
    Orphan,
    Delete,
    /// Creates the GuestCluster from its last manifest. That takes an orphaned guest back.
    Apply {
        with_restore: bool,
    },
    /// Recreates the deleted guest from a backup, perhaps with a request that must fail.
    Recreate {
        fails: bool,
    },
}

/// How long the user waits before the next action.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wait {
    /// Until a restore reaches this phase, or as for `Idle`.
    Phase(RestorePhase),
    /// Until a rollout has added a control-plane machine, or as for `Idle`.
    Surge,
    /// Until the operator has finished, or waits for the user.
    Idle,
    /// Until the guest is ready. The user does whatever the status advises.
    Ready,
    /// Until the GuestCluster is gone, following advice too.
    Gone,
}

/// A sequence.
#[derive(Clone, Debug)]
pub struct Plan {
    pub steps: Vec<(Action, Wait)>,
    /// After a failed restore, the user gives up instead of trying again.
    pub gives_up: bool,
    /// The backup schedule. Every guest also gets a backup at once.
    pub schedule: &'static str,
}

/// What the actions so far make possible.
struct Generator {
    rng: Xoshiro256PlusPlus,
    steps: Vec<(Action, Wait)>,
    has_classes: bool,
    is_paused: bool,
    /// The steps taken of an unfinished rotation.
    rotation_steps: u32,
    /// A weight for each feature. Few features at a time meet more often than all of them.
    weights: [u32; 7],
}

impl Plan {
    /// Returns a plan that creates a guest, takes `steps` actions and ends with a ready guest.
    pub fn generate(seed: u64, steps: u64) -> Self {
        let mut rng = Xoshiro256PlusPlus::seed_from_u64(seed);
        let mut generator = Generator {
            weights: [(); 7].map(|()| if rng.random() { 6 } else { 1 }),
            has_classes: rng.random_ratio(1, 3),
            is_paused: false,
            rotation_steps: 0,
            steps: Vec::new(),
            rng,
        };
        if generator.has_classes {
            generator.steps.push((Action::OfferClass, Wait::Gone));
            generator.steps.push((Action::UseClass, Wait::Gone));
        }
        let create = Action::Apply {
            with_restore: false,
        };
        generator.steps.push((create, Wait::Ready));
        for _ in 0..steps {
            generator.step();
        }
        if generator.last().1 == Wait::Gone {
            generator.step();
        }
        if let Some((_, wait)) = generator.steps.last_mut() {
            *wait = Wait::Ready;
        }
        Self {
            gives_up: generator.rng.random(),
            schedule: if generator.rng.random_ratio(1, 4) {
                "* * * * *"
            } else {
                "@yearly"
            },
            steps: with_interludes(generator.steps, &mut generator.rng),
        }
    }
}

/// Adds actions that any other may follow, where the guest is ready.
fn with_interludes(steps: Vec<(Action, Wait)>, rng: &mut impl rand::Rng) -> Vec<(Action, Wait)> {
    let (mut all, last) = (Vec::new(), steps.len() - 1);
    for (index, step) in steps.into_iter().enumerate() {
        all.push(step);
        if step.1 == Wait::Ready && index < last && rng.random_ratio(1, 3) {
            all.push((
                if rng.random() {
                    Action::Hibernate
                } else {
                    Action::Revoke
                },
                Wait::Idle,
            ));
        }
    }
    all
}

impl Generator {
    fn last(&self) -> (Action, Wait) {
        let last = self.steps.last().copied();
        last.unwrap_or((Action::Delete, Wait::Gone))
    }

    fn step(&mut self) {
        let choices = self.choices();
        let Ok(&(_, action)) = choices.choose_weighted(&mut self.rng, |(weight, _)| *weight) else {
            return;
        };
        let phases = [
            RestorePhase::Verifying,
            RestorePhase::Stopping,
            RestorePhase::Restoring,
            RestorePhase::Joining,
        ];
        let wait = match action {
            Action::Orphan | Action::Delete => Wait::Gone,
            Action::Restore { .. } | Action::Recreate { fails: false } if self.rng.random() => {
                Wait::Phase(phases[self.rng.random_range(0..phases.len())])
            }
            Action::Upgrade | Action::Rotate if self.rng.random() => Wait::Surge,
            Action::Pause(true) | Action::Hibernate => Wait::Idle,
            _ if self.is_paused || self.rng.random() => Wait::Idle,
            _ => Wait::Ready,
        };
        self.rotation_steps = match action {
            Action::Rotate => (self.rotation_steps + 1) % 3,
            Action::CancelRotation => 0,
            _ => self.rotation_steps,
        };
        match action {
            Action::OfferClass => self.has_classes = true,
            Action::Pause(paused) => self.is_paused = paused,
            // The user has had to unpause the guest.
            Action::Restore { .. }
            | Action::RestoreElsewhere
            | Action::AddVolume
            | Action::Drain { .. }
            | Action::Rotate
            | Action::CancelRotation
            | Action::Autoscale { .. } => {
                self.is_paused = false;
            }
            _ => {}
        }
        self.steps.push((action, wait));
    }

    /// Returns the possible actions, with their weights.
    fn choices(&mut self) -> Vec<(u32, Action)> {
        let (coin, last) = (self.rng.random(), self.last());
        let apply = (1, Action::Apply { with_restore: coin });
        match last.0 {
            Action::Orphan => return vec![apply],
            Action::Delete => return vec![apply, (3, Action::Recreate { fails: coin })],
            _ => {}
        }
        let [edit, class, addon, backup, life, machines, keys] = self.weights;
        let (replicas, cpu) = (self.rng.random_range(1..=2), self.rng.random_range(1..=3));
        let offered = if self.has_classes { class } else { 0 };
        let is_restoring = matches!(last.1, Wait::Phase(_));
        let mut choices = vec![
            (2 * edit, Action::Resize { replicas, cpu }),
            (2 * edit, Action::Pause(!self.is_paused)),
            (2 * class - offered, Action::OfferClass),
            (offered, Action::UseClass),
            (offered, Action::ReviseClass),
            (offered, Action::DeleteClass),
            (2 * addon, Action::SetAddon { prune: false }),
            (addon, Action::SetAddon { prune: true }),
            (addon, Action::RemoveAddon),
            (backup, Action::Backup),
            (3 * backup, Action::Restore { oldest: coin }),
            (backup, Action::RestoreElsewhere),
            (u32::from(is_restoring), Action::Cancel),
            (2 * life, Action::AddVolume),
            (1, Action::RetainDisks(coin)),
            (life, Action::Hibernate),
            (2 * machines, Action::Upgrade),
            (
                2 * machines,
                Action::Drain {
                    control_plane: coin,
                },
            ),
            (2 * machines, Action::Autoscale { grows: coin }),
            (keys, Action::Revoke),
            (2 * keys + 20 * self.rotation_steps, Action::Rotate),
            (10 * self.rotation_steps.min(1), Action::CancelRotation),
            (life, Action::Orphan),
            (2 * life, Action::Delete),
        ];
        for (weight, action) in &mut choices {
            if *weight > 0 && depends_on(*action, last) {
                *weight += 40;
            }
        }
        choices
    }
}

/// Returns whether an action meets what the last one has left behind. Such pairs are preferred.
fn depends_on(action: Action, (last, wait): (Action, Wait)) -> bool {
    use Action as A;
    match (last, action) {
        (A::Pause(true), A::OfferClass | A::ReviseClass | A::Resize { .. })
        | (A::OfferClass | A::UseClass, A::Resize { .. } | A::RestoreElsewhere)
        | (A::DeleteClass | A::Resize { .. } | A::AddVolume, A::Orphan)
        | (A::SetAddon { prune: false }, A::RemoveAddon)
        | (A::RemoveAddon | A::Revoke | A::Upgrade, A::Restore { .. })
        | (A::Hibernate, A::Revoke)
        | (
            A::Autoscale { grows: true },
            A::Autoscale { grows: false } | A::Hibernate | A::Orphan,
        )
        | (A::AddVolume, A::RetainDisks(_))
        | (A::RetainDisks(_) | A::Recreate { .. }, A::Delete) => true,
        (_, A::Cancel | A::Orphan) => matches!(wait, Wait::Phase(_)),
        (_, A::Hibernate) => wait == Wait::Surge,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use std::mem::discriminant;

    use super::super::{SEEDS, STEPS};
    use super::{Action, Plan};

    fn actions(seed: u64) -> Vec<Action> {
        let steps = Plan::generate(seed, STEPS).steps;
        steps.into_iter().map(|(action, _)| action).collect()
    }

    #[test]
    fn default_seeds_contain_every_action() {
        let used = SEEDS.map(actions).concat();
        for action in (0..2000).flat_map(actions) {
            let is_same = |other: &Action| match action {
                Action::Pause(true) | Action::Drain { .. } | Action::Autoscale { .. } => {
                    *other == action
                }
                _ => discriminant(other) == discriminant(&action),
            };
            assert!(used.iter().any(is_same), "no seed has {action:?}");
        }
    }

    #[test]
    fn a_default_seed_completes_a_rotation() {
        let completes = |actions: &Vec<Action>| {
            let mut parts = actions.split(|a| matches!(a, Action::CancelRotation | Action::Delete));
            parts.any(|part| part.iter().filter(|a| **a == Action::Rotate).count() >= 3)
        };
        assert!(SEEDS.map(actions).iter().any(completes));
    }
}
