//! Edits every field of the CRD. See `guestcluster_simulator::schema`.
//!
//! `GUESTCLUSTER_FIELDS="security.,version set Restored"` runs all cases whose name contains one of
//! these. If that is one case, it prints the log.

#![cfg(test)]

use std::collections::BTreeMap;
use std::sync::Mutex;

use guestcluster_api::updates::Effect;
use guestcluster_simulator::schema::{Circumstance, Edit, Intended, Run, Samples};

type Circumstances = fn(&Edit) -> Vec<Circumstance>;

struct Case<'a> {
    name: String,
    edit: &'a Edit,
    circumstance: Circumstance,
}

/// Returns the edits of each field of a base spec.
fn edits(base: &str) -> Vec<(String, Vec<Edit>)> {
    let samples = Samples::load();
    let fields = samples.spec_fields(base).into_iter();
    let fields = fields.filter(|field| !samples.is_forbidden(field));
    fields
        .map(|field| (field.path.clone(), Edit::of(&field, &samples.bases[base])))
        .collect()
}

fn cases<'a>(base: &str, edits: &'a [Edit], circumstances: Circumstances) -> Vec<Case<'a>> {
    let of_edit = |edit: &'a Edit| {
        circumstances(edit)
            .into_iter()
            .map(move |circumstance| Case {
                name: format!("{} {} {circumstance:?} ({base})", edit.field, edit.verb),
                edit,
                circumstance,
            })
    };
    edits.iter().flat_map(of_edit).collect()
}

/// Most fields are in these sections, which only go into a machine's template.
fn is_template(case: &Case<'_>) -> bool {
    ["node.", "machine.", "placement.", "image."]
        .iter()
        .any(|part| case.name.contains(part))
}

/// Keeps one case, and those that match. The one depends only on the field, so that a new field
/// changes no other's.
fn one_and(cases: &mut Vec<Case<'_>>, matches: fn(&Case<'_>) -> bool) {
    let hash = |case: &Case<'_>| guestcluster_planner::model::digest::digest(&case.name, 8);
    let drawn = cases.iter().map(hash).min();
    cases.retain(|case| Some(hash(case)) == drawn || matches(case));
}

fn check(base: &str, circumstances: Circumstances, select: fn(&mut Vec<Case<'_>>)) {
    #[allow(clippy::disallowed_methods, reason = "selects tests")]
    let only = std::env::var("GUESTCLUSTER_FIELDS").ok();
    // A comma before a space is part of a name.
    let plain = |text: &str| text.replace(", ", " ");
    let only = only.as_deref().map(plain);
    let (edits, intended) = (edits(base), Intended::load());
    let mut fields: Vec<_> = edits
        .iter()
        .map(|(_, own)| cases(base, own, circumstances))
        .collect();
    for cases in &mut fields {
        match &only {
            Some(only) => {
                cases.retain(|case| only.split(',').any(|part| plain(&case.name).contains(part)));
            }
            None => select(cases),
        }
    }
    let count = fields.iter().flatten().count();
    let (queue, failures) = (Mutex::new(fields.chunks(8)), Mutex::new(BTreeMap::new()));
    let work = || {
        for fields in std::iter::from_fn(|| queue.lock().unwrap().next()) {
            let mut run = Run::default();
            for case in fields.iter().flatten() {
                let (findings, world) = run.case(case.edit, case.circumstance);
                let lines = findings.unintended(&case.name, &intended);
                if count == 1 {
                    println!("{}\n{}", world.log(), serde_json::json!(world.status()));
                }
                let mut failures = failures.lock().unwrap();
                for line in lines {
                    failures
                        .entry(line)
                        .or_insert_with(Vec::new)
                        .push(&*case.name);
                }
            }
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..std::thread::available_parallelism().unwrap().get() {
            scope.spawn(work);
        }
    });
    println!("{count} cases");
    let report = report(failures.into_inner().unwrap());
    assert!(count > 0 && report.is_empty(), "{report}");
}

/// Lists the differences that the same cases have together.
fn report(failures: BTreeMap<String, Vec<&str>>) -> String {
    let mut groups = BTreeMap::<_, Vec<_>>::new();
    for (line, mut cases) in failures {
        cases.sort_unstable();
        groups.entry(cases).or_default().push(line);
    }
    let groups = groups.iter().map(|(cases, lines)| {
        let shown = lines[..lines.len().min(4)].join("\n  ");
        format!(
            "{} differences in {} cases: {}\n  {shown}",
            lines.len(),
            cases.len(),
            cases.join(", ")
        )
    });
    groups.collect::<Vec<_>>().join("\n")
}

#[test]
fn every_field_takes_part() {
    let mut fields = edits("minimal");
    fields.retain(|(_, edits)| {
        edits
            .first()
            .and_then(|edit| Effect::of(&edit.field))
            .is_none()
    });
    let paths: Vec<_> = fields.into_iter().map(|(path, _)| path).collect();
    assert!(
        paths.is_empty(),
        "{paths:?} need an entry in updates.rs, and valid values in samples.yaml"
    );
}

#[test]
fn edited_guest_equals_fresh_one() {
    check("minimal", Circumstance::of, |cases| {
        one_and(cases, |case| {
            case.edit.verb == "remove"
                && (case.circumstance == Circumstance::Plain || !is_template(case))
        });
    });
}

#[test]
#[ignore = "needs time"]
fn every_edit_in_every_circumstance() {
    check("minimal", Circumstance::of, |_| {});
}

#[test]
#[ignore = "needs time"]
fn every_edit_beside_other_features() {
    check("featured", Circumstance::of, |cases| {
        one_and(cases, |case| {
            !is_template(case) || case.circumstance == Circumstance::Blocked
        });
    });
}

#[test]
fn waiting_edit_changes_nothing() {
    check("minimal", Circumstance::beside_operations, |cases| {
        one_and(cases, |_| false);
    });
}

#[test]
#[ignore = "needs time"]
fn every_waiting_edit_beside_every_operation() {
    check("featured", Circumstance::beside_operations, |cases| {
        let verb = cases.first().map(|case| case.edit.verb);
        cases.retain(|case| Some(case.edit.verb) == verb);
    });
}
