//! Every command in the manual, a message or an alert is in a script of the e2e group `manual`, or
//! in its `not-run.txt`.

#![allow(clippy::unwrap_used, reason = "test helpers")]

use std::path::Path;
use std::process::Command;

use regex::Regex;

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");
/// The last two are the tour's wrappers of kubectl.
const PROGRAMS: [&str; 6] = [
    "kubectl",
    "helm",
    "virtctl",
    "target/dist/kubectl-guestcluster",
    "infra",
    "guest",
];

/// A program and its arguments. `*` stands for a name.
type Words = Vec<String>;

/// A command that users are told to run.
#[derive(Debug, PartialEq)]
struct Mention {
    words: Words,
    /// Prose may give only the start of a command.
    is_complete: bool,
}

fn replace(text: &str, pattern: &str, with: &str) -> String {
    let pattern = Regex::new(pattern).unwrap();
    pattern.replace_all(text, with).into_owned()
}

/// Splits shell text into simple commands, without their redirections.
fn simple_commands(text: &str) -> Vec<Words> {
    let (mut commands, mut pending) = (Vec::new(), String::new());
    let text = Regex::new(r"\$\w+").unwrap().replace_all(text, "*");
    for line in text.replace("\\\n", " ").lines() {
        pending = format!("{pending} {line}");
        // A quoted word can continue on the next line.
        if let Some(words) = shlex::split(&pending) {
            let is_operator =
                |word: &String| word.starts_with(['|', '&', '<', '>']) || word.starts_with("2>");
            commands.extend(words.split(is_operator).map(<[_]>::to_vec));
            pending.clear();
        }
    }
    commands
}

fn mentions(text: &str, is_complete: bool) -> Vec<Mention> {
    let programs = if is_complete {
        &PROGRAMS
    } else {
        &PROGRAMS[..3]
    };
    let commands = simple_commands(text).into_iter();
    commands
        .filter(|words| words.len() > 1 && programs.contains(&&*words[0]))
        .map(|words| Mention { words, is_complete })
        .collect()
}

fn in_markdown(text: &str) -> Vec<Mention> {
    let code = Regex::new(r"(?s)```(\w*)\n(.*?)```|`([^`\n]+)`").unwrap();
    let found = code.captures_iter(text).flat_map(|code| {
        match code.get(1).map(|language| language.as_str()) {
            None => mentions(&replace(&code[3], " ….*", ""), false),
            Some("sh") => mentions(&code[2], true),
            Some("console") => mentions(&replace(&code[2], r"(?m)^ *\$ (.*)|^.*", "$1"), true),
            Some(_) => Vec::new(),
        }
    });
    found.collect()
}

/// Finds commands in the strings of Rust source, or in the text of a template.
fn in_messages(source: &str, is_rust: bool) -> Vec<Mention> {
    if !PROGRAMS[..3].iter().any(|name| source.contains(name)) {
        return Vec::new();
    }
    let text = if is_rust {
        let code = replace(
            source,
            r"(?m)^ *//.*|(?s:^#\[cfg\(test\)\]\nmod \w+ \{.*)",
            "",
        );
        let code = replace(&replace(&code, r"\\\n *", ""), r"\{\w*\}", "*");
        code.replace("{{", "{").replace("}}", "}")
    } else {
        replace(&replace(source, r"(?s)\{\{.*?\}\}", "*"), r"\s+", " ")
    };
    let command = Regex::new(r#"\b(?:kubectl|helm|virtctl) (?:\\"|[^`")])*"#).unwrap();
    let found = command.find_iter(&text).flat_map(|command| {
        let command = replace(command.as_str(), r"(?s)([.,][ ']| and ).*", "");
        mentions(&command.replace("\\\"", "\""), false)
    });
    found.collect()
}

fn is_same_word(a: &str, b: &str) -> bool {
    let fits = |pattern: &str, word: &str| {
        let pattern = regex::escape(pattern).replace(r"\*", ".*");
        Regex::new(&format!("^{pattern}$")).unwrap().is_match(word)
    };
    a == b || a.contains('*') && fits(a, b) || b.contains('*') && fits(b, a)
}

/// Returns the commands of a script, without wrappers such as `timeout`.
fn in_script(text: &str) -> Vec<Words> {
    let commands = simple_commands(text).into_iter();
    let unwrapped = commands.filter_map(|words| {
        let start = words.iter().position(|word| PROGRAMS.contains(&&**word))?;
        Some(words[start..].to_vec())
    });
    unwrapped.collect()
}

impl Mention {
    fn is(&self, command: &Words) -> bool {
        let (length, mut pairs) = (self.words.len(), self.words.iter().zip(command));
        (command.len() == length || command.len() > length && !self.is_complete)
            && pairs.all(|(a, b)| is_same_word(a, b))
    }
}

/// Returns the path and text of each tracked or new file that matches these pathspecs.
fn files(pathspecs: &str) -> Vec<(String, String)> {
    let mut git = Command::new("git");
    git.args(["-C", ROOT, "ls-files", "-co", "--exclude-standard"]);
    let listed = git.args(pathspecs.split(' ')).output().unwrap().stdout;
    let read = |path: &str| {
        let text = std::fs::read_to_string(Path::new(ROOT).join(path)).ok()?;
        Some((path.to_owned(), text))
    };
    let listed = String::from_utf8(listed).unwrap();
    let files: Vec<_> = listed.lines().filter_map(read).collect();
    assert!(!files.is_empty(), "no file matches {pathspecs}");
    files
}

fn all_mentions() -> Vec<(String, Mention)> {
    let mut all = Vec::new();
    let mut add = |pathspecs, find: fn(&str) -> Vec<Mention>| {
        for (path, text) in files(pathspecs) {
            all.extend(find(&text).into_iter().map(|found| (path.clone(), found)));
        }
    };
    add(
        "README.md :(glob)docs/*.md docs/reference/cli.md",
        in_markdown,
    );
    add("charts/*/NOTES.txt", |text| {
        mentions(&replace(text, r"\{\{.*?\}\}", "*"), true)
    });
    add("charts/*/files/*.yaml", |text| in_messages(text, false));
    add(
        "crates/*/src/*.rs :!crates/*tests* :!*/completion.rs",
        |text| in_messages(text, true),
    );
    all
}

#[test]
fn every_command_is_in_a_script() {
    let commands = |pathspec| -> Vec<Words> {
        let files = files(pathspec).into_iter();
        files.flat_map(|(_, text)| in_script(&text)).collect()
    };
    let run = commands("tests/e2e/manual/*.sh");
    let not_run = commands("tests/e2e/manual/not-run.txt");
    let (all, mut problems) = (all_mentions(), Vec::new());
    let is_in = |list: &[Words], mention: &Mention| list.iter().any(|words| mention.is(words));
    let left: Vec<_> = all.iter().filter(|(_, m)| !is_in(&run, m)).collect();
    for (path, mention) in left.iter().filter(|(_, m)| !is_in(&not_run, m)) {
        problems.push(format!("{path}: {}", mention.words.join(" ")));
    }
    for words in &not_run {
        if !left.iter().any(|(_, mention)| mention.is(words)) {
            problems.push(format!("not-run.txt no longer needs: {}", words.join(" ")));
        }
    }
    println!(
        "{} commands, of which {} are not run",
        all.len(),
        left.len()
    );
    let problems = problems.join("\n");
    assert!(problems.is_empty(), "update tests/e2e/manual:\n{problems}");
}

#[test]
fn only_names_may_differ() {
    let page = "```sh\nkubectl -n NAMESPACE get guestcluster \\\n  -o wide | jq  # all\n```\nRun `helm list`.";
    let [block, prose] = &in_markdown(page)[..] else {
        panic!("{:?}", in_markdown(page));
    };
    let script = |text| in_script(text).remove(0);
    assert!(block.is(&script(
        r#"timeout 5 kubectl -n "$ns" get guestcluster -o wide > out"#
    )));
    assert!(!block.is(&script(r#"kubectl -n "$ns" get vm -o wide"#)));
    assert!(!block.is(&script(
        r#"kubectl -n "$ns" get guestcluster -o wide --force"#
    )));
    assert!(prose.is(&script("helm list -A")) && !prose.is(&script("helm status")));
}

#[test]
fn finds_commands_in_messages() {
    let words = |found: Vec<Mention>| found.iter().map(|m| m.words.join(" ")).collect::<Vec<_>>();
    let rust = "// kubectl is\nformat!(\"run `kubectl taint node {host} \\\n   a=b`, or wait\")";
    assert_eq!(words(in_messages(rust, true)), ["kubectl taint node * a=b"]);
    let alert = "Run kubectl -n\n  {{ $labels.namespace }} get guestcluster. Then wait.";
    assert_eq!(
        words(in_messages(alert, false)),
        ["kubectl -n * get guestcluster"]
    );
}
