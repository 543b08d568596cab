//! Enforces the layers inside the planner (ADR 25).

mod paths;

use std::fs;

use anyhow::{Context, Result, ensure};

use crate::project::Project;

const SOURCES: &str = "crates/planner/src";
const FEATURES: &str = "features";
const EXPORTS: &str = "exports";

/// The top-level modules, from the bottom up. Those of one rank may not import each other.
const RANKS: &[&[&str]] = &[
    &["model"],
    &["manifests"],
    &["facts"],
    &["lifecycle"],
    &[FEATURES],
    &["fleet"],
    &["plan", "report"],
    &[EXPORTS],
];

/// Reports every path in the planner that does not point down.
pub fn violations(project: &Project) -> Result<Vec<String>> {
    let root = project.path(SOURCES);
    let mut files = project.files(".rs")?;
    files.retain(|file| file.starts_with(&root) && *file != root.join("lib.rs"));
    ensure!(!files.is_empty(), "{SOURCES} has no modules");
    let mut problems = Vec::new();
    for file in files {
        let name = project.display_path(&file);
        let text = fs::read_to_string(&file).with_context(|| format!("read {name}"))?;
        let module = file.strip_prefix(&root)?.with_extension("");
        let found = of_module(&module.to_string_lossy(), &text);
        problems.extend(found.iter().map(|problem| format!("{name}: {problem}")));
    }
    Ok(problems)
}

fn of_module(file: &str, text: &str) -> Vec<String> {
    let module: Vec<_> = file.trim_end_matches("/mod").split('/').collect();
    if rank(&module).is_none() {
        return vec!["is in no layer; move it into one".to_owned()];
    }
    let source = paths::parse(&module, text);
    let mut problems = Vec::new();
    for path in &source.paths {
        let target = &path.segments;
        if owner(target) == owner(&module) {
            continue;
        }
        let is_extended = target
            .last()
            .is_some_and(|name| source.impls.contains(name));
        let problem = match rank(target) {
            None => "is an alias or the crate's root; use the path in the item's layer",
            Some(_) if module[0] == EXPORTS => continue,
            Some(_) if module[0] == FEATURES && target[0] == FEATURES => {
                "is outside this feature; move what features share to a lower layer"
            }
            other if other >= rank(&module) => {
                "is not in a lower layer; move it down, or pass its result as data"
            }
            Some(_) if path.is_reexport => "is re-exported outside its layer; import it directly",
            // A method can be called without an import, and so from below.
            Some(_) if is_extended => "gets methods outside its layer; write functions instead",
            Some(_) => continue,
        };
        let name = [&["crate"], &target[..]].concat().join("::");
        problems.push(format!("`{name}` {problem}"));
    }
    problems
}

fn rank(path: &[&str]) -> Option<usize> {
    let layer = path.first()?;
    RANKS.iter().position(|layers| layers.contains(layer))
}

/// Returns the feature or the layer that a path is in.
fn owner<'a>(path: &'a [&'a str]) -> &'a [&'a str] {
    match path {
        [FEATURES, _, ..] => &path[..2],
        [_, ..] => &path[..1],
        [] => path,
    }
}

#[cfg(test)]
mod tests {
    use super::of_module;

    fn assert_rejected(file: &str, cause: &str, texts: &[&str]) {
        for text in texts {
            let problems = of_module(file, text);
            assert_eq!(problems.len(), 1, "{text}: {problems:?}");
            assert!(problems[0].contains(cause), "{text}: {problems:?}");
        }
    }

    #[test]
    fn allows_paths_that_point_down_or_stay_inside() {
        let text = "use crate::{facts::{self, Context}, model::Pool as P, features::etcd::a};
            pub(crate) use super::b;
            pub(in crate::features) fn f(_: impl Context) -> impl Context {}
            impl From<Own> for Context {}
            mod tests { use super::super::*; }";
        assert_eq!(of_module("features/etcd/decide", text), [""; 0]);
        assert_eq!(of_module("exports", "pub use crate::plan::plan;"), [""; 0]);
    }

    #[test]
    fn rejects_upward_paths() {
        let texts = [
            "use crate::fleet::a;",
            "use crate::{model::{self, b as c}, fleet::{a}};",
            "use {std::fmt, crate::fleet::a};",
            "use super::{b, super::fleet::a};",
            "fn f<'a>(_: &'a str) { g('\"', '\\'', crate::fleet::a::<u8>()) }",
            "fn f() { json!({ \"http://\": super::super::fleet::a() }) }",
            "mod inner { fn f() {} use super::super::super::fleet::a; }",
            "mod inner {} use self::super::super::fleet::a;",
        ];
        assert_rejected("facts/mode", "`crate::fleet::a` is not in a lower", &texts);
        assert_rejected("report", "not in a lower", &["use crate::plan::plan;"]);
    }

    #[test]
    fn rejects_paths_between_features() {
        let texts = [
            "use crate::features::{etcd::a, backup::b};",
            "fn f() { super::backup::b() }",
            "use crate::features;",
            "use super::*;",
        ];
        assert_rejected("features/etcd", "outside this feature", &texts);
        assert_rejected("features/etcd/mod", "outside this feature", &texts);
    }

    #[test]
    fn rejects_aliases() {
        let texts = [
            "use crate::desired::Pool;",
            "fn f(_: super::Desired) {}",
            "use crate::*;",
            "use crate as root;",
        ];
        assert_rejected("plan", "is an alias", &texts);
        assert_rejected("plan", "not in a lower", &["use crate::exports::Plan;"]);
    }

    #[test]
    fn rejects_reexports_and_methods_outside_their_layer() {
        let texts = [
            "pub use crate::model::A;",
            "pub(crate) use super::model::A;",
        ];
        assert_rejected("facts", "re-exported", &texts);
        let texts = [
            "use crate::model::A; impl<'a> A<'a, u8> {}",
            "impl crate::model::A {}",
        ];
        assert_rejected("facts", "gets methods", &texts);
    }

    #[test]
    fn rejects_module_outside_the_layers() {
        assert_rejected("utils", "in no layer", &[""]);
    }

    #[test]
    fn ignores_comments_and_strings() {
        let text = r##"/// [`crate::plan`]
            /* crate::plan */
            const A: [&str; 3] = ["é\" crate::plan", r"\", r#"" crate::plan"#];"##;
        assert_eq!(of_module("model", text), [""; 0]);
    }
}
