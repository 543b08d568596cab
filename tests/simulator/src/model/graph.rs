//! The graph of explored states.

use std::collections::HashMap;

use crate::world::Transition;

/// A state's index, in discovery order.
pub(super) type Id = usize;

#[derive(Default)]
pub(super) struct Graph {
    ids: HashMap<u128, Id>,
    states: Vec<State>,
}

struct State {
    /// The predecessor and the transitions from it. `None` for the root.
    parent: Option<(Id, Vec<Transition>)>,
    /// The fair transition and its target. `None` for a terminal state.
    fair: Option<(Id, Transition)>,
}

impl Graph {
    pub(super) fn len(&self) -> usize {
        self.states.len()
    }

    pub(super) fn root(&mut self, key: u128) -> Id {
        self.insert(key, None).0
    }

    /// Adds a state, and returns its ID and whether it is new.
    pub(super) fn add(&mut self, key: u128, parent: (Id, Vec<Transition>)) -> (Id, bool) {
        self.insert(key, Some(parent))
    }

    fn insert(&mut self, key: u128, parent: Option<(Id, Vec<Transition>)>) -> (Id, bool) {
        let id = self.states.len();
        let known = *self.ids.entry(key).or_insert(id);
        if known == id {
            self.states.push(State { parent, fair: None });
        }
        (known, known == id)
    }

    pub(super) fn set_fair(&mut self, id: Id, fair: Option<(Id, Transition)>) {
        self.states[id].fair = fair;
    }

    /// Returns the transitions from the root to `id`.
    pub(super) fn path(&self, mut id: Id) -> Vec<Transition> {
        let mut parts = Vec::new();
        while let Some((before, steps)) = &self.states[id].parent {
            parts.push(steps);
            id = *before;
        }
        parts.into_iter().rev().flatten().cloned().collect()
    }

    /// Returns a state on a cycle of fair transitions, with that cycle.
    pub(super) fn find_cycle(&self) -> Option<(Id, Vec<Transition>)> {
        let mut terminates = vec![false; self.states.len()];
        let mut seen_from = vec![None; self.states.len()];
        for start in 0..self.states.len() {
            let mut path = Vec::new();
            let mut id = start;
            while !terminates[id] && seen_from[id] != Some(start) {
                seen_from[id] = Some(start);
                path.push(id);
                match &self.states[id].fair {
                    Some((next, _)) => id = *next,
                    None => terminates[id] = true,
                }
            }
            if !terminates[id] {
                return Some((id, self.cycle(id)));
            }
            for id in path {
                terminates[id] = true;
            }
        }
        None
    }

    fn cycle(&self, from: Id) -> Vec<Transition> {
        let mut steps = Vec::new();
        let mut id = from;
        while let Some((next, step)) = &self.states[id].fair {
            steps.push(step.clone());
            id = *next;
            if id == from {
                break;
            }
        }
        steps
    }
}
