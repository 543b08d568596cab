//! Renders the rows of `map` as a table.

use super::SortBy;
use super::rows::Row;
use crate::columns::align;

/// Selects and orders the columns.
#[derive(Clone, Copy)]
pub struct Layout {
    pub by: SortBy,
    /// Also show role, pool and VM.
    pub wide: bool,
    /// Show the namespace.
    pub namespaces: bool,
}

type Column = (&'static str, fn(&Row) -> String);

fn columns(layout: Layout) -> Vec<Column> {
    let host: [Column; 2] = [("HOST", |row| or_none(row.host.as_ref())), ("ZONE", zone)];
    let mut columns: Vec<Column> = Vec::new();
    if layout.by == SortBy::Host {
        columns.extend(host);
    }
    columns.push(("TENANT", |row| row.tenant.clone()));
    if layout.namespaces {
        columns.push(("NAMESPACE", |row| row.namespace.clone()));
    }
    columns.push(("GUEST", |row| row.guest.clone()));
    columns.push(("MACHINE", |row| row.machine.clone()));
    if layout.wide {
        columns.push(("ROLE", |row| row.role.clone()));
        columns.push(("POOL", |row| row.pool.clone()));
        columns.push(("VM", |row| or_none(row.vm.as_ref())));
    }
    columns.push(("VMI", |row| or_none(row.instance.as_ref())));
    columns.push(("POD", |row| or_none(row.pod.as_ref())));
    if layout.by == SortBy::Guest {
        columns.extend(host);
    }
    columns.push(("NOTES", |row| row.notes.join("; ")));
    columns
}

fn or_none(text: Option<&String>) -> String {
    text.cloned().unwrap_or_else(|| "-".to_owned())
}

fn zone(row: &Row) -> String {
    if row.host.is_some() && !row.zone_known {
        return "?".to_owned();
    }
    or_none(row.zone.as_ref())
}

/// Renders the table, or nothing if there are no rows.
pub fn table(rows: &[Row], layout: Layout) -> String {
    if rows.is_empty() {
        return String::new();
    }
    let columns = columns(layout);
    let heading = columns.iter().map(|(name, _)| (*name).to_owned()).collect();
    let cells = rows
        .iter()
        .map(|row| columns.iter().map(|(_, cell)| cell(row)).collect());
    let lines: Vec<Vec<String>> = std::iter::once(heading).chain(cells).collect();
    align(&lines)
}

#[cfg(test)]
mod tests;
