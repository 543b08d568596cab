//! Enforces the layers inside the planner and the operator (ADR 25).

mod paths;

use std::fs;

use anyhow::{Context, Result, ensure};

use crate::project::Project;

/// The rules of one crate.
struct Layers {
    sources: &'static str,
    /// The top-level modules, from the bottom up. Those of one rank may not import each other.
    ranks: &'static [&'static [&'static str]],
    /// The layer whose modules may not import each other either.
    peers: &'static str,
    /// What one of these modules is called.
    peer: &'static str,
}

const PLANNER: Layers = Layers {
    sources: "crates/planner/src",
    ranks: &[
        &["model"],
        &["manifests"],
        &["facts"],
        &["lifecycle"],
        &["features"],
        &["fleet"],
        &["plan", "report"],
    ],
    peers: "features",
    peer: "feature",
};

const OPERATOR: Layers = Layers {
    sources: "crates/operator/src",
    ranks: &[
        &["error", "json_pointer", "mutex", "task", "timing"],
        &[
            "capk_detection",
            "infra_api",
            "secrets",
            "warning_events",
            "writes",
        ],
        &["cache", "guest"],
        &["backup_pods", "handoff", "n_plus_one"],
        &["controllers"],
        &["snapshot", "startup"],
    ],
    peers: "controllers",
    peer: "controller",
};

/// Reports every path that does not point down.
pub fn violations(project: &Project) -> Result<Vec<String>> {
    Ok([PLANNER.violations(project)?, OPERATOR.violations(project)?].concat())
}

impl Layers {
    fn violations(&self, project: &Project) -> Result<Vec<String>> {
        let root = project.path(self.sources);
        let crate_roots = [root.join("lib.rs"), root.join("main.rs")];
        let mut files = project.files(".rs")?;
        files.retain(|file| file.starts_with(&root) && !crate_roots.contains(file));
        ensure!(!files.is_empty(), "{} has no modules", self.sources);
        let mut problems = Vec::new();
        for file in files {
            let name = project.display_path(&file);
            let text = fs::read_to_string(&file).with_context(|| format!("read {name}"))?;
            let module = file.strip_prefix(&root)?.with_extension("");
            let found = self.of_module(&module.to_string_lossy(), &text);
            problems.extend(found.iter().map(|problem| format!("{name}: {problem}")));
        }
        Ok(problems)
    }

    fn of_module(&self, file: &str, text: &str) -> Vec<String> {
        let module = file.trim_end_matches("/mod").split('/');
        let module: Vec<_> = module.map(str::to_owned).collect();
        if self.rank(&module).is_none() {
            return vec!["is in no layer; move it into one".to_owned()];
        }
        let source = match paths::parse(&module, text) {
            Ok(source) => source,
            Err(error) => return vec![format!("cannot be parsed: {error}")],
        };
        let (owner, Self { peers, peer, .. }) = (self.owner(&module), self);
        let outside = format!("is outside this {peer}; move what {peers} share to a lower layer");
        let mut problems = Vec::new();
        for path in &source.paths {
            let target = &path.segments;
            if self.owner(target) == owner {
                continue;
            }
            let is_extended = target
                .last()
                .is_some_and(|name| source.impls.contains(name));
            let problem = match self.rank(target) {
                None => "is in no layer; use the path in the item's layer",
                Some(_) if module[0] == target[0] => outside.as_str(),
                other if other >= self.rank(&module) => {
                    "is not in a lower layer; move it down, or pass its result as data"
                }
                Some(_) if path.is_reexport => {
                    "is re-exported outside its layer; import it directly"
                }
                // A method can be called without an import, and so from below.
                Some(_) if is_extended => "gets methods outside its layer; write functions instead",
                Some(_) => continue,
            };
            let name = [&["crate".to_owned()], &target[..]].concat().join("::");
            problems.push(format!("`{name}` {problem}"));
        }
        problems
    }

    fn rank(&self, path: &[String]) -> Option<usize> {
        let layer = path.first()?.as_str();
        self.ranks.iter().position(|layers| layers.contains(&layer))
    }

    /// Returns the feature, the controller or the layer that a path is in.
    fn owner<'a>(&self, path: &'a [String]) -> &'a [String] {
        match path {
            [layer, _, ..] if layer == self.peers => &path[..2],
            [_, ..] => &path[..1],
            [] => path,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Layers, OPERATOR, PLANNER};

    fn assert_rejected(layers: &Layers, file: &str, cause: &str, texts: &[&str]) {
        for text in texts {
            let problems = layers.of_module(file, text);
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
        assert_eq!(PLANNER.of_module("features/etcd/decide", text), [""; 0]);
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
        assert_rejected(
            &PLANNER,
            "facts/mode",
            "`crate::fleet::a` is not in a lower",
            &texts,
        );
        assert_rejected(
            &PLANNER,
            "report",
            "not in a lower",
            &["use crate::plan::plan;"],
        );
    }

    #[test]
    fn rejects_paths_between_features() {
        let texts = [
            "use crate::features::{etcd::a, backup::b};",
            "fn f() { super::backup::b() }",
            "use crate::features;",
            "use super::*;",
        ];
        assert_rejected(&PLANNER, "features/etcd", "outside this feature", &texts);
        assert_rejected(
            &PLANNER,
            "features/etcd/mod",
            "outside this feature",
            &texts,
        );
    }

    #[test]
    fn rejects_paths_between_controllers() {
        let texts = [
            "use crate::controllers::guest_cluster::Context;",
            "use super::guest_cluster::Context;",
            "use crate::controllers::{backup::a, class::b};",
            "async fn f() { tokio::select! { _ = super::baking::run() => {} } }",
            "use crate::controllers;",
        ];
        assert_rejected(
            &OPERATOR,
            "controllers/backup",
            "outside this controller",
            &texts,
        );
        assert_rejected(&OPERATOR, "cache/stores", "not in a lower", &texts[..1]);
        assert_eq!(OPERATOR.of_module("startup", texts[0]), [""; 0]);
    }

    #[test]
    fn a_controller_neither_reexports_nor_extends_shared_code() {
        let (file, alias) = ("controllers/class", "pub use crate::writes::leader;");
        assert_rejected(&OPERATOR, file, "re-exported", &[alias]);
        assert_rejected(
            &OPERATOR,
            file,
            "gets methods",
            &["impl crate::cache::Stores {}"],
        );
    }

    #[test]
    fn sees_into_macros_and_attributes() {
        let texts = [
            "m!(a => [n!(crate::fleet::a::<u8>())]);",
            "m!(a => crate::model::A::<crate::fleet::a>::new());",
            "m!(a => crate::fleet::a < 1);",
            "m!(a => use crate::{model::b, fleet::a};);",
            "m! { mod inner { use super::super::fleet::a; } }",
            "macro_rules! m { ($f:ident) => { pub(crate) fn $f() { $crate::fleet::a::$f() } } }",
            "#[case(crate::fleet::a)] fn f() {}",
            "crate::fleet::a!();",
        ];
        assert_rejected(
            &PLANNER,
            "facts",
            "`crate::fleet::a` is not in a lower",
            &texts,
        );
    }

    #[test]
    fn rejects_invalid_syntax() {
        assert_rejected(&PLANNER, "facts", "cannot be parsed", &["fn f("]);
    }

    #[test]
    fn rejects_paths_outside_the_layers() {
        let texts = [
            "use crate::desired::Pool;",
            "fn f(_: super::Desired) {}",
            "use crate::*;",
            "use crate as root;",
        ];
        assert_rejected(&PLANNER, "plan", "is in no layer", &texts);
    }

    #[test]
    fn rejects_reexports_and_methods_outside_their_layer() {
        let texts = [
            "pub use crate::model::A;",
            "pub(crate) use super::model::A;",
        ];
        assert_rejected(&PLANNER, "facts", "re-exported", &texts);
        let texts = [
            "use crate::model::A; impl<'a> A<'a, u8> {}",
            "impl crate::model::A {}",
        ];
        assert_rejected(&PLANNER, "facts", "gets methods", &texts);
    }

    #[test]
    fn rejects_module_outside_the_layers() {
        assert_rejected(&PLANNER, "utils", "in no layer", &[""]);
    }

    #[test]
    fn ignores_comments_and_strings() {
        let text = r##"/// [`crate::plan`]
            /* crate::plan */
            const A: [&str; 3] = ["é\" crate::plan", r"\", r#"" crate::plan"#];"##;
        assert_eq!(PLANNER.of_module("model", text), [""; 0]);
    }
}
