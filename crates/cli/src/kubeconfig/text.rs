//! Edits a kubeconfig as text, which keeps its comments, order and unknown fields.
//!
//! An edit is accepted only if the result parses to exactly the intended document.

use anyhow::{Context as _, Result, ensure};
use regex::Regex;
use serde_json::{Value, json};

use crate::{output, yaml};

/// A kubeconfig and its parsed form.
pub struct Text {
    pub source: String,
    pub value: Value,
}

/// Iterates over the list of `kind`, such as `clusters` for `cluster`.
pub fn entries<'a>(parent: &'a Value, kind: &str) -> impl Iterator<Item = &'a Value> + use<'a> {
    parent[format!("{kind}s")].as_array().into_iter().flatten()
}

impl Text {
    pub fn parse(source: String) -> Result<Self> {
        let text = source.trim_start_matches('\u{feff}');
        let value = serde_json::from_str::<Value>(text).or_else(|_| yaml::parse(text))?;
        let is_config = value["kind"] == "Config"
            || value.get("clusters").is_some()
            || value.get("contexts").is_some()
            || value.get("users").is_some()
            || value.get("current-context").is_some();
        ensure!(is_config || value.is_null(), "not a kubeconfig");
        Ok(Self { source, value })
    }

    /// Replaces the string at a JSON pointer.
    pub fn replace(&mut self, pointer: &str, new: &Value) -> Result<()> {
        let mut expected = self.value.clone();
        let slot = expected
            .pointer_mut(pointer)
            .filter(|old| old.as_str().is_some_and(|old| !old.is_empty()));
        let slot = slot
            .with_context(|| format!("{pointer} was removed: delete that entry and merge again"))?;
        let old = std::mem::replace(slot, new.clone());
        let [old, new] = [&old, new].map(|value| value.as_str().unwrap_or_default());
        let source = self.source.clone();
        let candidates = source
            .match_indices(old)
            .map(|(at, _)| [&source[..at], new, &source[at + old.len()..]].concat());
        self.accept(candidates, &expected)
    }

    /// Inserts an entry at the start of a top-level list.
    pub fn prepend(&mut self, list: &str, entry: &Value) -> Result<()> {
        let mut expected = self.value.clone();
        if expected[list].is_null() {
            expected[list] = json!([]);
        }
        let items = expected[list]
            .as_array_mut()
            .with_context(|| format!("{list} is not a list"))?;
        items.insert(0, entry.clone());
        let source = &self.source;
        let newline = if source.contains("\r\n") {
            "\r\n"
        } else {
            "\n"
        };
        let item = output::yaml(&[entry].as_slice())?;
        let block = |indent: &str| -> String {
            item.lines()
                .flat_map(|line| [newline, indent, line])
                .collect()
        };
        let key = Regex::new(&format!(
            r#"(\b{list}["']?[ \t]*:)([ \t]*(?:\[\s*\]|null|~))?([^\r\n]*)"#
        ))?;
        let mut candidates = Vec::new();
        for found in key.captures_iter(source) {
            let (Some(key), Some(rest)) = (found.get(1), found.get(3)) else {
                continue;
            };
            let (head, tail, rest) = (&source[..key.end()], &source[rest.end()..], rest.as_str());
            let next = tail.lines().find(|line| line.trim_start().starts_with('-'));
            let indent = next
                .and_then(|line| line.split('-').next())
                .unwrap_or_default();
            // A block list, then an empty and a non-empty list in JSON or flow style.
            candidates.push(format!("{head}{rest}{}{tail}", block(indent)));
            candidates.push(format!("{head} [{entry}]{rest}{tail}"));
            candidates.push(
                head.to_owned() + &source[key.end()..].replacen('[', &format!("[{entry},"), 1),
            );
        }
        let separator = if source.ends_with('\n') { "" } else { newline };
        candidates.push(format!("{source}{separator}{list}:{}{newline}", block("")));
        candidates.push(source.replacen('{', &format!("{{\"{list}\": [{entry}],"), 1));
        self.accept(candidates.into_iter(), &expected)
    }

    fn accept(&mut self, candidates: impl Iterator<Item = String>, expected: &Value) -> Result<()> {
        let mut parsed = candidates.filter_map(|source| Self::parse(source).ok());
        *self = parsed.find(|text| text.value == *expected).context(
            "its layout cannot be edited safely: use --merge-into with another file, and add that to $KUBECONFIG",
        )?;
        Ok(())
    }
}
