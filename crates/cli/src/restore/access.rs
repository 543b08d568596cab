//! Tells the user whose access a command brings back.

use guestcluster_planner::model::resolved::ResolvedGuest;
use serde_json::{Value, json};

/// Describes the provider and the groups of a spec.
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
    issuers
        .map(|url| format!("users of the OIDC provider {url}"))
        .chain(files.map(|(_, file)| format!("users of the provider in {file}")))
        .chain(groups)
        .collect()
}

/// Nothing records what was withdrawn after the backup, so the user has to judge. `template` is that
/// of the guest's class, if it can be read.
pub(super) fn of_recreation(spec: &Value, template: Option<&Value>) -> String {
    let (mut lines, class) = (entries(spec), &spec["classRef"]["name"]);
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
pub(super) fn of_revert(cluster: &ResolvedGuest, patch: &Value) -> String {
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
