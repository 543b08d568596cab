//! Derives a machine's capacity from its VM spec.

use std::collections::BTreeMap;

use serde_json::Value;

/// Returns `cpu` and `memory` for a VirtualMachineSpec. Unknown values are omitted, because an
/// autoscaler would trust a guess.
pub fn of_machine(spec: &Value) -> BTreeMap<String, String> {
    let domain = spec.pointer("/template/spec/domain");
    domain.map_or_default(of_domain)
}

/// Returns `cpu` and `memory` for a domain. The CPU topology (missing factors count as 1) and guest
/// memory take precedence over requests, and requests over limits.
pub(crate) fn of_domain(domain: &Value) -> BTreeMap<String, String> {
    let field = |path: &str| domain.pointer(path).and_then(text);
    let cpu = vcpus(&domain["cpu"])
        .or_else(|| field("/resources/requests/cpu"))
        .or_else(|| field("/resources/limits/cpu"));
    let memory = field("/memory/guest")
        .or_else(|| field("/resources/requests/memory"))
        .or_else(|| field("/resources/limits/memory"));
    let all = [("cpu", cpu), ("memory", memory)];
    let known = all
        .into_iter()
        .filter_map(|(key, value)| Some((key.to_owned(), value?)));
    known.collect()
}

fn vcpus(cpu: &Value) -> Option<String> {
    let factors = ["cores", "sockets", "threads"].map(|key| cpu[key].as_u64().unwrap_or(0));
    let given = factors.iter().any(|factor| *factor > 0);
    let product = factors
        .iter()
        .map(|factor| (*factor).max(1))
        .product::<u64>();
    given.then(|| product.to_string())
}

/// A quantity, which may be written as a number.
fn text(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Number(number) => Some(number.to_string()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn prefers_topology_over_requests() {
        let capacity = |domain: Value| {
            let spec = json!({ "template": { "spec": { "domain": domain } } });
            let all = of_machine(&spec);
            (all.get("cpu").cloned(), all.get("memory").cloned())
        };
        let text = |text: &str| Some(text.to_owned());
        let requests = json!({ "requests": { "cpu": "7", "memory": "8Gi" } });
        assert_eq!(
            capacity(json!({ "cpu": { "cores": 2, "sockets": 3 }, "resources": requests })),
            (text("6"), text("8Gi"))
        );
        let limits = json!({ "limits": { "cpu": 3, "memory": "1Gi" } });
        assert_eq!(
            capacity(json!({ "resources": limits })),
            (text("3"), text("1Gi"))
        );
        assert_eq!(
            capacity(json!({ "memory": { "guest": "4Gi" }, "resources": requests })),
            (text("7"), text("4Gi"))
        );
        assert_eq!(capacity(json!({})), (None, None));
    }
}
