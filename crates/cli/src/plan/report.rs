//! The result of `plan` for one guest.

use std::collections::BTreeSet;

use guestcluster_planner::fleet::preview::{Operation, Step, UsableWorkers};
use guestcluster_planner::model::n_plus_one::{Analysis, GuestAnalysis, shortfall_message};
use guestcluster_runtime::store::NamespacedName;
use serde::Serialize;

use super::Exit;
use super::diff::FieldChange;
use crate::columns::align;
use crate::output::section;

#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Report {
    pub namespace: String,
    pub name: String,
    pub exists: bool,
    pub changes: Vec<FieldChange>,
    pub steps: Vec<Step>,
    pub data_disks: Vec<String>,
    pub usable_workers: UsableWorkers,
    pub blockers: Vec<String>,
    /// From the API server.
    pub warnings: Vec<String>,
    /// `None` if it was not analysed.
    pub n_plus_one: Option<NPlusOne>,
    pub notes: Vec<String>,
}

/// Whether the guest passes the N+1 check. `None` is unknown.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct NPlusOne {
    before: Option<bool>,
    after: Option<bool>,
    /// The worst failure afterwards.
    message: Option<String>,
    /// Other guests that would start to fail the check.
    affected_guests: Vec<String>,
}

fn passes(analysis: &Analysis, guest: &str) -> Option<bool> {
    let result = analysis.guests.get(guest)?;
    let is_known = result.inconclusive.is_empty()
        && result
            .zones
            .iter()
            .all(|zones| zones.count > 0 && zones.inconclusive.is_empty());
    if worst(result).is_some() {
        Some(false)
    } else {
        is_known.then_some(true)
    }
}

impl NPlusOne {
    pub fn new(guest: &str, before: &Analysis, after: &Analysis, affected: &[String]) -> Self {
        Self {
            before: passes(before, guest),
            after: passes(after, guest),
            message: after.guests.get(guest).and_then(worst),
            affected_guests: affected.to_vec(),
        }
    }

    /// Returns the guests that start to fail, except the `planned` ones, which have a report.
    pub fn affected(
        planned: &BTreeSet<String>,
        before: &Analysis,
        after: &Analysis,
    ) -> Vec<String> {
        let is_affected = |other: &&String| {
            !planned.contains(*other)
                && passes(after, other) == Some(false)
                && passes(before, other) != Some(false)
        };
        after.guests.keys().filter(is_affected).cloned().collect()
    }

    fn lines(&self) -> Vec<String> {
        let verb = |passes| if passes { "passes" } else { "fails" };
        let today = self
            .before
            .map_or_default(|before| format!(" ({} today)", verb(before)));
        let mut lines = Vec::from_iter(self.message.clone());
        lines.insert(
            0,
            format!(
                "The check {} afterwards{today}",
                self.after.map_or("has no result", verb)
            ),
        );
        if !self.affected_guests.is_empty() {
            lines.push(format!(
                "It starts to fail for {}",
                self.affected_guests.join(", ")
            ));
        }
        lines
    }
}

fn worst(guest: &GuestAnalysis) -> Option<String> {
    let zone = || {
        guest.zones.as_ref()?.worst().map(|(zone, loss)| {
            (
                if zone.contains('=') {
                    zone.clone()
                } else {
                    format!("zone {zone}")
                },
                loss,
            )
        })
    };
    let (lost, loss) = guest
        .worst()
        .map(|(host, loss)| (host.clone(), loss))
        .or_else(zone)?;
    Some(shortfall_message(
        &lost,
        &loss.unplaced,
        &loss.why,
        loss.recommendation.as_deref(),
    ))
}

impl Report {
    pub fn new(key: &NamespacedName, exists: bool) -> Self {
        Self {
            namespace: key.namespace.to_string(),
            name: key.name.to_string(),
            exists,
            ..Self::default()
        }
    }

    pub fn exit(&self) -> Exit {
        if !self.blockers.is_empty() {
            Exit::Blocked
        } else if self.exists && self.changes.is_empty() {
            Exit::Unchanged
        } else {
            Exit::Changed
        }
    }

    fn workers_line(&self) -> Option<String> {
        let UsableWorkers { today, fewest, .. } = self.usable_workers;
        (today > 0 && !self.steps.is_empty()).then(|| match fewest {
            0 => format!("None at the lowest point ({today} today)"),
            _ => format!("At least {fewest} throughout ({today} today)"),
        })
    }

    pub fn text(&self) -> String {
        let state = match self.exit() {
            Exit::Unchanged => "is unchanged",
            Exit::Changed if self.exists => "would be updated",
            Exit::Changed => "would be created",
            Exit::Blocked | Exit::Error => "would be blocked",
        };
        let count = |action| {
            self.steps
                .iter()
                .filter(|step| step.action == action)
                .count()
        };
        let row = |(number, step): (usize, &Step)| {
            vec![
                format!("{number}."),
                format!("{:?}", step.action),
                step.machine.clone(),
                step.reason.clone(),
            ]
        };
        let steps = align(&(1..).zip(&self.steps).map(row).collect::<Vec<_>>());
        [
            format!(
                "GuestCluster {}/{} {state}. Machines: {} to create, {} to delete\n",
                self.namespace,
                self.name,
                count(Operation::Create),
                count(Operation::Delete)
            ),
            section("Blocked by", &self.blockers),
            section("Warnings", &self.warnings),
            section(
                "Changes",
                &self
                    .changes
                    .iter()
                    .map(ToString::to_string)
                    .collect::<Vec<_>>(),
            ),
            section(
                "Steps",
                &steps.lines().map(str::to_owned).collect::<Vec<_>>(),
            ),
            section("Data disks to delete", &self.data_disks),
            section("Usable workers", self.workers_line().as_slice()),
            section(
                "N+1",
                &self.n_plus_one.as_ref().map_or_default(NPlusOne::lines),
            ),
            section("Notes", &self.notes),
        ]
        .concat()
    }
}
