//! The work queue's data structure, without locks or timers.

use std::collections::{BTreeMap, BTreeSet};

use crate::clock::Instant;

/// Limits the reconciles that run without a slot, because each takes memory and connections.
pub(super) const MAX_RELEASED: usize = 64;

/// Queued keys by due time, and running keys.
#[derive(Debug)]
pub(super) struct Schedule<Id> {
    due: BTreeMap<Id, Instant>,
    order: BTreeSet<(Instant, Id)>,
    /// Running keys, with their next due time if they were added again.
    running: BTreeMap<Id, Option<Instant>>,
    /// The running keys that hold a slot.
    slots: BTreeSet<Id>,
    pub(super) group_limit: Option<GroupLimit<Id>>,
}

/// Limits how many slots the keys of one group hold.
#[derive(Debug)]
pub(super) struct GroupLimit<Id> {
    pub(super) group: fn(&Id) -> &str,
    pub(super) max: usize,
}

impl<Id> Default for Schedule<Id> {
    fn default() -> Self {
        Self {
            due: BTreeMap::new(),
            order: BTreeSet::new(),
            running: BTreeMap::new(),
            slots: BTreeSet::new(),
            group_limit: None,
        }
    }
}

impl<Id: Ord + Clone> Schedule<Id> {
    /// Schedules a key, unless it is already due sooner.
    pub(super) fn add(&mut self, id: Id, at: Instant) {
        if let Some(again) = self.running.get_mut(&id) {
            *again = Some(again.map_or(at, |before| before.min(at)));
            return;
        }
        match self.due.get(&id) {
            Some(before) if *before <= at => return,
            Some(before) => {
                self.order.remove(&(*before, id.clone()));
            }
            None => {}
        }
        self.due.insert(id.clone(), at);
        self.order.insert((at, id));
    }

    /// Takes the most overdue key and marks it running until [`done`](Self::done).
    pub(super) fn take(&mut self, now: Instant) -> Option<Id> {
        let next = self.next().filter(|(at, _)| *at <= now)?.clone();
        let (_, id) = self.order.take(&next)?;
        self.due.remove(&id);
        self.running.insert(id.clone(), None);
        self.slots.insert(id.clone());
        Some(id)
    }

    /// Lets a running key continue without its slot, unless too many already do.
    pub(super) fn release_slot(&mut self, id: &Id) {
        if self.running.len() - self.slots.len() < MAX_RELEASED {
            self.slots.remove(id);
        }
    }

    pub(super) fn used_slots(&self) -> usize {
        self.slots.len()
    }

    /// Finishes a key. It is due again at `next`, or sooner if it was added while running.
    pub(super) fn done(&mut self, id: &Id, next: Option<Instant>) {
        self.slots.remove(id);
        let again = self.running.remove(id).flatten();
        let at = match (again, next) {
            (Some(again), Some(next)) => Some(again.min(next)),
            (again, next) => again.or(next),
        };
        if let Some(at) = at {
            self.add(id.clone(), at);
        }
    }

    pub(super) fn next_due(&self) -> Option<Instant> {
        self.next().map(|(at, _)| *at)
    }

    /// Returns the earliest key whose group is below its limit.
    fn next(&self) -> Option<&(Instant, Id)> {
        let Some(GroupLimit { group, max }) = &self.group_limit else {
            return self.order.first();
        };
        self.order.iter().find(|(_, id)| {
            let running = self.slots.iter();
            running.filter(|other| group(other) == group(id)).count() < *max
        })
    }

    pub(super) fn len(&self) -> usize {
        self.due.len()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use proptest::prelude::*;

    use super::*;
    use crate::clock::monotonic;

    fn after(start: Instant, seconds: u64) -> Instant {
        start + Duration::from_secs(seconds)
    }

    #[test]
    fn deduplicates_to_earliest_time() {
        let start = monotonic();
        let mut schedule = Schedule::default();
        for seconds in [5, 2, 9] {
            schedule.add("a", after(start, seconds));
        }
        assert_eq!(schedule.take(after(start, 1)), None);
        assert_eq!(schedule.take(after(start, 2)), Some("a"));
        schedule.done(&"a", None);
        assert_eq!(schedule.take(after(start, 60)), None);
    }

    #[test]
    fn requeues_key_added_while_running() {
        let start = monotonic();
        let mut schedule = Schedule::default();
        schedule.add("a", start);
        assert_eq!(schedule.take(start), Some("a"));
        schedule.add("a", after(start, 1));
        assert_eq!(schedule.take(after(start, 1)), None, "already running");
        schedule.done(&"a", Some(after(start, 600)));
        assert_eq!(schedule.take(after(start, 1)), Some("a"));
    }

    #[derive(Clone, Copy, Debug)]
    enum Step {
        Add(u8, u64),
        Take,
        Done(u8),
        Wait(u64),
    }

    fn step() -> impl Strategy<Value = Step> {
        prop_oneof![
            (0..4_u8, 0..20_u64).prop_map(|(id, wait)| Step::Add(id, wait)),
            Just(Step::Take),
            (0..4_u8).prop_map(Step::Done),
            (0..10_u64).prop_map(Step::Wait),
        ]
    }

    proptest! {
        #[test]
        fn keys_never_overlap_or_get_lost(
            steps in prop::collection::vec(step(), 0..200),
        ) {
            let mut now = monotonic();
            let mut schedule = Schedule::default();
            let (mut running, mut queued) = (BTreeSet::new(), BTreeSet::new());
            for step in steps {
                match step {
                    Step::Add(id, wait) => {
                        schedule.add(id, after(now, wait));
                        queued.insert(id);
                    }
                    Step::Take => if let Some(id) = schedule.take(now) {
                        prop_assert!(running.insert(id), "{id} runs twice");
                        queued.remove(&id);
                    },
                    Step::Done(id) => if running.remove(&id) { schedule.done(&id, None); },
                    Step::Wait(seconds) => now = after(now, seconds),
                }
            }
            for id in &running {
                schedule.done(id, None);
            }
            let left: BTreeSet<_> =
                std::iter::from_fn(|| schedule.take(after(now, 1000))).collect();
            prop_assert_eq!(left, queued);
        }
    }
}
