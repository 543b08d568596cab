//! Tells the user whose access a command brings back.

use std::collections::BTreeSet;

use guestcluster_planner::model::resolved::ResolvedGuest;
use serde_json::{Value, json};

/// Describes the provider, the groups and the SSH keys of a spec.
fn entries(spec: &Value) -> Vec<String> {
    let control_plane = &spec["controlPlane"];
    let flags = &control_plane["apiServer"]["extraArgs"];
    let issuers = [
        &control_plane["oidc"]["issuerURL"],
        &flags["oidc-issuer-url"],
    ];
    let issuers = issuers.into_iter().filter(|url| url.is_string());
    let flags = flags.as_object().into_iter().flatten();
    let files =
        flags.filter(|(flag, _)| flag.starts_with("authentication-") && flag.contains("config"));
    let bindings = spec["security"]["groupBindings"].as_array();
    // As JSON, a name cannot contain control characters.
    let groups = bindings
        .into_iter()
        .flatten()
        .map(|own| format!("group {} as {}", own["group"], own["clusterRole"]));
    let pools = spec["workers"].as_array().into_iter().flatten();
    let keys = pools
        .chain([spec, control_plane])
        .filter_map(|own| own["node"]["sshAuthorizedKeys"].as_array());
    let keys: BTreeSet<_> = keys.flatten().map(|key| format!("SSH key {key}")).collect();
    issuers
        .map(|url| format!("users of the OIDC provider {url}"))
        .chain(files.map(|(_, file)| format!("users of the provider in {file}")))
        .chain(groups)
        .chain(keys)
        .collect()
}

/// Nothing records what was withdrawn after the backup, so the user has to judge. `template` is that
/// of the guest's class, if it can be read. `revision` is what the guest runs while `spec` waits.
pub(super) fn of_recreation(spec: &Value, template: Option<&Value>, revision: &Value) -> String {
    let (mut lines, class) = (entries(spec), &spec["classRef"]["name"]);
    let mut earlier = entries(revision);
    earlier.retain(|line| !lines.contains(line));
    lines.extend(
        earlier
            .iter()
            .map(|line| format!("{line}, until the edit that waits is rolled out")),
    );
    let advice = if lines.is_empty() {
        ""
    } else {
        "\nTo keep someone out, change spec.security.groupBindings or the provider with --patch."
    };
    match template {
        Some(template) => {
            let fixed = entries(template).into_iter();
            lines.extend(fixed.map(|line| format!("{line}, from class {class}")));
        }
        None if class.is_string() => {
            lines.push(format!("the provider and groups of class {class}"));
        }
        None => {}
    }
    lines.push("the RBAC objects and service account tokens in the backup".to_owned());
    format!(
        "This access returns, even if it was withdrawn after the backup:\n  {}{advice}",
        lines.join("\n  ")
    )
}

/// Returns the lines to add to a message about this revert. There are none if it grants nothing.
pub fn of_revert(cluster: &ResolvedGuest, patch: &Value) -> String {
    let mut spec = json!(&*cluster.requested);
    let before = entries(&spec);
    json_patch::merge(&mut spec, &patch["spec"]);
    let mut lines = entries(&spec);
    lines.retain(|line| !before.contains(line));
    if lines.is_empty() {
        return String::new();
    }
    format!("\nThis access returns:\n  {}", lines.join("\n  "))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::tests::guest;

    #[test]
    fn names_the_access_of_the_revision_and_ssh_keys() {
        let group = |name| json!({ "security": { "groupBindings": [{ "group": name, "clusterRole": "edit" }] } });
        let text = of_recreation(&group("new"), None, &group("old"));
        assert!(
            text.contains(r#""old" as "edit", until the edit"#) && text.contains(r#""new""#),
            "{text}"
        );
        let patch =
            json!({ "spec": { "node": { "sshAuthorizedKeys": ["ssh-ed25519 AAAA bob"] } } });
        assert!(of_revert(&guest(&json!({}), &json!({})), &patch).contains("bob"));
    }
}
