//! Diffs objects field by field.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

/// Objects of one provider, by kind and name.
pub(super) type Objects = BTreeMap<(String, String), Value>;

/// A field that differs between the two providers.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Difference {
    /// Names of the affected objects.
    pub(super) names: BTreeSet<String>,
    /// CAPK's values.
    pub(super) capk: BTreeSet<String>,
    /// The operator's values.
    pub(super) ours: BTreeSet<String>,
}

/// Differences by kind and field; the field is empty where only one provider has the object.
pub(super) type Differences = BTreeMap<(String, String), Difference>;

/// Returns every field that differs between the providers.
pub(super) fn differences(capk: &Objects, ours: &Objects) -> Differences {
    let mut all = Differences::new();
    let keys: BTreeSet<_> = capk.keys().chain(ours.keys()).collect();
    for key in keys {
        let mut found = Vec::new();
        match (capk.get(key), ours.get(key)) {
            (Some(left), Some(right)) => walk("", Some(left), Some(right), &mut found),
            (left, _) => {
                let presence = |exists: bool| if exists { "present" } else { "" }.to_owned();
                found.push((
                    String::new(),
                    presence(left.is_some()),
                    presence(left.is_none()),
                ));
            }
        }
        for (path, left, right) in found {
            let difference = all.entry((key.0.clone(), path)).or_default();
            difference.names.insert(key.1.clone());
            difference.capk.insert(left);
            difference.ours.insert(right);
        }
    }
    all
}

fn walk(
    path: &str,
    left: Option<&Value>,
    right: Option<&Value>,
    found: &mut Vec<(String, String, String)>,
) {
    if left == right {
        return;
    }
    let parts = match (left, right) {
        (Some(Value::Object(left)), Some(Value::Object(right))) => {
            let keys: BTreeSet<_> = left.keys().chain(right.keys()).collect();
            let part = |key: &String| (key.clone(), left.get(key), right.get(key));
            keys.into_iter().map(part).collect()
        }
        (Some(Value::Array(left)), Some(Value::Array(right))) => pairs(left, right),
        _ => {
            let text = |value: Option<&Value>| value.map_or_default(Value::to_string);
            found.push((path.to_owned(), text(left), text(right)));
            return;
        }
    };
    for (key, left, right) in parts {
        let dot = if path.is_empty() || key.starts_with('[') {
            ""
        } else {
            "."
        };
        walk(&format!("{path}{dot}{key}"), left, right, found);
    }
}

/// Pairs the elements of two lists by key.
fn pairs<'a>(
    left: &'a [Value],
    right: &'a [Value],
) -> Vec<(String, Option<&'a Value>, Option<&'a Value>)> {
    let (left, right) = (by_name(left), by_name(right));
    let keys: BTreeSet<_> = left.keys().chain(right.keys()).collect();
    let pair = |key: &String| {
        (
            format!("[{key}]"),
            left.get(key).copied(),
            right.get(key).copied(),
        )
    };
    keys.into_iter().map(pair).collect()
}

/// Keys elements by `name` or `type` if unique, otherwise by index.
fn by_name(all: &[Value]) -> BTreeMap<String, &Value> {
    for key in ["name", "type"] {
        let named = all
            .iter()
            .map(|item| Some((item[key].as_str()?.to_owned(), item)));
        let named: Option<BTreeMap<_, _>> = named.collect();
        if let Some(named) = named.filter(|named| named.len() == all.len()) {
            return named;
        }
    }
    let indexed = all.iter().enumerate();
    indexed
        .map(|(index, item)| (index.to_string(), item))
        .collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn objects(name: &str, value: Value) -> Objects {
        [(("Service".to_owned(), name.to_owned()), value)].into()
    }

    #[test]
    fn matches_list_items_by_name() {
        let left =
            json!({ "ports": [{ "name": "a", "port": 1 }, { "name": "b", "port": 2 }], "x": 1 });
        let right =
            json!({ "ports": [{ "name": "b", "port": 3 }, { "name": "a", "port": 1 }], "x": 1 });
        let found = differences(&objects("s", left), &objects("s", right));
        let ((kind, path), difference) = found.first_key_value().unwrap();
        assert_eq!((kind.as_str(), path.as_str()), ("Service", "ports[b].port"));
        assert_eq!(found.len(), 1, "{found:?}");
        assert_eq!(difference.capk, ["2".to_owned()].into());
        assert_eq!(difference.ours, ["3".to_owned()].into());
    }

    #[test]
    fn missing_object_is_one_difference() {
        let found = differences(&objects("a", json!({ "x": 1 })), &Objects::new());
        let difference = &found[&("Service".to_owned(), String::new())];
        assert_eq!(difference.capk, ["present".to_owned()].into());
        assert_eq!(difference.ours, [String::new()].into());
    }
}
