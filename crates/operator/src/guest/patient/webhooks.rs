//! Finds the admission webhooks whose rules match a write. Their selectors are not evaluated.

use guestcluster_api::quoted::quote;
use http::{Method, Request};
use k8s_openapi::api::admissionregistration::v1::RuleWithOperations;
use kube::Client;
use serde::Deserialize;

const MAX_NAMES: usize = 5;

#[derive(Deserialize)]
struct Configurations {
    items: Vec<Configuration>,
}

#[derive(Deserialize)]
struct Configuration {
    #[serde(default)]
    webhooks: Vec<Webhook>,
}

#[derive(Deserialize)]
struct Webhook {
    name: String,
    #[serde(default)]
    rules: Vec<RuleWithOperations>,
}

/// Returns the quoted names of the first few, if there are any.
pub(super) async fn matching(client: &Client, method: &Method, path: &str) -> Option<String> {
    let mut names = Vec::new();
    for kind in ["mutating", "validating"] {
        let uri = format!("/apis/admissionregistration.k8s.io/v1/{kind}webhookconfigurations");
        let request = Request::get(uri).body(Vec::new()).ok()?;
        let list: Configurations = client.request(request).await.ok()?;
        let all = list.items.into_iter().flat_map(|item| item.webhooks);
        let applies = |own: &Webhook| own.rules.iter().any(|rule| matches(rule, method, path));
        names.extend(all.filter(applies).map(|own| format!("{:.253}", own.name)));
    }
    names.truncate(MAX_NAMES);
    (!names.is_empty()).then(|| quote(&names.join(", ")))
}

fn matches(rule: &RuleWithOperations, method: &Method, path: &str) -> bool {
    let segments: Vec<_> = path.split('/').skip(1).collect();
    let (group, rest) = match &*segments {
        ["api", _, rest @ ..] => ("", rest),
        ["apis", group, _, rest @ ..] => (*group, rest),
        _ => return false,
    };
    let rest = rest
        .get(2..)
        .filter(|inner| rest[0] == "namespaces" && !inner.is_empty())
        .unwrap_or(rest);
    let part = |index| rest.get(index).copied().unwrap_or_default();
    // A server-side apply may create its object.
    let operations: &[&str] = match *method {
        Method::POST => &["CREATE"],
        Method::DELETE => &["DELETE"],
        Method::PATCH => &["CREATE", "UPDATE"],
        _ => &["UPDATE"],
    };
    let is = |pattern: &str, value: &str| pattern == "*" || pattern == value;
    let has_resource = |pattern: &String| {
        let (resource, subresource) = pattern.split_once('/').unwrap_or((pattern, ""));
        is(resource, part(0)) && is(subresource, part(2))
    };
    let has_operation = |pattern: &String| operations.iter().any(|own| is(pattern, own));
    rule.api_groups.iter().flatten().any(|own| is(own, group))
        && rule.resources.iter().flatten().any(has_resource)
        && rule.operations.iter().flatten().any(has_operation)
}

#[cfg(test)]
mod tests {
    use rstest::rstest;
    use serde_json::json;

    use super::*;

    #[rstest]
    #[case("", "secrets", "/api/v1/namespaces/a/secrets", true)]
    #[case("", "namespaces", "/api/v1/namespaces/a/secrets", false)]
    #[case("", "namespaces", "/api/v1/namespaces/a", true)]
    #[case("apps", "secrets", "/api/v1/namespaces/a/secrets", false)]
    #[case("*", "*", "/apis/apps/v1/namespaces/a/daemonsets/b", true)]
    #[case("", "*", "/api/v1/nodes/a/status", false)]
    #[case("", "*/status", "/api/v1/nodes/a/status", true)]
    #[case("", "pods/*", "/api/v1/namespaces/a/pods/b/eviction", true)]
    #[case("*", "*/*", "/readyz", false)]
    fn matches_group_resource_and_operation(
        #[case] group: &str,
        #[case] resource: &str,
        #[case] path: &str,
        #[case] expected: bool,
    ) {
        let rule =
            json!({ "apiGroups": [group], "resources": [resource], "operations": ["CREATE"] });
        let rule = serde_json::from_value(rule).unwrap();
        assert_eq!(matches(&rule, &Method::POST, path), expected);
        assert!(!matches(&rule, &Method::DELETE, path));
    }
}
