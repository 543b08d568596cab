//! Generates the components file for `clusterctl init`: the chart with the provider enabled, plus
//! CAPK's CRDs.
//!
//! clusterctl moves only kinds whose CRDs are in a components file. Descriptions are stripped from
//! the CRDs: they are 90% of the size and would overflow the last-applied annotation of `kubectl
//! apply`.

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
/// Tells clusterctl which provider owns an object.
const PROVIDER_LABEL: (&str, &str) = ("cluster.x-k8s.io/provider", "infrastructure-guestcluster");
/// Maps the Cluster API contract to the CRD version that implements it.
const CONTRACT_LABEL: (&str, &str) = ("cluster.x-k8s.io/v1beta1", "v1alpha1");
/// Helm's own labels and annotations.
const HELM_KEYS: [&str; 3] = [
    "app.kubernetes.io/managed-by",
    "helm.sh/chart",
    "helm.sh/resource-policy",
];

/// Renders the components file.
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
    objects.extend(capk_crds(&tools.capk_crds)?);
    objects.extend(render_chart(project, &tools.helm)?);
    for mut object in objects {
        strip_helm_metadata(&mut object);
        prefix_cluster_rbac(&mut object);
        label(&mut object, PROVIDER_LABEL);
        text.push_str("---\n");
        if object["kind"] == "CustomResourceDefinition" {
            text.push_str(&object.to_string());
            text.push('\n');
        } else {
            text.push_str(&yaml(&object)?);
        }
    }
    ensure!(
        !text.contains("${"),
        "the rendered chart contains ${{, which clusterctl would expand as a variable"
    );
    Ok(text)
}

/// Renders the chart with default values and the provider enabled.
fn render_chart(project: &Project, helm: &Path) -> Result<Vec<Value>> {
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
        .context("the rendered chart is not valid YAML")
}

/// Reads CAPK's CRDs, sorted by name.
fn capk_crds(dir: &Path) -> Result<Vec<Value>> {
    let files = fs::read_dir(dir).with_context(|| format!("list {}", dir.display()))?;
    let mut files = files
        .map(|file| Ok(file?.path()))
        .collect::<Result<Vec<_>>>()?;
    files.sort();
    let read = |file: &Path| {
        let text = fs::read_to_string(file).with_context(|| format!("read {}", file.display()))?;
        let mut crd = serde_saphyr::from_str(&text)
            .with_context(|| format!("{} is not valid YAML", file.display()))?;
        strip_descriptions(&mut crd);
        label(&mut crd, CONTRACT_LABEL);
        Ok(crd)
    };
    files.iter().map(|file| read(file)).collect()
}

/// Removes descriptions from a schema, but keeps properties named `description`.
fn strip_descriptions(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            fields.retain(|name, field| name != "description" || !field.is_string());
            fields.values_mut().for_each(strip_descriptions);
        }
        Value::Array(items) => items.iter_mut().for_each(strip_descriptions),
        _ => {}
    }
}

/// Removes Helm's labels and annotations recursively.
pub fn strip_helm_metadata(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            fields.retain(|name, _| !HELM_KEYS.contains(&name.as_str()));
            fields.values_mut().for_each(strip_helm_metadata);
        }
        Value::Array(items) => items.iter_mut().for_each(strip_helm_metadata),
        _ => {}
    }
}

/// Prefixes the operator's ClusterRoles and bindings with the namespace; `clusterctl delete` skips
/// other names. The tenant role keeps its name because users bind to it.
fn prefix_cluster_rbac(object: &mut Value) {
    if object["kind"] == "ClusterRole" {
        rename(&mut object["metadata"]["name"]);
    } else if object["kind"] == "ClusterRoleBinding" {
        rename(&mut object["metadata"]["name"]);
        rename(&mut object["roleRef"]["name"]);
    }
}

fn rename(name: &mut Value) {
    let suffix = name.as_str().and_then(|name| name.strip_prefix(RELEASE));
    if let Some(rest) = suffix {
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
    fn prefixes_cluster_rbac_with_namespace() {
        let mut binding = json!({
            "kind": "ClusterRoleBinding",
            "metadata": { "name": "guestcluster-operator-capk-provider" },
            "roleRef": { "kind": "ClusterRole", "name": "guestcluster-operator-capk-provider" },
            "subjects": [{ "kind": "ServiceAccount", "name": "guestcluster-operator" }],
        });
        prefix_cluster_rbac(&mut binding);
        let name = "guestcluster-system-operator-capk-provider";
        assert_eq!(binding["metadata"]["name"], name);
        assert_eq!(binding["roleRef"]["name"], name);
        assert_eq!(binding["subjects"][0]["name"], "guestcluster-operator");

        let mut tenant =
            json!({ "kind": "ClusterRole", "metadata": { "name": "guestcluster-tenant" } });
        let before = tenant.clone();
        prefix_cluster_rbac(&mut tenant);
        assert_eq!(tenant, before);
    }

    #[test]
    fn keeps_properties_named_description() {
        let mut schema = json!({
            "description": "What it is.",
            "properties": { "description": { "type": "string", "description": "Its text." } },
        });
        strip_descriptions(&mut schema);
        assert_eq!(
            schema,
            json!({ "properties": { "description": { "type": "string" } } })
        );
    }
}
