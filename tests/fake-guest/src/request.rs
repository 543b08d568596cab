//! Parses requests to the fake API server.

use serde_json::Value;

/// An HTTP request.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Request {
    /// `GET`, `POST`, …
    pub method: String,
    /// Without the query.
    pub path: String,
    /// Parameters, decoded.
    pub query: Vec<(String, String)>,
    /// The `Accept` header.
    pub accept: String,
    /// The `Content-Type` header, which selects the patch type.
    pub content_type: String,
    /// The JSON body, or null.
    pub body: Value,
}

/// Who sends a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Caller {
    /// There is no client certificate.
    Anonymous,
    /// The server does not trust the certificate.
    Untrusted,
    /// The groups of a valid certificate.
    Groups(Vec<String>),
}

/// The path of a collection or object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ResourcePath {
    /// `/api/v1` or `/apis/<group>/<version>`.
    pub version: String,
    /// The namespace, if one is named.
    pub namespace: Option<String>,
    /// Plural of the kind.
    pub resource: String,
    /// Name of the object.
    pub name: Option<String>,
    /// The subresource, such as `eviction`.
    pub subresource: Option<String>,
}

impl Request {
    /// Parses a path and query.
    pub fn new(method: &str, target: &str) -> Self {
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let pairs = query.split('&').filter_map(|pair| pair.split_once('='));
        Self {
            method: method.to_owned(),
            path: path.to_owned(),
            query: pairs
                .map(|(key, value)| (decode(key), decode(value)))
                .collect(),
            ..Self::default()
        }
    }

    /// Returns a query parameter.
    pub fn parameter(&self, name: &str) -> Option<&str> {
        let mut named = self.query.iter().filter(|(key, _)| key == name);
        named.next().map(|(_, value)| value.as_str())
    }

    /// Returns whether the method can modify state.
    pub fn is_write(&self) -> bool {
        !matches!(&*self.method, "GET" | "HEAD")
    }

    /// Returns whether the client requested PartialObjectMetadata.
    pub fn wants_metadata(&self) -> bool {
        self.accept.contains("as=PartialObjectMetadata")
    }

    /// Parses the path. Returns `None` for non-resource URLs.
    pub fn resource_path(&self) -> Option<ResourcePath> {
        let segments: Vec<&str> = self.path.trim_matches('/').split('/').collect();
        let (version, rest) = match *segments.as_slice() {
            ["api", version, ref rest @ ..] => (format!("/api/{version}"), rest),
            ["apis", group, version, ref rest @ ..] => (format!("/apis/{group}/{version}"), rest),
            _ => return None,
        };
        let (namespace, rest) = match *rest {
            // Without further segments, the path is the Namespace object itself.
            ["namespaces", namespace, ref rest @ ..] if !rest.is_empty() => (Some(namespace), rest),
            ref rest => (None, rest),
        };
        let (&resource, rest) = rest.split_first()?;
        Some(ResourcePath {
            version,
            namespace: namespace.map(str::to_owned),
            resource: resource.to_owned(),
            name: rest.first().map(|name| (*name).to_owned()),
            subresource: rest.get(1).map(|name| (*name).to_owned()),
        })
    }
}

impl ResourcePath {
    /// Returns the store key of the named object.
    pub fn key(&self, name: &str) -> String {
        format!("{}{name}", self.prefix())
    }

    /// Returns the collection's key prefix.
    pub fn prefix(&self) -> String {
        let namespace = self.namespace.as_ref();
        let namespace = namespace.map_or_else(String::new, |name| format!("/namespaces/{name}"));
        format!("{}{namespace}/{}/", self.version, self.resource)
    }

    /// Returns the resource's kind.
    pub fn kind(&self) -> String {
        KINDS
            .iter()
            .find(|(resource, _)| *resource == self.resource)
            .map_or_else(|| self.resource.clone(), |(_, kind)| (*kind).to_owned())
    }
}

const KINDS: [(&str, &str); 12] = [
    ("clusterrolebindings", "ClusterRoleBinding"),
    ("clusterroles", "ClusterRole"),
    ("configmaps", "ConfigMap"),
    ("daemonsets", "DaemonSet"),
    ("deployments", "Deployment"),
    ("namespaces", "Namespace"),
    ("nodes", "Node"),
    ("pods", "Pod"),
    ("replicasets", "ReplicaSet"),
    ("secrets", "Secret"),
    ("serviceaccounts", "ServiceAccount"),
    ("services", "Service"),
];

/// Percent-decoding, with `+` for a space.
fn decode(text: &str) -> String {
    let mut bytes = Vec::new();
    let mut rest = text.bytes();
    while let Some(byte) = rest.next() {
        let digits =
            (byte == b'%').then(|| [rest.next(), rest.next()].map(Option::unwrap_or_default));
        let decoded = digits.and_then(|digits| {
            let digits = std::str::from_utf8(&digits).ok()?.to_owned();
            u8::from_str_radix(&digits, 16).ok()
        });
        bytes.push(decoded.unwrap_or(if byte == b'+' { b' ' } else { byte }));
    }
    String::from_utf8_lossy(&bytes).into_owned()
}

#[cfg(test)]
mod tests {
    use super::Request;

    #[test]
    fn parses_resource_paths() {
        let resource_path = |path| Request::new("GET", path).resource_path().unwrap();
        assert_eq!(resource_path("/api/v1/nodes").prefix(), "/api/v1/nodes/");
        assert_eq!(resource_path("/api/v1/namespaces/a").resource, "namespaces");
        let pod = resource_path("/api/v1/namespaces/a/pods/p/eviction");
        assert_eq!(pod.subresource.as_deref(), Some("eviction"));
        assert_eq!(pod.key("p"), "/api/v1/namespaces/a/pods/p");
        let set = resource_path("/apis/apps/v1/namespaces/a/daemonsets/d");
        assert_eq!(set.key("d"), "/apis/apps/v1/namespaces/a/daemonsets/d");
        assert!(Request::new("GET", "/readyz").resource_path().is_none());
    }

    #[test]
    fn parameters_are_decoded() {
        let request = Request::new(
            "GET",
            "/api/v1/pods?&fieldSelector=a%3Db%2Cc%21%3Dd&limit=1",
        );
        assert_eq!(request.parameter("fieldSelector"), Some("a=b,c!=d"));
    }
}
