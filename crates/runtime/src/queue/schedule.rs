//! The work queue's data structure, without locks or timers.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::clock::Instant;

/// Limits the reconciles that run without a slot, because each takes memory and connections.
pub(super) const MAX_RELEASED: usize = 64;

/// How long a poll lets other keys go first. Without a limit, a flood of changes would starve it.
const POLL_YIELDS: Duration = Duration::from_secs(60);

/// When a key is to run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Due {
    pub(super) at: Instant,
    /// Nothing has changed, and the key has only just run.
    pub(super) is_poll: bool,
}

impl Due {
    pub(super) const fn at(at: Instant) -> Self {
        Self { at, is_poll: false }
    }

    fn or_sooner(self, other: Option<Self>) -> Self {
        other.map_or(self, |other| Self {
            at: self.at.min(other.at),
            is_poll: self.is_poll && other.is_poll,
        })
    }
}

/// Queued keys by due time, and running keys.
#[derive(Debug)]
pub(super) struct Schedule<Id> {
    due: BTreeMap<Id, Due>,
    /// Indexed by [`Due::is_poll`].
    order: [BTreeSet<(Instant, Id)>; 2],
    /// Running keys, with their next due time if they were added again.
    running: BTreeMap<Id, Option<Due>>,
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
            order: Default::default(),
            running: BTreeMap::new(),
            slots: BTreeSet::new(),
            group_limit: None,
        }
    }
}

impl<Id: Ord + Clone> Schedule<Id> {
    /// Schedules a key, unless it is already due sooner.
    pub(super) fn add(&mut self, id: Id, due: Due) {
        if let Some(again) = self.running.get_mut(&id) {
            *again = Some(due.or_sooner(*again));
            return;
        }
        let due = due.or_sooner(self.remove(&id));
        self.due.insert(id.clone(), due);
        self.order[usize::from(due.is_poll)].insert((due.at, id));
    }

    fn remove(&mut self, id: &Id) -> Option<Due> {
        let due = self.due.remove(id)?;
        self.order[usize::from(due.is_poll)].remove(&(due.at, id.clone()));
        Some(due)
    }

    /// Takes the most overdue key and marks it running until [`done`](Self::done).
    pub(super) fn take(&mut self, now: Instant) -> Option<Id> {
        let heads = self.heads().zip([Duration::ZERO, POLL_YIELDS]);
        let heads = heads.filter_map(|(head, yields)| {
            let (at, id) = head.filter(|(at, _)| *at <= now)?;
            Some((*at + yields, id))
        });
        let id = heads.min()?.1.clone();
        self.remove(&id);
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
    pub(super) fn done(&mut self, id: &Id, next: Option<Due>) {
        self.slots.remove(id);
        let again = self.running.remove(id).flatten();
        for due in again.into_iter().chain(next) {
            self.add(id.clone(), due);
        }
    }

    pub(super) fn next_due(&self) -> Option<Instant> {
        self.heads().flatten().map(|(at, _)| *at).min()
    }

    /// Returns the earliest key of each order whose group is below its limit.
    fn heads(&self) -> impl Iterator<Item = Option<&(Instant, Id)>> {
        let has_room = |id| {
            self.group_limit.iter().all(|GroupLimit { group, max }| {
                let running = self.slots.iter();
                running.filter(|other| group(other) == group(id)).count() < *max
            })
        };
        self.order
            .iter()
            .map(move |keys| keys.iter().find(|(_, id)| has_room(id)))
    }

    pub(super) fn len(&self) -> usize {
        self.due.len()
    }
}

#[cfg(test)]
mod tests {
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
            schedule.add("a", Due::at(after(start, seconds)));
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
        schedule.add("a", Due::at(start));
        assert_eq!(schedule.take(start), Some("a"));
        schedule.add("a", Due::at(after(start, 1)));
        assert_eq!(schedule.take(after(start, 1)), None, "already running");
        schedule.done(&"a", Some(Due::at(after(start, 600))));
        assert_eq!(schedule.take(after(start, 1)), Some("a"));
    }

    #[test]
    fn polls_yield_for_a_limited_time_and_until_their_key_changes() {
        let (start, mut schedule) = (monotonic(), Schedule::default());
        for (id, seconds, is_poll) in [
            ("starved", 0, true),
            ("poll", 50, true),
            ("changed", 55, true),
            ("unseen", 70, false),
            ("changed", 80, false),
        ] {
            let at = after(start, seconds);
            schedule.add(id, Due { at, is_poll });
        }
        let order: Vec<_> = std::iter::from_fn(|| schedule.take(after(start, 90))).collect();
        assert_eq!(order, ["changed", "starved", "unseen", "poll"]);
    }

    #[derive(Clone, Copy, Debug)]
    enum Step {
        Add(u8, u64, bool),
        Take,
        Done(u8),
        Wait(u64),
    }

    fn step() -> impl Strategy<Value = Step> {
        prop_oneof![
            (0..4_u8, 0..20_u64, any::<bool>())
                .prop_map(|(id, wait, poll)| Step::Add(id, wait, poll)),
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
                    Step::Add(id, wait, is_poll) => {
                        schedule.add(id, Due { at: after(now, wait), is_poll });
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
