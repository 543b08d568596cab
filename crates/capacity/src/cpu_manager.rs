//! Whether a host can pin CPUs, according to KubeVirt.

use std::collections::BTreeMap;

/// The label that launcher Pods select.
pub const LABEL: &str = "kubevirt.io/cpumanager";
/// KubeVirt sets this one too before v1.10. After an upgrade it may be stale.
pub const FORMER_LABEL: &str = "cpumanager";

/// Returns whether a host with these labels has the static CPU manager.
pub fn is_enabled(labels: &BTreeMap<String, String>) -> bool {
    let value = labels.get(LABEL).or_else(|| labels.get(FORMER_LABEL));
    value.is_some_and(|value| value == "true")
}
