//! Renders the differences as a docs page, which later runs are checked against.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use super::compare::Differences;
use super::fixtures::NAMES;
use super::intended::INTENDED;

/// Path within the project.
pub(super) const PAGE: &str = "docs/reference/capk-differences.md";
const MAX_VALUE_CHARS: usize = 120;

const HEAD: &str = "# Differences from CAPK

The table lists every field that [CAPK](https://github.com/kubernetes-sigs/cluster-api-provider-kubevirt) v0.11.2 and \
the operator write differently for the same six Clusters. `cargo xtask e2e bridge/compare_with_capk` checks this page, \
and generates it if it is missing. [ADR 0014](../dev/adr/0014-cluster-api-provider.md#where-it-differs-from-capk) covers \
differences in behaviour.

| Kind | Field | CAPK | Operator | Reason |
|---|---|---|---|---|
";

/// Renders the page.
pub(super) fn page(found: &Differences) -> String {
    let mut text = HEAD.to_owned();
    for ((kind, field), difference) in found {
        let reason = INTENDED
            .iter()
            .find(|entry| entry.kind == kind && entry.field == field);
        let field = if field.is_empty() {
            let names: BTreeSet<_> = difference
                .names
                .iter()
                .map(|name| with_placeholders(name))
                .collect();
            names.into_iter().collect::<Vec<_>>().join(", ")
        } else {
            format!("`{field}`")
        };
        let (capk, ours) = (
            format_values(&difference.capk),
            format_values(&difference.ours),
        );
        let reason = reason.map_or("**not intended**", |entry| entry.reason);
        // Writing to a String cannot fail.
        let _ = writeln!(text, "| {kind} | {field} | {capk} | {ours} | {reason} |");
    }
    text
}

/// Replaces Cluster and Machine names with placeholders.
fn with_placeholders(text: &str) -> String {
    NAMES.iter().fold(text.to_owned(), |text, name| {
        let names = [
            (format!("{name}-worker"), "MACHINE"),
            (format!("{name}-1"), "MACHINE"),
            (format!("{name}-"), "CLUSTER-"),
            (format!("\"{name}\""), "\"CLUSTER\""),
        ];
        let names = names.into_iter();
        names.fold(text, |text, (own, common)| text.replace(&own, common))
    })
}

fn format_values(values: &BTreeSet<String>) -> String {
    let values: BTreeSet<_> = values
        .iter()
        .map(|value| with_placeholders(value))
        .collect();
    let values = values.iter().map(|value| {
        if value.is_empty() || value == "present" {
            return if value.is_empty() { "–" } else { "present" }.to_owned();
        }
        let short: String = value.chars().take(MAX_VALUE_CHARS).collect();
        let more = if short.len() < value.len() { "…" } else { "" };
        format!("`{}{more}`", short.replace('|', "\\|"))
    });
    // Truncation can create duplicates.
    let values: BTreeSet<_> = values.collect();
    values.into_iter().collect::<Vec<_>>().join(" or ")
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    #[test]
    fn page_lists_intended_differences() {
        let project = Path::new(env!("GUESTCLUSTER_CHECKOUT"));
        let text = std::fs::read_to_string(project.join(PAGE)).unwrap();
        let rows = text.lines().filter(|line| line.starts_with("| "));
        let rows: Vec<_> = rows.skip(1).collect();
        assert_eq!(rows.len(), INTENDED.len());
        for entry in INTENDED {
            let (kind, field) = (format!("| {} | ", entry.kind), format!("`{}`", entry.field));
            let shown = rows.iter().any(|row| {
                let has_field = entry.field.is_empty() || row.contains(&field);
                has_field
                    && row.starts_with(&kind)
                    && row.ends_with(&format!(" | {} |", entry.reason))
            });
            assert!(shown, "{} {}", entry.kind, entry.field);
        }
    }
}
