//! Enumerates machine, host and operator faults.

use super::RECONCILE;
use crate::world::{ReconcileFault, Transition, World};

/// Returns every fault that can occur next, each as a sequence of transitions.
pub(super) fn enumerate(world: &World, lag: usize) -> Vec<Vec<Transition>> {
    let mut all: Vec<Vec<Transition>> = world
        .faults()
        .into_iter()
        .map(|fault| vec![fault])
        .collect();
    // The operator is down for a long time.
    all.extend(
        world
            .awaits_remediation()
            .then(|| vec![Transition::UnhealthyTimeout]),
    );
    let boots = world.last_resorts().contains(&Transition::BootTimeout);
    all.extend(boots.then(|| vec![Transition::BootTimeout]));
    let actions = world.dry_run().0.actions.len();
    // A crash before the first action is a no-op, and one after the last equals `StatusLost`.
    let mut faults: Vec<ReconcileFault> = (1..actions).map(ReconcileFault::Crash).collect();
    faults.extend((0..actions).map(ReconcileFault::LostResponse));
    faults.extend((actions > 0).then_some(ReconcileFault::Rejected(0)));
    faults.push(ReconcileFault::StatusLost);
    all.extend(
        faults
            .into_iter()
            .map(|fault| vec![Transition::Reconcile(fault)]),
    );
    let mut observed = world.clone();
    observed.transition(&Transition::Observe);
    add_stale(&observed, lag, &[Transition::Observe], &mut all);
    all
}

/// Adds reconciles that use an observation up to `lag` transitions old.
fn add_stale(world: &World, lag: usize, path: &[Transition], all: &mut Vec<Vec<Transition>>) {
    if lag == 0 {
        return;
    }
    let before = world.fingerprint();
    for step in world
        .transitions()
        .into_iter()
        .filter(|step| *step != RECONCILE)
    {
        let mut world = world.clone();
        world.transition(&step);
        if world.fingerprint() == before {
            continue;
        }
        let path: Vec<Transition> = path.iter().cloned().chain([step]).collect();
        for fault in [
            ReconcileFault::StaleCache,
            ReconcileFault::StaleProbes,
            ReconcileFault::StaleAll,
        ] {
            let reconcile = Transition::Reconcile(fault);
            all.push(path.iter().cloned().chain([reconcile]).collect());
        }
        add_stale(&world, lag - 1, &path, all);
    }
}
