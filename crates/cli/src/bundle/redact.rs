//! Cleans messages and logs, which can quote what the list of fields leaves out.

use std::collections::BTreeSet;

use aho_corasick::AhoCorasick;
use anyhow::Result;
use guestcluster_api::quoted::{OMITTED, omit};
use guestcluster_bootstrap::console::{PREFIX, mark_line, unmark_line};
use regex::Regex;
use serde_json::Value;

/// A shorter value would match ordinary words.
const MIN_LENGTH: usize = 8;

/// Console lines of the bootstrap scripts, the kernel and systemd. cloud-init's can quote the user-data,
/// and a unit's description its command.
const LISTED_LINE: &str = r"guestcluster: .*|^\[ *\d+\.\d+\] [^\[]*$|^\[(  OK  |FAILED|DEPEND| TIME )\] [\w ]* [\w@-]+\.(service|target|mount)";

/// A user's commands write to the same log as kubeadm, and may print any Secret.
const KUBEADM_LINE: &str = r"^guestcluster: \| \s*(\[(ERROR|WARNING) \w[\w-]*\]: |\[(preflight|certs|etcd|kubelet-\w+|control-plane[\w-]*|wait-control-plane)\] |(error: )?error execution phase )";

/// How earlier releases, which marked nothing, introduced output. A new message uses `quote` instead.
const RELEASED_QUOTATION: &str =
    r"guestcluster: \| |last output: |was started again: | exited: |exited with code \d+: ";

/// How other programs introduce output, a proxy's address, or a part of a rejected object.
const FOREIGN_QUOTATION: &str = concat!(
    r"cloud-init\[\d+\]: ",
    r"|resolve proxy: |proxyconnect |(Failed to|Could not|Unable to) connect to ",
    r"|(Invalid|Unsupported|Duplicate) value: |, got "
);

/// The credentials and queries of URLs, and bootstrap tokens.
const CREDENTIAL: &str = r"(://)\S+@|(://[^\s?]+\?)\S+|\b[a-z0-9]{6}\.[a-z0-9]{16}\b";

pub struct Redactor {
    secrets: AhoCorasick,
    listed_line: Regex,
    kubeadm_line: Regex,
    quotation: Regex,
    credential: Regex,
    escape: Regex,
}

impl Redactor {
    /// Hides the `omitted` values wherever they appear, unless the spec or metadata of `guest` shows them.
    pub fn new(omitted: &[Value], guest: &Value) -> Result<Self> {
        let mut secrets = Vec::new();
        for value in omitted {
            collect(value, &mut secrets);
        }
        let shown = [
            "/apiVersion",
            "/metadata",
            "/spec",
            "/status/class/effectiveSpec",
        ]
        .map(|path| guest.pointer(path));
        let shown = serde_json::to_string(&shown)?;
        secrets.retain(|text| text.len() >= MIN_LENGTH);
        let finder = AhoCorasick::new(&secrets)?;
        let shown = finder.find_overlapping_iter(&shown);
        let shown: BTreeSet<_> = shown.map(|found| &secrets[found.pattern()]).collect();
        Ok(Self {
            secrets: AhoCorasick::new(secrets.iter().filter(|text| !shown.contains(text)))?,
            listed_line: Regex::new(LISTED_LINE)?,
            kubeadm_line: Regex::new(KUBEADM_LINE)?,
            quotation: Regex::new(&format!("{RELEASED_QUOTATION}|{FOREIGN_QUOTATION}"))?,
            credential: Regex::new(CREDENTIAL)?,
            escape: Regex::new(r"\x1b\[[0-9;?]*[A-Za-z]|[\x00-\x08\x0b-\x1f]")?,
        })
    }

    pub fn value(&self, value: Value) -> Value {
        match value {
            Value::String(text) => self.message(&text).into(),
            Value::Array(items) => items.into_iter().map(|item| self.value(item)).collect(),
            Value::Object(fields) => fields
                .into_iter()
                .map(|(key, value)| (key, self.value(value)))
                .collect(),
            other => other,
        }
    }

    /// A message's further lines are quoted from a console.
    pub fn message(&self, text: &str) -> String {
        let Some((first, rest)) = text.split_once('\n') else {
            return self.line(text);
        };
        let restore = |line: &str| unmark_line(line).unwrap_or_else(|| line.to_owned()) + "\n";
        let log: String = rest.lines().map(restore).collect();
        format!("{}\n{}", self.line(first), self.console(&log))
    }

    /// Quotations go first, because they can contain what looks like an escaped line break.
    pub fn text_log_entry(&self, entry: &str) -> String {
        self.message(&omit(entry).replace("\\n", "\n"))
    }

    pub fn console(&self, log: &str) -> String {
        let log = self.escape.replace_all(log, "");
        log.lines()
            .filter_map(|line| Some(self.console_line(line)? + "\n"))
            .collect()
    }

    fn console_line(&self, line: &str) -> Option<String> {
        // The listed part must not start inside a quotation.
        let line = omit(line);
        let line = self.listed_line.find(&line)?.as_str();
        Some(
            if line.starts_with(PREFIX) && !self.kubeadm_line.is_match(line) {
                self.line(&mark_line(line))
            } else {
                self.line(line)
            },
        )
    }

    fn line(&self, line: &str) -> String {
        let (kept, rest) =
            line.split_at(self.kubeadm_line.find(line).map_or(0, |found| found.end()));
        let text = match self.quotation.find(rest) {
            Some(start) => omit(&format!("{kept}{}{OMITTED}", &rest[..start.end()])),
            None => omit(line),
        };
        let text = self.without_secrets(&text);
        self.credential
            .replace_all(&text, format!("${{1}}${{2}}{OMITTED}"))
            .into_owned()
    }

    /// Secrets that overlap are hidden together, so that no part of either remains.
    fn without_secrets(&self, text: &str) -> String {
        let found = self.secrets.find_overlapping_iter(text);
        let found: BTreeSet<_> = found.map(|found| (found.start(), found.end())).collect();
        let (mut clean, mut done) = (String::new(), 0);
        for (start, end) in found {
            if start >= done {
                clean.extend([&text[done..start], OMITTED]);
            }
            done = done.max(end);
        }
        clean + &text[done..]
    }
}

/// Collects each line of a value, and those of its words that look like a key or a host name.
fn collect(value: &Value, found: &mut Vec<String>) {
    match value {
        Value::String(text) => {
            let words = text.split(|c: char| !c.is_alphanumeric() && !"._+-".contains(c));
            let unusual = words.filter(|word| {
                word.len() >= 24 || word.contains(|c: char| c.is_ascii_digit() || c == '.')
            });
            found.extend(
                text.lines()
                    .map(str::trim)
                    .chain(unusual)
                    .map(str::to_owned),
            );
        }
        Value::Array(items) => items.iter().for_each(|item| collect(item, found)),
        Value::Object(fields) => fields.values().for_each(|item| collect(item, found)),
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use guestcluster_api::quoted::quote;
    use serde_json::json;

    use super::*;

    fn redactor() -> Redactor {
        let omitted = json!({ "a": ["login SECRET-1 v1.35.12", "a SECRET flag", "http://SECRET.example:3128"] });
        Redactor::new(&[omitted], &json!({ "spec": { "version": "v1.35.12" } })).unwrap()
    }

    #[test]
    fn hides_what_messages_quote() {
        for text in [
            "a-cp-1 failed: guestcluster: | SECRET\nguestcluster: | SECRET\nSECRET\n[ 1.5] cloud-init[7]: SECRET",
            "postKubeadmCommands failed; last output: SECRET",
            "kubelet: invalid argument \"a SECRET flag\", or SECRET-1",
            "cannot resolve SECRET.example",
            "curl: (7) Failed to connect to SECRET port 3128",
            "etcd exited: SECRET",
            "etcd exited: «a» SECRET",
            "the old control plane was started again: SECRET",
            "Guest Pod a/b exited with code 1: SECRET",
            "an Event cut in the mid…SECRET",
            "failed\nguestcluster: warning: reworded: SECRET",
            "failed\n[  OK  ] Started run-1.service - agent SECRET",
            "GET https://user:SEC/RET@host/a, and https://host/a?signature=SECRET",
            "data.key: Invalid value: \"SECRET\"",
        ] {
            let clean = redactor().message(text);
            assert!(!clean.contains("SEC") && clean[..4] == text[..4], "{clean}");
        }
    }

    #[test]
    fn hides_all_of_secrets_that_overlap() {
        let omitted = json!(["long-first-12345", "12345-second", "first-12"]);
        let redactor = Redactor::new(&[omitted], &json!({})).unwrap();
        let clean = redactor.message("a long-first-12345-second b");
        assert_eq!(clean, format!("a {OMITTED} b"));
    }

    #[test]
    fn hides_marked_text_whatever_the_wording() {
        let text = format!(
            "a: {}. Fix it",
            quote("»SECRET\nguestcluster: SECRET\\nguestcluster: SECRET…«")
        );
        assert_eq!(redactor().message(&text), "a: «(omitted)». Fix it");
        assert_eq!(redactor().text_log_entry(&text), "a: «(omitted)». Fix it");
    }

    /// A condition loses its end, and the Event that repeats it its middle.
    #[test]
    fn no_cut_reveals_marked_text() {
        let redactor = redactor();
        let line = mark_line("guestcluster: | #»#");
        let text: Vec<_> = format!("a {0} b {0}\n{line} c {0}", quote("#»#"))
            .chars()
            .collect();
        for end in 0..=text.len() {
            for (from, to) in (0..=end).flat_map(|to| (0..=to).map(move |from| (from, to))) {
                let ellipsis = (from < to).then_some(&'…');
                let cut: String = text[..from]
                    .iter()
                    .chain(ellipsis)
                    .chain(&text[to..end])
                    .collect();
                assert!(!redactor.message(&cut).contains('#'), "{cut}");
            }
        }
    }

    #[test]
    fn keeps_the_diagnosis() {
        let log = "[    0.1] Linux version 6.1\n[FAILED] Failed to start kubelet.service\n\
                   guestcluster: | \t[ERROR NumCPU]: too few for v1.35.12\nguestcluster: bootstrap failed: kubeadm init\n";
        assert_eq!(
            redactor().console(&log.replace("FAILED", "\x1b[0;1;31mFAILED\x1b[0m")),
            log
        );
        let marked: Vec<_> = log.lines().map(mark_line).collect();
        assert_eq!(
            redactor().message(&format!("a\n{}", marked.join("\n"))),
            format!("a\n{log}")
        );
    }
}
