//! Checks a tenant's values against a class's `allowedOverrides`.

use guestcluster_api::class::AllowedOverride;
use guestcluster_api::spec::{GuestClusterSpec, WorkerPool};
use guestcluster_capacity::Quantity;
use serde_json::{Value, json};

/// Fields that affect only the inside of the guest, or are limited by the quota.
const ALWAYS_ALLOWED: [&str; 5] = [
    "credentials.kubeconfigGeneration",
    "workers[].labels",
    "workers[].name",
    "workers[].replicas",
    "workers[].taints",
];

pub(super) struct Bounds<'a>(pub &'a [AllowedOverride]);

impl Bounds<'_> {
    /// Returns whether a tenant may set this field, or a part of it.
    pub fn allows(&self, path: &str) -> bool {
        let mut allowed = self
            .0
            .iter()
            .map(|bound| &*bound.path)
            .chain(ALWAYS_ALLOWED);
        allowed.any(|allowed| below(path, allowed).or(below(allowed, path)).is_some())
    }

    /// Describes what a tenant may set.
    pub fn describe(&self) -> String {
        let paths = self.0.iter().map(|bound| bound.path.as_str());
        let paths: Vec<_> = ["version", "workers[].size"]
            .into_iter()
            .chain(ALWAYS_ALLOWED)
            .chain(paths)
            .collect();
        format!("allowed fields: {}", paths.join(", "))
    }

    /// Unless it has a bound of its own, `maxReplicas` must not grow past that of `replicas`.
    pub fn check_growth(
        &self,
        accepted: Option<&GuestClusterSpec>,
        requested: &GuestClusterSpec,
    ) -> Result<(), String> {
        let on = |path| self.0.iter().filter(move |bound| bound.path == path);
        let most = |pool: &WorkerPool| Some(pool.autoscaling?.max_replicas);
        if on("workers[].autoscaling.maxReplicas").next().is_some() {
            return Ok(());
        }
        for pool in &requested.workers {
            let mut pools = accepted.iter().flat_map(|spec| &spec.workers);
            let before = pools.find(|own| own.name == pool.name).and_then(most);
            for bound in on("workers[].replicas").filter(|_| most(pool) > before) {
                in_range(bound, &json!(most(pool))).map_err(|error| {
                    format!(
                        "spec.workers[{}].autoscaling.maxReplicas: {error}",
                        pool.name
                    )
                })?;
            }
        }
        Ok(())
    }

    /// Checks a scalar, map or list against every bound on it or on its items.
    pub fn check(&self, path: &str, value: &Value) -> Result<(), String> {
        let mut bounds = self
            .0
            .iter()
            .filter_map(|bound| Some((bound, below(&bound.path, path)?)));
        bounds.try_for_each(|(bound, rest)| {
            let steps: Vec<_> = rest
                .split(['.', '[', ']'])
                .filter(|step| !step.is_empty())
                .collect();
            check(bound, &steps, value).map_err(|error| format!("{rest}: {error}"))
        })
    }
}

/// Returns the rest of `path`, if it is `ancestor` or below it.
fn below<'a>(path: &'a str, ancestor: &str) -> Option<&'a str> {
    path.strip_prefix(ancestor)
        .filter(|rest| rest.is_empty() || rest.starts_with(['.', '[']))
}

fn check(bound: &AllowedOverride, steps: &[&str], value: &Value) -> Result<(), String> {
    match (value, steps) {
        (Value::Array(items), _) => items.iter().try_for_each(|item| check(bound, steps, item)),
        (_, [step, rest @ ..]) => check(bound, rest, &value[*step]),
        (Value::Object(entries), []) => entries.iter().try_for_each(|(key, entry)| {
            one_of(&bound.keys, &json!(key)).map_err(|error| format!("key {error}"))?;
            check(bound, &[], entry)
        }),
        (_, []) => one_of(&bound.values, value).and_then(|()| in_range(bound, value)),
    }
}

fn text(value: &Value) -> String {
    value
        .as_str()
        .map_or_else(|| value.to_string(), str::to_owned)
}

fn one_of(patterns: &[String], value: &Value) -> Result<(), String> {
    let actual = text(value);
    let matches = |pattern: &String| {
        pattern
            .strip_suffix('*')
            .map_or(*pattern == actual, |prefix| actual.starts_with(prefix))
    };
    if patterns.is_empty() || (!value.is_null() && patterns.iter().any(matches)) {
        return Ok(());
    }
    Err(format!(
        "{value} is not allowed: use one of {}",
        patterns.join(", ")
    ))
}

/// A value that is no quantity is out of range.
fn in_range(bound: &AllowedOverride, value: &Value) -> Result<(), String> {
    let (min, max) = (json!(bound.min), json!(bound.max));
    let amount = |value: &Value| text(value).parse::<Quantity>().ok();
    for (word, limit, low, high) in [("least", &min, &min, value), ("most", &max, value, &max)] {
        if !limit.is_null()
            && amount(low)
                .zip(amount(high))
                .is_none_or(|(low, high)| low > high)
        {
            return Err(format!(
                "{value} is not allowed: use at {word} {}",
                text(limit)
            ));
        }
    }
    Ok(())
}
