//! Rewrites a machine template so that equal values are spelled alike.
//!
//! Hashes of the result are stored in `status.templateAliases`, so existing rules must not change.

use guestcluster_capacity::Quantity;
use serde_json::{Value, json};

use super::node;

const QUANTITIES: [&[&str]; 7] = [
    &["machine", "memory"],
    &["machine", "rootDisk", "size"],
    &["machine", "etcdDisk", "size"],
    &["machine", "dataDisks", "*", "size"],
    &["node", "kubelet", "kubeReserved", "*"],
    &["node", "kubelet", "systemReserved", "*"],
    &["node", "kubelet", "evictionHard", "*"],
];

/// Text whose final newline depends on the YAML scalar style.
const TRIMMED: [&[&str]; 4] = [
    &["auditWebhook", "ca"],
    &["node", "sshAuthorizedKeys", "*"],
    &["node", "trustedCAs", "*"],
    &["oidc", "ca"],
];

/// Lists whose order has no meaning.
const SETS: [&[&str]; 8] = [
    &["devices"],
    &["machine", "dataDisks"],
    &["placement", "tolerations"],
    &["node", "files"],
    &["node", "proxy", "noProxy"],
    &["node", "registryMirrors"],
    &["node", "sshAuthorizedKeys"],
    &["node", "trustedCAs"],
];

/// Fields with the value that they have when omitted.
const DEFAULTS: [(&[&str], &str, &str); 8] = [
    (&[], "imageRepository", "registry.k8s.io"),
    (&["audit", "policy"], "apiVersion", "audit.k8s.io/v1"),
    (&["audit", "policy"], "kind", "Policy"),
    (&["oidc"], "usernameClaim", "sub"),
    (&["placement", "tolerations", "*"], "operator", "Equal"),
    (&["placement", "tolerations", "*"], "key", ""),
    (&["placement", "tolerations", "*"], "value", ""),
    (&["placement", "tolerations", "*"], "effect", ""),
];

pub(super) fn template(template: &mut Value, namespace: &str) {
    for path in QUANTITIES {
        visit(template, path, &|value| rewrite(value, quantity));
    }
    for path in TRIMMED {
        visit(template, path, &|value| {
            rewrite(value, |text| text.trim().to_owned());
        });
    }
    for (path, key, default) in DEFAULTS {
        visit(template, path, &|parent| omit(parent, key, &default));
    }
    visit(template, &["image", "*"], &|source| {
        omit(source, "namespace", &namespace);
    });
    visit(template, &["machine"], &|machine| {
        omit(machine, "cpuOvercommit", &1.0_f64);
    });
    visit(template, &["node", "files", "*"], &|file| {
        visit(file, &["permissions"], &|mode| {
            rewrite(mode, |mode| format!("{mode:0>4}"));
        });
        let default = node::default_mode(file.get("secretKeyRef").is_some());
        omit(file, "permissions", &default);
    });
    for path in SETS {
        visit(template, path, &|list| {
            if let Value::Array(items) = list {
                items.sort_by_cached_key(Value::to_string);
                items.dedup();
            }
        });
    }
}

/// Returns a quantity in its largest exact binary unit. Other text, such as `10%`, is unchanged.
pub(super) fn quantity(text: &str) -> String {
    text.parse::<Quantity>()
        .map_or_else(|_| text.to_owned(), |amount| amount.to_string())
}

/// Edits each value at `path`, in which `*` matches every item or entry.
fn visit(value: &mut Value, path: &[&str], edit: &dyn Fn(&mut Value)) {
    let Some((key, rest)) = path.split_first() else {
        return edit(value);
    };
    let descend = |child: &mut Value| visit(child, rest, edit);
    match (*key, value) {
        ("*", Value::Array(items)) => items.iter_mut().for_each(descend),
        ("*", Value::Object(entries)) => entries.values_mut().for_each(descend),
        (key, value) => value.get_mut(key).into_iter().for_each(descend),
    }
}

fn rewrite(value: &mut Value, spelling: fn(&str) -> String) {
    if let Some(text) = value.as_str() {
        *value = json!(spelling(text));
    }
}

fn omit<T: PartialEq<Value>>(parent: &mut Value, key: &str, default: &T) {
    if let Value::Object(fields) = parent {
        fields.retain(|name, value| name != key || *default != *value);
    }
}
