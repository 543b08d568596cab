//! What a site needs on the Pods that run beside the VMs.

use std::collections::BTreeMap;
use std::str::FromStr;

use guestcluster_api::labels;
use k8s_openapi::api::core::v1::Toleration;
use serde::Deserialize;
use serde_json::{Value, json};

/// The chart value `helperPods`.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
pub struct HelperPods {
    tolerations: Vec<Toleration>,
    node_selector: BTreeMap<String, String>,
    labels: BTreeMap<String, String>,
}

impl FromStr for HelperPods {
    type Err = String;

    fn from_str(json: &str) -> Result<Self, String> {
        let pods: Self = serde_json::from_str(json).map_err(|error| error.to_string())?;
        match pods
            .labels
            .keys()
            .find(|key| key.split('/').next() == Some(labels::GROUP))
        {
            Some(key) => Err(format!("the label {key} is the operator's: remove it")),
            None => Ok(pods),
        }
    }
}

impl HelperPods {
    /// Adds the settings to a Pod or Pod template. Its own labels win.
    pub fn apply(&self, pod: &mut Value) {
        self.apply_to_vmi(pod);
        for (key, value) in &self.node_selector {
            pod["spec"]["nodeSelector"][key] = json!(value);
        }
    }

    /// Leaves out the node selector, which may select hosts that run no VMs.
    pub fn apply_to_vmi(&self, vmi: &mut Value) {
        for (key, value) in &self.labels {
            if vmi["metadata"]["labels"][key].is_null() {
                vmi["metadata"]["labels"][key] = json!(value);
            }
        }
        if !self.tolerations.is_empty() {
            let own = vmi["spec"]["tolerations"]
                .as_array()
                .into_iter()
                .flatten()
                .cloned();
            vmi["spec"]["tolerations"] = own
                .chain(self.tolerations.iter().map(|t| json!(t)))
                .collect();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn adds_to_what_a_pod_has() {
        let site = json!({ "labels": { "a": "site", "b": "site" }, "nodeSelector": { "c": "d" }, "tolerations": [{ "key": "site" }] });
        let mut pod = json!({ "metadata": { "labels": { "a": "own" } }, "spec": { "tolerations": [{ "key": "own" }] } });
        site.to_string()
            .parse::<HelperPods>()
            .unwrap()
            .apply(&mut pod);
        let expected = json!({
            "metadata": { "labels": { "a": "own", "b": "site" } },
            "spec": { "nodeSelector": { "c": "d" }, "tolerations": [{ "key": "own" }, { "key": "site" }] },
        });
        assert_eq!(pod, expected);
    }

    #[test]
    fn refuses_our_labels_and_unknown_fields() {
        for text in [
            r#"{"labels":{"guestcluster.dev/role":"worker"}}"#,
            r#"{"label":{}}"#,
        ] {
            assert!(text.parse::<HelperPods>().is_err(), "{text}");
        }
    }
}
