//! Lists the crates that the operator and the plugin link, as a CycloneDX document.

use std::collections::BTreeSet;

use anyhow::Result;
use serde_json::{Value, json};

use crate::process;
use crate::project::Project;

/// Covers every platform of the plugin.
pub fn render(project: &Project) -> Result<String> {
    let arguments = "tree --locked -p guestcluster-operator -p guestcluster-cli --target=all \
                     --edges=normal,no-proc-macro --prefix=none --format={p}|{l}|";
    let tree = process::output(project.cargo().args(arguments.split(' ')))?;
    let crates: BTreeSet<_> = tree.lines().filter_map(parse).collect();
    let document = json!({
        "bomFormat": "CycloneDX",
        "specVersion": "1.6",
        "version": 1,
        "metadata": { "component": {
            "type": "application", "name": "guestcluster", "version": env!("CARGO_PKG_VERSION"),
        } },
        "components": crates.into_iter().map(component).collect::<Value>(),
    });
    Ok(format!("{document:#}\n"))
}

/// Returns name, version and licence. The workspace's own crates are the application.
fn parse(line: &str) -> Option<(&str, &str, &str)> {
    let mut fields = line.split('|');
    let (name, version) = fields.next()?.split_once(" v")?;
    (!name.starts_with("guestcluster-")).then_some((name, version, fields.next()?))
}

fn component((name, version, licence): (&str, &str, &str)) -> Value {
    json!({
        "type": "library",
        "name": name,
        "version": version,
        "purl": format!("pkg:cargo/{name}@{}", version.replace('+', "%2B")),
        // Older crates write a choice of licences with a slash.
        "licenses": [{ "expression": licence.split('/').map(str::trim).collect::<Vec<_>>().join(" OR ") }],
    })
}
