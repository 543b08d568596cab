//! Chooses the operations and faults of each run.

use std::time::Duration;

use super::fault::{Fault, Injection, Trigger};
use super::operation::Operation;
use super::table::Table;

/// How long watches lag behind.
const LAG: Duration = Duration::from_secs(3);
/// Longer than the operator waits for its writes to reach its cache.
const LONG_LAG: Duration = Duration::from_secs(35);

/// One fault per column.
const KINDS: [Fault; 11] = [
    Fault::Crash,
    Fault::LostResponse,
    Fault::Reject(409),
    Fault::Reject(429),
    Fault::Reject(500),
    Fault::LateResponse,
    Fault::LostRequest,
    Fault::LateRequest,
    Fault::StaleCache(LAG),
    Fault::CutWatch,
    Fault::Freeze,
];

/// A sequence of operations and the faults to inject into them.
#[derive(Clone, Debug)]
pub struct Schedule {
    /// The operations, in order.
    pub operations: &'static [Operation],
    trigger: Trigger,
    /// Assigned to the operations round-robin.
    faults: Vec<Fault>,
}

impl Schedule {
    /// Creates a schedule without faults.
    pub const fn fault_free(operations: &'static [Operation]) -> Self {
        Self {
            operations,
            trigger: Trigger::None,
            faults: Vec::new(),
        }
    }

    fn new(operations: &'static [Operation], trigger: Trigger, faults: &[Fault]) -> Self {
        Self {
            operations,
            trigger,
            faults: faults.to_vec(),
        }
    }

    /// Pairs each operation with its fault.
    pub fn steps(&self) -> impl Iterator<Item = (Operation, Injection)> {
        let injections = self.faults.iter().map(|&fault| Injection {
            trigger: self.trigger,
            fault,
        });
        let injections = injections.cycle().chain(std::iter::repeat(Injection::NONE));
        self.operations.iter().copied().zip(injections)
    }

    /// Returns the number of operator replicas needed.
    pub fn replicas(&self) -> usize {
        let replicas = self.faults.iter().map(|fault| fault.replicas());
        replicas.max().unwrap_or(1)
    }

    /// Returns the columns that the schedule covers.
    pub fn columns(&self) -> impl Iterator<Item = &'static str> {
        self.faults.iter().map(|fault| fault.column())
    }

    /// Whether the schedule covers one of these columns. An empty list matches all.
    pub fn covers(&self, columns: &[String]) -> bool {
        let named = |own| columns.iter().any(|column| column == own);
        columns.is_empty() || self.columns().any(named)
    }
}

/// Returns a few schedules that together cover every fault.
///
/// If every write failed, a token and its Secret could never both be created. Rejections are spaced
/// further apart, because one action retries up to six writes together. Faults that cost a timeout
/// are rarer still.
pub fn quick() -> Vec<Schedule> {
    let rejections = [409, 429, 500].map(Fault::Reject);
    let timeouts = [Fault::LateResponse, Fault::LostRequest, Fault::LateRequest];
    let caches = [Fault::StaleCache(LAG), Fault::CutWatch];
    // Freeze only once, during scale-up: the Lease takes 30 s to expire.
    let cut = Fault::CutWatch;
    let freeze = [cut, Fault::Freeze, cut, cut];
    vec![
        Schedule::new(Operation::SHORT, Trigger::Every(1, 2), &[Fault::Crash]),
        Schedule::new(
            Operation::SHORT,
            Trigger::Every(1, 2),
            &[Fault::LostResponse],
        ),
        Schedule::new(Operation::RESTORE, Trigger::Every(1, 2), &[Fault::Crash]),
        Schedule::new(
            Operation::RESTORE,
            Trigger::Every(1, 2),
            &[Fault::LostResponse],
        ),
        Schedule::new(Operation::BRIEF, Trigger::Every(2, 7), &rejections),
        Schedule::new(Operation::SHORT, Trigger::Every(3, 16), &timeouts),
        Schedule::new(Operation::SHORT, Trigger::Every(2, 4), &caches),
        Schedule::new(Operation::BRIEF, Trigger::Only(15), &freeze),
    ]
}

/// Returns one schedule per fault and write, plus long schedules that hit every seventh write at
/// each offset. Faults that take 30 s are only sampled.
pub fn exhaustive(table: &Table) -> Vec<Schedule> {
    let for_fault = |fault: Fault| match fault {
        Fault::Freeze => sampled(fault, 2, table),
        Fault::StaleCache(_) => {
            let mut schedules = sampled(Fault::StaleCache(LONG_LAG), 5, table);
            schedules.extend(each_write(fault, table));
            schedules
        }
        Fault::LateResponse | Fault::LostRequest | Fault::LateRequest | Fault::CutWatch => {
            each_write(fault, table)
        }
        Fault::Crash | Fault::LostResponse | Fault::Reject(_) => {
            let mut schedules = every_seventh_write(fault);
            schedules.extend(each_write(fault, table));
            schedules
        }
    };
    let restores = KINDS
        .into_iter()
        .filter(|fault| *fault != Fault::Freeze)
        .flat_map(|fault| {
            let period = if matches!(
                fault,
                Fault::LateResponse | Fault::LostRequest | Fault::LateRequest
            ) {
                16
            } else {
                7
            };
            (1..=period).map(move |first| {
                Schedule::new(Operation::RESTORE, Trigger::Every(first, period), &[fault])
            })
        });
    KINDS
        .into_iter()
        .flat_map(for_fault)
        .chain(restores)
        .collect()
}

fn every_seventh_write(fault: Fault) -> Vec<Schedule> {
    let first = 1..=7;
    first
        .map(|first| Schedule::new(Operation::LONG, Trigger::Every(first, 7), &[fault]))
        .collect()
}

fn each_write(fault: Fault, table: &Table) -> Vec<Schedule> {
    let writes = 1..=table.max_writes(Operation::SHORT);
    writes
        .map(|number| Schedule::new(Operation::SHORT, Trigger::Only(number), &[fault]))
        .collect()
}

/// Returns a brief schedule for every `step`th write.
fn sampled(fault: Fault, step: usize, table: &Table) -> Vec<Schedule> {
    let writes = (1..=table.max_writes(Operation::BRIEF)).step_by(step);
    writes
        .map(|number| Schedule::new(Operation::BRIEF, Trigger::Only(number), &[fault]))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quick_schedules_cover_every_fault() {
        let schedules = quick();
        let steps = schedules.iter().flat_map(Schedule::steps);
        let known: Vec<_> = steps.map(|(_, injection)| injection.column()).collect();
        for kind in KINDS {
            assert!(known.contains(&kind.column()), "{}", kind.column());
        }
    }

    #[test]
    fn assigns_faults_round_robin() {
        let faults = [Fault::Crash, Fault::Reject(409)];
        let schedule = Schedule::new(Operation::BRIEF, Trigger::Only(1), &faults);
        let columns: Vec<_> = schedule
            .steps()
            .map(|(_, injection)| injection.column())
            .collect();
        assert_eq!(columns, ["death", "409", "death", "409"]);
        assert!(schedule.covers(&["409".to_owned()]) && !schedule.covers(&["500".to_owned()]));
    }
}
