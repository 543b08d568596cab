//! Checks that rustdoc builds, links resolve and documented guarantees name existing tests.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, bail};

use crate::project::Project;
use crate::{process, test};

/// Splits a line into a guarantee and its list of tests; `None` for other lines.
type GuaranteeParser = fn(&str) -> Option<(&str, &str)>;

const GUARANTEE_PAGES: [(&str, GuaranteeParser); 2] = [
    ("docs/dev/invariants.md", parse_numbered),
    ("docs/dev/capk-faults.md", parse_table_row),
];

/// Checks the Markdown pages.
pub fn check(project: &Project) -> Result<()> {
    let mut problems = broken_links(project)?;
    problems.extend(untested_guarantees(project)?);
    problems.extend(unlisted_jobs(project)?);
    if !problems.is_empty() {
        bail!("{}", problems.join("\n  "));
    }
    Ok(())
}

/// Fails on any warning of rustdoc.
pub fn rustdoc(project: &Project) -> Result<()> {
    let mut rustdoc = project.cargo();
    // Links to private items resolve because those are documented too.
    rustdoc.env(
        "RUSTDOCFLAGS",
        "-D warnings -A rustdoc::private_intra_doc_links",
    );
    process::run(rustdoc.args([
        "doc",
        "--workspace",
        "--no-deps",
        "--locked",
        "--document-private-items",
    ]))
}

/// Reports the jobs without a pass that the support page leaves out.
fn unlisted_jobs(project: &Project) -> Result<Vec<String>> {
    let page = read(&project.path("docs/support.md"))?;
    let mut sections = page.split("\n## ");
    let section = sections.find(|own| own.starts_with("Jobs without a pass"));
    let mut jobs = test::never_passed(project)?;
    jobs.retain(|job| !section.is_some_and(|own| own.contains(&format!("`{job}`"))));
    let problem = |job| format!("add `{job}` to the jobs without a pass in docs/support.md");
    Ok(jobs.into_iter().map(problem).collect())
}

/// Reports relative Markdown links to missing files.
fn broken_links(project: &Project) -> Result<Vec<String>> {
    let mut broken = Vec::new();
    for file in project.files(".md")? {
        let text = read(&file)?;
        let dir = file.parent().unwrap_or_else(|| project.root());
        for target in relative_links(&text) {
            if !dir.join(target).exists() {
                broken.push(format!(
                    "{} links to {target}, which does not exist",
                    project.display_path(&file)
                ));
            }
        }
    }
    Ok(broken)
}

/// Returns the relative targets of `[…](target)`, without fragments.
fn relative_links(text: &str) -> impl Iterator<Item = &str> {
    text.split("](").skip(1).filter_map(|rest| {
        let target = rest.split_once(')')?.0.split('#').next()?;
        let outside = target.contains("://") || target.starts_with("mailto:");
        (!target.is_empty() && !outside).then_some(target)
    })
}

/// Reports guarantees that name no test, or a test that does not exist.
fn untested_guarantees(project: &Project) -> Result<Vec<String>> {
    let mut sources = String::new();
    for file in project.files(".rs")? {
        sources.push_str(&read(&file)?);
    }
    let mut problems = Vec::new();
    for (page, parse) in GUARANTEE_PAGES {
        let text = read(&project.path(page))?;
        let mut guarantees = text.lines().filter_map(parse).peekable();
        if guarantees.peek().is_none() {
            problems.push(format!("{page} lists no guarantees"));
        }
        for (title, tests) in guarantees {
            let mut tests = tests.split('`').skip(1).step_by(2).peekable();
            if tests.peek().is_none() {
                problems.push(format!(
                    "{page}: `{title}` names no test; end it with the `name_of_a_test`"
                ));
            }
            for test in tests.filter(|test| !sources.contains(&format!("fn {test}("))) {
                problems.push(format!("{page}: there is no test `{test}`"));
            }
        }
    }
    Ok(problems)
}

/// Parses `1. Invariant. Guard: tests`.
fn parse_numbered(line: &str) -> Option<(&str, &str)> {
    let (number, _) = line.split_once(". ")?;
    let is_number = !number.is_empty() && number.bytes().all(|b| b.is_ascii_digit());
    is_number.then(|| line.split_once("Guard: ").unwrap_or((line, "")))
}

/// Parses `| fault | behaviour | tests |`, skipping the header row.
fn parse_table_row(line: &str) -> Option<(&str, &str)> {
    let (rest, tests) = line.strip_suffix(" |")?.rsplit_once("| ")?;
    let title = rest.trim_start_matches('|').split('|').next()?.trim();
    (tests != "Tests").then_some((title, tests))
}

fn read(path: &Path) -> Result<String> {
    fs::read_to_string(path).with_context(|| format!("read {}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_relative_links() {
        let text = "[a](docs/a.md#part), [b](https://example.com), [c](#here) and [d](../d.rs).";
        assert_eq!(
            relative_links(text).collect::<Vec<_>>(),
            ["docs/a.md", "../d.rs"]
        );
    }

    #[test]
    fn parses_numbered_invariant() {
        let guarded = parse_numbered("12. One at a time. Guard: `a`");
        assert_eq!(guarded, Some(("12. One at a time. ", "`a`")));
        assert_eq!(parse_numbered("12. Alone."), Some(("12. Alone.", "")));
        assert_eq!(parse_numbered("Since v1. there"), None);
    }

    #[test]
    fn parses_table_row() {
        let row = parse_table_row("| it hangs | it does not | `a`, `b` |");
        assert_eq!(row, Some(("it hangs", "`a`, `b`")));
        assert_eq!(parse_table_row("| CAPK | Operator | Tests |"), None);
        assert_eq!(parse_table_row("|---|---|---|"), None);
        assert_eq!(parse_table_row("It hangs."), None);
    }
}
