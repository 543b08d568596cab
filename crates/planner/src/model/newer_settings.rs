//! Finds the fields of a spec that an older operator may not know.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use guestcluster_api::class::spec_schema;
use guestcluster_api::defaults::Defaults;
use guestcluster_api::labels;
use guestcluster_api::spec::GuestClusterSpec;
use kube::ResourceExt;
use serde_json::{Value, json};

use super::resolved::ResolvedGuest;
use super::revision::halves::one_way_changes;
use super::revision::staged;

/// Each object in the spec of release 8f77208, followed by its fields. Every operator that reads
/// `status.newerSettings` knows these, so they need no record. Never add to it.
const BASELINE: &str = include_str!("newer_settings/baseline.txt");

/// An operator without steps would give new API servers a key or an issuer that the others lack.
const STEPS: &str = "status.revision.steps";

/// The default of each other field of the schema, by path.
static NEWER: LazyLock<BTreeMap<String, Value>> = LazyLock::new(|| {
    let mut all = BTreeMap::new();
    add_fields("spec", &spec_schema(), &mut all);
    for (parent, names) in BASELINE.lines().filter_map(|line| line.split_once(' ')) {
        for name in names.split(' ') {
            all.remove(&format!("{parent}.{name}"));
        }
    }
    all
});

fn add_fields(parent: &str, schema: &Value, all: &mut BTreeMap<String, Value>) {
    let fields = schema.get("items").unwrap_or(schema)["properties"].as_object();
    for (name, field) in fields.into_iter().flatten() {
        let path = format!("{parent}.{name}");
        add_fields(&path, field, all);
        all.insert(path, field["default"].clone());
    }
}

/// Returns whether this operator's schema has a recorded path.
pub(crate) fn is_known(path: &str) -> bool {
    Defaults::is_known(path)
        || path == STEPS
        || NEWER.contains_key(&path.split(['[', ']']).step_by(2).collect::<String>())
}

/// The newer fields that a GuestCluster sets.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Usage {
    pub(crate) requested: BTreeSet<String>,
    pub(crate) effective: BTreeSet<String>,
    /// The value of [`labels::DROP_SETTINGS`].
    pub(crate) consent: Option<String>,
}

impl Usage {
    pub(crate) fn of(cluster: &ResolvedGuest) -> Self {
        let spec = cluster.candidate().unwrap_or(&cluster.running);
        let (requested, effective) = (&*cluster.requested, in_use(spec));
        let needs_steps = cluster.candidate().is_some()
            && (staged::accepted_only(&cluster.running).is_some()
                || !one_way_changes(&cluster.running, spec).is_empty());
        Self {
            requested: if requested == spec {
                effective.clone()
            } else {
                in_use(requested)
            },
            effective: effective
                .into_iter()
                .chain(cluster.defaults().paths())
                .chain(needs_steps.then(|| STEPS.to_owned()))
                .collect(),
            consent: cluster.annotations().get(labels::DROP_SETTINGS).cloned(),
        }
    }
}

/// Paths name their pool, so that restoring a field in one pool does not release the others.
fn in_use(spec: &GuestClusterSpec) -> BTreeSet<String> {
    let (object, mut paths) = (json!(spec), BTreeSet::new());
    for (path, default) in &*NEWER {
        if let Some(field) = path.strip_prefix("spec.workers.") {
            let pools = spec.workers.iter().enumerate();
            let pools =
                pools.filter(|(index, _)| is_set(&object["workers"][index], field, default));
            paths.extend(pools.map(|(_, pool)| format!("spec.workers[{}].{field}", pool.name)));
        } else if is_set(&object, path.trim_start_matches("spec."), default) {
            paths.insert(path.clone());
        }
    }
    paths
}

fn is_set(parent: &Value, path: &str, default: &Value) -> bool {
    match (parent, path.split_once('.')) {
        (Value::Array(items), _) => items.iter().any(|item| is_set(item, path, default)),
        (_, Some((name, rest))) => is_set(&parent[name], rest, default),
        (_, None) => !parent[path].is_null() && parent[path] != *default,
    }
}
