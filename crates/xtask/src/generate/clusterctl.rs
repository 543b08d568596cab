//! What `clusterctl init` installs: the chart with the provider switched on, and the kinds that it serves.
//!
//! A file of components must bring the definitions of what it provides, as clusterctl moves objects of no other
//! kinds. These are CAPK's own, of the release that Cluster API's users run, but for the descriptions: nine tenths
//! of their size, and with them `kubectl apply` could not write down what it has applied.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use guestcluster_infra::progress::Progress;
use guestcluster_infra::tools::{self, CAPK_VERSION};
use serde_json::{Map, Value, json};

use super::crd::yaml;
use crate::process;
use crate::project::Project;

/// Where clusterctl looks for the components of this version.
pub const COMPONENTS: &str = concat!(
    "config/clusterctl/infrastructure-guestcluster/v",
    env!("CARGO_PKG_VERSION"),
    "/infrastructure-components.yaml"
);

pub const NAMESPACE: &str = "guestcluster-system";
pub const RELEASE: &str = "guestcluster-operator";
/// The label by which clusterctl knows whose an object is.
const PROVIDER: (&str, &str) = ("cluster.x-k8s.io/provider", "infrastructure-guestcluster");
/// The contract that the definitions serve, and their version that does.
const CONTRACT: (&str, &str) = ("cluster.x-k8s.io/v1beta1", "v1alpha1");
/// What Helm says of itself.
const OF_HELM: [&str; 3] = [
    "app.kubernetes.io/managed-by",
    "helm.sh/chart",
    "helm.sh/resource-policy",
];

/// The file of components.
pub fn components(project: &Project) -> Result<String> {
    let tools = tools::ensure_packaging(&Progress::detect())?;
    let mut text = format!(
        "# Written by `cargo xtask gen` from charts/guestcluster-operator; do not edit.
# Definitions have one line each. Those of infrastructure.cluster.x-k8s.io are from Cluster API Provider KubeVirt
# {CAPK_VERSION}, Apache License 2.0, and were changed: they have no descriptions.
"
    );
    let namespace =
        json!({ "apiVersion": "v1", "kind": "Namespace", "metadata": { "name": NAMESPACE } });
    let mut objects = vec![namespace];
    objects.extend(definitions(&tools.capk_crds)?);
    objects.extend(rendered(project, &tools.helm)?);
    for mut object in objects {
        disown(&mut object);
        rename_rights(&mut object);
        label(&mut object, PROVIDER);
        text.push_str("---\n");
        if object["kind"] == "CustomResourceDefinition" {
            text.push_str(&object.to_string());
            text.push('\n');
        } else {
            text.push_str(&yaml(&object)?);
        }
    }
    // clusterctl would take it for a variable of its own.
    ensure!(
        !text.contains("${"),
        "${{ in what the chart renders: clusterctl would replace it"
    );
    Ok(text)
}

/// The chart as it is installed by default, with the provider.
fn rendered(project: &Project, helm: &Path) -> Result<Vec<Value>> {
    let mut command = Command::new(helm);
    command
        .args(["template", RELEASE])
        .arg(project.path("charts/guestcluster-operator"))
        .args([
            "--namespace",
            NAMESPACE,
            "--set",
            "capkProvider.enabled=true",
        ]);
    serde_saphyr::from_multiple(&process::output(&mut command)?)
        .context("what the chart renders is no YAML")
}

/// The provider's kinds, in the order of their names.
fn definitions(folder: &Path) -> Result<Vec<Value>> {
    let files = fs::read_dir(folder).with_context(|| format!("list {}", folder.display()))?;
    let mut files = files
        .map(|file| Ok(file?.path()))
        .collect::<Result<Vec<_>>>()?;
    files.sort();
    let read = |file: &Path| {
        let text = fs::read_to_string(file).with_context(|| format!("read {}", file.display()))?;
        let mut definition = serde_saphyr::from_str(&text)
            .with_context(|| format!("{} is no YAML", file.display()))?;
        shorten(&mut definition);
        label(&mut definition, CONTRACT);
        Ok(definition)
    };
    files.iter().map(|file| read(file)).collect()
}

/// Takes descriptions out of a schema. A field of that name is no text.
fn shorten(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            fields.retain(|name, field| name != "description" || !field.is_string());
            fields.values_mut().for_each(shorten);
        }
        Value::Array(items) => items.iter_mut().for_each(shorten),
        _ => {}
    }
}

/// Takes out, at any depth, what Helm says of itself.
pub fn disown(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            fields.retain(|name, _| !OF_HELM.contains(&name.as_str()));
            fields.values_mut().for_each(disown);
        }
        Value::Array(items) => items.iter_mut().for_each(disown),
        _ => {}
    }
}

/// Has what gives the operator its rights in the whole cluster begin with the namespace, as `clusterctl delete`
/// leaves roles and bindings of other names behind. The role of tenants keeps the name by which it is bound.
fn rename_rights(object: &mut Value) {
    if object["kind"] == "ClusterRole" {
        rename(&mut object["metadata"]["name"]);
    } else if object["kind"] == "ClusterRoleBinding" {
        rename(&mut object["metadata"]["name"]);
        rename(&mut object["roleRef"]["name"]);
    }
}

fn rename(name: &mut Value) {
    let own = name.as_str().and_then(|name| name.strip_prefix(RELEASE));
    if let Some(rest) = own {
        *name = json!(format!("{NAMESPACE}-operator{rest}"));
    }
}

fn label(object: &mut Value, (key, value): (&str, &str)) {
    let labels = &mut object["metadata"]["labels"];
    if labels.is_null() {
        *labels = Value::Object(Map::new());
    }
    labels[key] = json!(value);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rights_are_named_as_clusterctl_deletes_them() {
        let mut binding = json!({
            "kind": "ClusterRoleBinding",
            "metadata": { "name": "guestcluster-operator-capk-provider" },
            "roleRef": { "kind": "ClusterRole", "name": "guestcluster-operator-capk-provider" },
            "subjects": [{ "kind": "ServiceAccount", "name": "guestcluster-operator" }],
        });
        rename_rights(&mut binding);
        let name = "guestcluster-system-operator-capk-provider";
        assert_eq!(binding["metadata"]["name"], name);
        assert_eq!(binding["roleRef"]["name"], name);
        assert_eq!(binding["subjects"][0]["name"], "guestcluster-operator");

        let mut tenant =
            json!({ "kind": "ClusterRole", "metadata": { "name": "guestcluster-tenant" } });
        let before = tenant.clone();
        rename_rights(&mut tenant);
        assert_eq!(tenant, before);
    }

    #[test]
    fn descriptions_go_and_fields_of_that_name_stay() {
        let mut schema = json!({
            "description": "What it is.",
            "properties": { "description": { "type": "string", "description": "Its text." } },
        });
        shorten(&mut schema);
        assert_eq!(
            schema,
            json!({ "properties": { "description": { "type": "string" } } })
        );
    }
}
