//! Packages the Helm chart and renders install.yaml from the package.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use guestcluster_infra::progress::Progress;
use guestcluster_infra::tools;
use serde_json::{Value, json};

use super::reference::ImageReference;
use crate::generate::clusterctl::{NAMESPACE, RELEASE, strip_helm_metadata};
use crate::generate::crd::yaml;
use crate::process;
use crate::project::Project;

const SOURCE: &str = "charts/guestcluster-operator";

const MANIFEST_HEADER: &str = "\
# Install with: kubectl apply --server-side -f install.yaml
# This file includes the CRDs, so `kubectl delete -f` deletes every guest cluster.
";

/// The Helm binary.
pub struct Helm(PathBuf);

impl Helm {
    /// Prefers the Helm on `PATH`, since building the pinned one needs Go and takes minutes.
    pub fn find() -> Result<Self> {
        if process::quiet(Command::new("helm").arg("version")).is_ok() {
            return Ok(Self("helm".into()));
        }
        let tools = tools::ensure_packaging(&Progress::detect())
            .context("helm is not on PATH, and building it failed")?;
        Ok(Self(tools.helm))
    }

    /// Writes the chart package into `staging`, with `image` as its default.
    pub fn package(&self, project: &Project, image: &ImageReference, staging: &Path) -> Result<()> {
        let copy = staging.join("chart");
        process::quiet(
            Command::new("cp")
                .arg("-R")
                .arg(project.path(SOURCE))
                .arg(&copy),
        )?;
        let file = copy.join("values.yaml");
        let values = fs::read_to_string(&file).context("read values.yaml")?;
        fs::write(&file, set_image(&values, image)?).context("write values.yaml")?;
        let mut command = Command::new(&self.0);
        command.arg("package").arg(copy);
        process::quiet(command.arg("--destination").arg(staging))
    }

    /// The operator's namespace and the chart's objects, without Helm's labels.
    pub fn install_manifest(&self, chart: &Path, values: &[String]) -> Result<String> {
        let mut command = Command::new(&self.0);
        command.args(["template", RELEASE]).arg(chart);
        // Helm otherwise assumes the version it was built for, which may fail `kubeVersion`.
        command.args(["--kube-version", tools::KUBERNETES_VERSION]);
        command.args(["--namespace", NAMESPACE]);
        command.args(values.iter().map(|value| format!("--set={value}")));
        let objects: Vec<Value> = serde_saphyr::from_multiple(&process::output(&mut command)?)
            .context("parse the rendered chart")?;
        let namespace =
            json!({ "apiVersion": "v1", "kind": "Namespace", "metadata": { "name": NAMESPACE } });
        let mut manifest = format!("{MANIFEST_HEADER}{}", yaml(&namespace)?);
        for mut object in objects {
            strip_helm_metadata(&mut object);
            manifest.push_str("---\n");
            manifest.push_str(&yaml(&object)?);
        }
        Ok(manifest)
    }
}

/// Edits the text instead of the parsed document, so that `helm show values` keeps its comments.
fn set_image(values: &str, image: &ImageReference) -> Result<String> {
    let mut expected: Value = serde_saphyr::from_str(values)?;
    let mut lines: Vec<_> = values.split('\n').map(str::to_owned).collect();
    for (key, value) in [("repository", &image.repository), ("tag", &image.tag)] {
        expected["image"][key] = json!(value);
        let prefix = format!("  {key}:");
        let mut section = lines.iter_mut().skip_while(|line| *line != "image:");
        if let Some(line) = section.find(|line| line.starts_with(&prefix)) {
            *line = format!("{prefix} {}", json!(value));
        }
    }
    let edited = lines.join("\n");
    ensure!(
        serde_saphyr::from_str::<Value>(&edited)? == expected,
        "values.yaml must have one line each for image.repository and image.tag"
    );
    Ok(edited)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::generate::clusterctl::COMPONENTS;

    fn read(path: &str) -> String {
        fs::read_to_string(Project::current().unwrap().path(path)).unwrap()
    }

    #[test]
    fn only_the_image_changes_in_the_values() {
        let image = "example.com/operator:1.10".parse().unwrap();
        let before = read(&format!("{SOURCE}/values.yaml"));
        let after = set_image(&before, &image).unwrap();
        let changed = before.lines().zip(after.lines()).filter(|(a, b)| a != b);
        assert_eq!(
            changed.map(|(_, line)| line).collect::<Vec<_>>(),
            [
                r#"  repository: "example.com/operator""#,
                r#"  tag: "1.10""#
            ]
        );
        assert!(set_image("image: {repository: a, tag: b}", &image).is_err());
    }

    /// OpenShift's `restricted-v2` SCC rejects IDs outside the namespace's own range.
    #[test]
    fn the_operator_pod_sets_no_user_or_group_id() {
        // The components file is the rendered chart, so this test needs no Helm.
        let objects: Vec<Value> = serde_saphyr::from_multiple(&read(COMPONENTS)).unwrap();
        let deployment = objects.iter().find(|o| o["kind"] == "Deployment").unwrap();
        let pod = &deployment["spec"]["template"]["spec"];
        assert_eq!(pod["securityContext"]["runAsNonRoot"], true);
        for field in ["runAsUser", "runAsGroup", "fsGroup", "supplementalGroups"] {
            assert!(!pod.to_string().contains(field), "the Pod sets {field}");
        }
    }
}
