//! An explicit-state model checker for small clusters.
//!
//! Applies every [`Transition`] to every state, merging states with the same
//! [`World::fingerprint`]. States are explored by fault count, then by depth, so counterexamples
//! are minimal. It checks:
//! - Safety: no action violates an invariant (`world/invariants.rs`).
//! - Liveness: once faults stop, following the first effective transition from each state ends,
//!   without a cycle, in the desired state ([`World::convergence_error`]).

mod faults;
mod graph;

use std::collections::BTreeMap;
use std::fmt;

use crate::world::{ReconcileFault, Transition, World};
use graph::{Graph, Id};

/// A reconcile without faults.
pub const RECONCILE: Transition = Transition::Reconcile(ReconcileFault::None);

/// Limits of the exploration.
#[derive(Clone, Copy, Debug)]
pub struct Bounds {
    /// Maximum faults per trace.
    pub faults: usize,
    /// Maximum transitions between an observation and a stale reconcile that uses it.
    pub lag: usize,
    /// The check fails beyond this many states.
    pub states: usize,
}

/// The result of an exploration.
#[derive(Clone, Debug, Default)]
pub struct Outcome {
    /// Distinct states.
    pub states: usize,
    /// Transitions applied.
    pub transitions: usize,
    /// Final states in which faults destroyed quorum and status asks for manual intervention.
    pub quorum_lost: usize,
    /// The first violation, with its trace.
    pub violation: Option<String>,
}

impl fmt::Display for Outcome {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            out,
            "{} states, {} transitions",
            self.states, self.transitions
        )?;
        match self.quorum_lost {
            0 => Ok(()),
            number => write!(out, ", {number} states need manual intervention"),
        }
    }
}

/// Explores all states reachable from `start`.
pub fn explore(start: &World, bounds: Bounds) -> Outcome {
    let mut checker = Checker {
        bounds,
        graph: Graph::default(),
        outcome: Outcome::default(),
        next: Vec::new(),
    };
    let found = checker.explore(start).err();
    Outcome {
        states: checker.graph.len(),
        violation: found.map(|found| checker.trace(start, &found)),
        ..checker.outcome
    }
}

/// A violation, reached by applying `steps` to state `from`.
struct Counterexample {
    message: String,
    from: Id,
    steps: Vec<Transition>,
}

struct Checker {
    bounds: Bounds,
    graph: Graph,
    outcome: Outcome,
    /// The frontier.
    next: Vec<(Id, World)>,
}

/// States by depth.
type Depths = BTreeMap<usize, Vec<(Id, World)>>;

impl Checker {
    fn explore(&mut self, start: &World) -> Result<(), Counterexample> {
        let mut start = start.clone();
        start.set_logging(false);
        self.next = vec![(self.graph.root(start.fingerprint()), start)];
        let mut before = Depths::new();
        for faults in 0..=self.bounds.faults {
            before = self.layer(before, faults)?;
        }
        match self.graph.find_cycle() {
            None => Ok(()),
            Some((from, steps)) => Err(Counterexample {
                message: "livelock: the cluster never settles".to_owned(),
                from,
                steps,
            }),
        }
    }

    /// Explores all states with one more fault than `before`.
    fn layer(&mut self, mut before: Depths, faults: usize) -> Result<Depths, Counterexample> {
        let mut reached = Depths::new();
        let mut depth = 0;
        while !(self.next.is_empty() && before.is_empty()) {
            for (id, world) in std::mem::take(&mut self.next) {
                self.expand(id, &world, faults)?;
                if faults < self.bounds.faults {
                    reached.entry(depth).or_default().push((id, world));
                }
            }
            for (id, world) in before.remove(&depth).unwrap_or_default() {
                for steps in faults::enumerate(&world, self.bounds.lag) {
                    self.add_edge(id, &world, steps)?;
                }
            }
            depth += 1;
        }
        Ok(reached)
    }

    /// Applies every fault-free transition.
    fn expand(&mut self, id: Id, world: &World, faults: usize) -> Result<(), Counterexample> {
        let (recovery, usual): (Vec<Transition>, Vec<Transition>) = world
            .transitions()
            .into_iter()
            .partition(|step| matches!(step, Transition::HostRecovers(_)));
        let mut fair = self.apply_each(id, world, usual)?;
        // Timeouts expire only when nothing else can happen. An earlier expiry counts as a fault.
        let waits = fair.is_none() && world.awaits_remediation();
        let later = self.apply_each(id, world, waits.then_some(Transition::UnhealthyTimeout))?;
        fair = fair.or(later);
        let recovery = self.apply_each(id, world, recovery)?;
        fair = fair.or(recovery);
        if fair.is_none() {
            fair = self.apply_first(id, world, world.last_resorts())?;
        }
        if fair.is_none() {
            self.check_terminal(id, world, faults)?;
        }
        self.graph.set_fair(id, fair);
        Ok(())
    }

    /// Checks that a terminal state matches the spec.
    fn check_terminal(
        &mut self,
        id: Id,
        world: &World,
        faults: usize,
    ) -> Result<(), Counterexample> {
        let Some(message) = world.convergence_error() else {
            return Ok(());
        };
        // The operator must never destroy quorum. One fault may, but only by killing the sole,
        // adopted member.
        let may_be_lost = faults > 1 || (faults == 1 && world.has_lost_adopted());
        if may_be_lost && world.needs_intervention() {
            self.outcome.quorum_lost += 1;
            return Ok(());
        }
        Err(Counterexample {
            message,
            from: id,
            steps: Vec::new(),
        })
    }

    /// Applies each transition, and returns the first that changes the state, with its target.
    fn apply_each(
        &mut self,
        id: Id,
        world: &World,
        steps: impl IntoIterator<Item = Transition>,
    ) -> Result<Option<(Id, Transition)>, Counterexample> {
        let mut first = None;
        for step in steps {
            let reached = self.add_edge(id, world, vec![step.clone()])?;
            first = first.or_else(|| (reached != id).then_some((reached, step)));
        }
        Ok(first)
    }

    /// Tries transitions until one changes the state.
    fn apply_first(
        &mut self,
        id: Id,
        world: &World,
        steps: Vec<Transition>,
    ) -> Result<Option<(Id, Transition)>, Counterexample> {
        for step in steps {
            let reached = self.apply_each(id, world, [step])?;
            if reached.is_some() {
                return Ok(reached);
            }
        }
        Ok(None)
    }

    /// Applies a sequence of transitions as one edge, without recording intermediate states.
    fn add_edge(
        &mut self,
        from: Id,
        world: &World,
        steps: Vec<Transition>,
    ) -> Result<Id, Counterexample> {
        let mut world = world.clone();
        for step in &steps {
            world.transition(step);
        }
        self.outcome.transitions += 1;
        if let Some(message) = world.violations().first() {
            let message = message.clone();
            return Err(Counterexample {
                message,
                from,
                steps,
            });
        }
        if self.graph.len() > self.bounds.states {
            let message = format!("more than {} states", self.bounds.states);
            return Err(Counterexample {
                message,
                from,
                steps,
            });
        }
        let (id, is_new) = self.graph.add(world.fingerprint(), (from, steps));
        if is_new {
            world.clear_conditions();
            self.next.push((id, world));
        }
        Ok(id)
    }

    /// Replays a counterexample with logging enabled.
    fn trace(&self, start: &World, found: &Counterexample) -> String {
        let mut world = start.clone();
        world.set_logging(true);
        for step in self.graph.path(found.from).iter().chain(&found.steps) {
            world.transition(step);
        }
        let machines = world.status().control_plane.machines;
        let phase = |m: &guestcluster_api::status::MachineStatus| format!("{} {}", m.name, m.phase);
        let machines: Vec<String> = machines.iter().map(phase).collect();
        format!("{}\n{}\n{machines:?}", found.message, world.log())
    }
}
