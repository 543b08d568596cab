//! Converts a PersistentVolume's node affinity.

use guestcluster_external_apis::core::SlimVolume;
use guestcluster_placement::{SelectorKey, SelectorOperator, SelectorRequirement, VolumeAffinity};
use k8s_openapi::api::core::v1::{NodeSelectorRequirement, NodeSelectorTerm};

/// Returns `None` if the affinity is absent or unsupported.
pub fn node_affinity(volume: &SlimVolume) -> Option<VolumeAffinity> {
    let affinity = volume.spec.node_affinity.as_ref()?;
    let terms = affinity.required.as_ref()?.node_selector_terms.iter();
    let terms = terms.map(term).collect::<Option<Vec<_>>>()?;
    (!terms.is_empty()).then_some(VolumeAffinity { terms })
}

fn term(term: &NodeSelectorTerm) -> Option<Vec<SelectorRequirement>> {
    let labels = term.match_expressions.iter().flatten();
    let fields = term.match_fields.iter().flatten();
    let labels =
        labels.map(|requirement| Some((SelectorKey::Label(requirement.key.clone()), requirement)));
    // Node selectors support no other field.
    let fields = fields.map(|requirement| {
        (requirement.key == "metadata.name").then_some((SelectorKey::Name, requirement))
    });
    labels
        .chain(fields)
        .map(|requirement| {
            let (of, requirement) = requirement?;
            let test = operator(requirement)?;
            Some(SelectorRequirement { of, operator: test })
        })
        .collect()
}

fn operator(requirement: &NodeSelectorRequirement) -> Option<SelectorOperator> {
    let values = requirement.values.clone().unwrap_or_default();
    let limit = || values.first()?.parse::<i64>().ok();
    Some(match &*requirement.operator {
        "In" => SelectorOperator::In(values),
        "NotIn" => SelectorOperator::NotIn(values),
        "Exists" => SelectorOperator::Exists,
        "DoesNotExist" => SelectorOperator::DoesNotExist,
        "Gt" => SelectorOperator::Above(limit()?),
        "Lt" => SelectorOperator::Below(limit()?),
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn read(terms: &Value) -> Option<VolumeAffinity> {
        let spec = json!({ "nodeAffinity": { "required": { "nodeSelectorTerms": terms } } });
        let volume = json!({ "metadata": {}, "spec": spec });
        node_affinity(&serde_json::from_value(volume).unwrap())
    }

    fn hostname(values: &[&str]) -> SelectorRequirement {
        SelectorRequirement {
            of: SelectorKey::Label("kubernetes.io/hostname".to_owned()),
            operator: SelectorOperator::In(values.iter().map(|v| (*v).to_owned()).collect()),
        }
    }

    #[test]
    fn reads_local_volume_affinity() {
        let on = json!({ "key": "kubernetes.io/hostname", "operator": "In", "values": ["host-1"] });
        let terms = vec![vec![hostname(&["host-1"])]];
        let read = read(&json!([{ "matchExpressions": [on] }]));
        assert_eq!(read, Some(VolumeAffinity { terms }));
    }

    #[test]
    fn reads_fields_numbers_and_multiple_terms() {
        let rack = json!({ "key": "rack", "operator": "Gt", "values": ["6"] });
        let name = json!({ "key": "metadata.name", "operator": "NotIn", "values": ["host-1"] });
        let read = read(&json!([{ "matchExpressions": [rack] }, { "matchFields": [name] }]));
        let above = SelectorRequirement {
            of: SelectorKey::Label("rack".to_owned()),
            operator: SelectorOperator::Above(6),
        };
        let other = SelectorRequirement {
            of: SelectorKey::Name,
            operator: SelectorOperator::NotIn(vec!["host-1".to_owned()]),
        };
        let terms = vec![vec![above], vec![other]];
        assert_eq!(read, Some(VolumeAffinity { terms }));
    }

    #[test]
    fn ignores_missing_or_unsupported_affinity() {
        let csi = json!({ "metadata": {}, "spec": { "csi": { "volumeHandle": "zone-a/disk-1" } } });
        assert_eq!(node_affinity(&serde_json::from_value(csi).unwrap()), None);
        assert_eq!(read(&json!([])), None);
        let odd = json!({ "key": "k", "operator": "Resembles", "values": ["v"] });
        assert_eq!(read(&json!([{ "matchExpressions": [odd] }])), None);
        let field = json!({ "key": "spec.x", "operator": "Exists" });
        assert_eq!(read(&json!([{ "matchFields": [field] }])), None);
    }
}
