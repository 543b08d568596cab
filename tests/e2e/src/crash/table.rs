//! The result table, with a row per operation and a column per fault.

use std::collections::{BTreeMap, BTreeSet};

use super::fault::{Injection, Trigger};
use super::operation::Operation;

#[derive(Clone, Copy, Debug, Default)]
struct Cell {
    faults: usize,
    runs: usize,
    converged: usize,
}

/// Results of all runs.
#[derive(Debug, Default)]
pub struct Table {
    writes: BTreeMap<Operation, usize>,
    cells: BTreeMap<(Operation, &'static str), Cell>,
}

/// The column of runs without faults.
pub const NO_FAULT: &str = "calm";

/// Columns in order.
pub const COLUMNS: [&str; 12] = [
    NO_FAULT,
    "death",
    "lost-answer",
    "409",
    "429",
    "500",
    "late-answer",
    "lost-request",
    "late-request",
    "stale-cache",
    "cut-watch",
    "freeze",
];

impl Table {
    /// Records one operation. Ignores a success with too few writes to trigger its fault.
    pub fn record(
        &mut self,
        operation: Operation,
        injection: Injection,
        writes: usize,
        faults: usize,
        converged: bool,
    ) {
        if injection.trigger == Trigger::None && converged {
            self.writes.insert(operation, writes);
        } else if faults == 0 && converged {
            return;
        }
        let cell = self
            .cells
            .entry((operation, injection.column()))
            .or_default();
        cell.faults += faults;
        cell.runs += 1;
        cell.converged += usize::from(converged);
    }

    /// Returns the highest fault-free write count among these operations.
    pub fn max_writes(&self, among: &[Operation]) -> usize {
        let writes = among
            .iter()
            .filter_map(|operation| self.writes.get(operation));
        writes.copied().max().unwrap_or_default()
    }

    /// Renders the table as text.
    pub fn render(&self) -> String {
        let used = |column: &&str| self.cells.keys().any(|(_, name)| name == column);
        let columns: Vec<&str> = COLUMNS.into_iter().filter(used).collect();
        let heads = columns.iter().map(|column| format!("{column:>13}"));
        let head = format!(
            "{:<14}{:>7}{}",
            "operation",
            "writes",
            heads.collect::<String>()
        );
        let done = |operation: &Operation| self.writes.contains_key(operation);
        let lines = Operation::ALL.into_iter().filter(done).map(|operation| {
            let writes = self.writes.get(&operation).copied().unwrap_or_default();
            let cells = columns.iter().map(|column| {
                let cell = self.cells.get(&(operation, *column));
                let shown = cell.map_or_else(String::new, |cell| {
                    format!("{}/{} ({})", cell.converged, cell.runs, cell.faults)
                });
                format!("{shown:>13}")
            });
            format!(
                "\n{:<14}{writes:>7}{}",
                operation.name(),
                cells.collect::<String>()
            )
        });
        let lines: String = lines.collect();
        format!("{head}{lines}\nconverged/runs (faults)")
    }

    /// Returns the columns whose fault never fired.
    pub fn untried(&self, columns: impl Iterator<Item = &'static str>) -> BTreeSet<&'static str> {
        let tried = |column: &&str| self.cells.keys().any(|(_, name)| name == column);
        columns.filter(|column| !tried(column)).collect()
    }

    /// Counts the passed and failed cells.
    pub fn tally(&self) -> (usize, usize) {
        let good = self
            .cells
            .values()
            .filter(|cell| cell.converged == cell.runs)
            .count();
        (good, self.cells.len() - good)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::crash::fault::Fault;

    #[test]
    fn counts_only_runs_with_faults() {
        let mut table = Table::default();
        let injection = Injection {
            trigger: Trigger::Only(9),
            fault: Fault::Crash,
        };
        table.record(Operation::Create, Injection::NONE, 8, 0, true);
        table.record(Operation::Create, injection, 8, 0, true);
        assert_eq!(table.tally(), (1, 0));
        assert_eq!(
            table.untried([NO_FAULT, "death"].into_iter()),
            ["death"].into()
        );
        table.record(Operation::Create, injection, 9, 1, false);
        assert_eq!(table.tally(), (1, 1));
        assert_eq!(table.max_writes(&Operation::ALL), 8);
        assert!(table.render().contains("0/1 (1)"), "{}", table.render());
    }
}
