//! The result of a check, and its text form.

use std::collections::BTreeMap;

use serde::Serialize;
use serde_json::Value;

use crate::columns::align;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Status {
    Pass,
    Warn,
    Fail,
    Unknown,
}

/// A named check and its outcome.
#[derive(Debug, Serialize)]
pub struct Finding {
    pub check: &'static str,
    #[serde(flatten)]
    pub outcome: Outcome,
}

/// What a check found. Every outcome except a pass has a fix.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Outcome {
    pub status: Status,
    message: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    fix: Option<String>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    chart_values: BTreeMap<&'static str, Value>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    create_flags: Vec<String>,
}

impl Outcome {
    pub fn pass(message: impl Into<String>) -> Self {
        Self::new(Status::Pass, message.into(), None)
    }

    pub fn warn(message: impl Into<String>, fix: impl Into<String>) -> Self {
        Self::new(Status::Warn, message.into(), Some(fix.into()))
    }

    pub fn fail(message: impl Into<String>, fix: impl Into<String>) -> Self {
        Self::new(Status::Fail, message.into(), Some(fix.into()))
    }

    /// Adds a chart value that the site needs.
    pub fn value(mut self, path: &'static str, value: impl Into<Value>) -> Self {
        self.chart_values.insert(path, value.into());
        self
    }

    /// Adds flags of `create` that the site needs.
    pub fn flags(mut self, flags: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.create_flags.extend(flags.into_iter().map(Into::into));
        self
    }

    fn new(status: Status, message: String, fix: Option<String>) -> Self {
        Self {
            status,
            message,
            fix,
            chart_values: BTreeMap::new(),
            create_flags: Vec::new(),
        }
    }
}

/// Why a check has no answer, and how to get one.
#[derive(Clone, Debug)]
pub struct Unknown {
    message: String,
    fix: String,
}

impl Unknown {
    pub fn new(message: impl Into<String>, fix: impl Into<String>) -> Self {
        Self {
            message: message.into(),
            fix: fix.into(),
        }
    }
}

/// Lets a check apply `?` to a borrowed part of the snapshot.
impl From<&Self> for Unknown {
    fn from(unknown: &Self) -> Self {
        unknown.clone()
    }
}

impl From<Unknown> for Outcome {
    fn from(unknown: Unknown) -> Self {
        Self::new(Status::Unknown, unknown.message, Some(unknown.fix))
    }
}

/// Renders a table with each fix below its finding, and then what the site needs.
pub fn render(findings: &[Finding]) -> String {
    let mut lines = Vec::new();
    for Finding { check, outcome } in findings {
        let status = format!("{:?}", outcome.status).to_uppercase();
        lines.push(vec![status, (*check).to_owned(), outcome.message.clone()]);
        if let Some(fix) = &outcome.fix {
            lines.push(vec![String::new(), String::new(), format!("fix: {fix}")]);
        }
    }
    let outcomes = || findings.iter().map(|finding| &finding.outcome);
    let values = outcomes().flat_map(|outcome| &outcome.chart_values);
    let values: Vec<_> = values
        .map(|(path, value)| format!("--set-json '{path}={value}'"))
        .collect();
    let flags: Vec<_> = outcomes()
        .flat_map(|outcome| outcome.create_flags.clone())
        .collect();
    let advice = [
        ("Install or upgrade the chart with", values),
        ("Check again, and create guests, also with", flags),
    ];
    let advice = advice.iter().filter(|(_, words)| !words.is_empty());
    advice.fold(align(&lines), |text, (title, words)| {
        format!("{text}\n{title}:\n  {}\n", words.join(" "))
    })
}

/// Joins the first few names of `objects` for a message.
pub fn names<'a, K: kube::ResourceExt + 'a>(objects: impl IntoIterator<Item = &'a K>) -> String {
    const MAX_NAMES: usize = 5;
    let mut names = objects.into_iter().map(K::name_any);
    let shown: Vec<_> = names.by_ref().take(MAX_NAMES).collect();
    match names.count() {
        0 => shown.join(", "),
        more => format!("{} and {more} more", shown.join(", ")),
    }
}
