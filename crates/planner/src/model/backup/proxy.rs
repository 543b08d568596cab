//! The site's HTTP proxy, through which backup and restore Pods reach S3.

use guestcluster_api::backup::mounts;
use serde_json::{Value, json};

/// The administrator's proxy settings. No field of a tenant's object may end up here.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BackupProxy {
    url: Option<String>,
    no_proxy: Vec<String>,
}

impl BackupProxy {
    /// `no_proxy` lists the hosts, domains and CIDRs that are reached directly.
    pub const fn new(url: Option<String>, no_proxy: Vec<String>) -> Self {
        Self { url, no_proxy }
    }

    /// Adds the standard variables to the containers of a Pod's spec that mount the destination.
    pub fn apply(&self, pod_spec: &mut Value) {
        let Some(url) = &self.url else {
            return;
        };
        let no_proxy = self.no_proxy.join(",");
        let variables = [
            ("HTTPS_PROXY", url),
            ("HTTP_PROXY", url),
            ("NO_PROXY", &no_proxy),
        ]
        .map(|(name, value)| json!({ "name": name, "value": value }));
        for list in ["initContainers", "containers"] {
            let containers = pod_spec.get_mut(list).and_then(Value::as_array_mut);
            for container in containers.into_iter().flatten() {
                let mut volumes = container["volumeMounts"].as_array().into_iter().flatten();
                if volumes.any(|mount| mount["mountPath"] == mounts::DESTINATION) {
                    let own = container["env"].as_array().into_iter().flatten();
                    container["env"] = own.chain(&variables).cloned().collect();
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_containers_with_the_destination_get_the_proxy() {
        let own = json!({ "name": "A", "value": "b" });
        let original = json!({
            "initContainers": [{ "env": [own], "volumeMounts": [{ "mountPath": mounts::DESTINATION }] }],
            "containers": [{ "name": "etcd", "volumeMounts": [{ "mountPath": mounts::SCRATCH }] }],
        });
        let (mut spec, direct) = (original.clone(), vec![".svc".into(), "10.0.0.0/8".into()]);
        BackupProxy::new(None, direct.clone()).apply(&mut spec);
        assert_eq!(spec, original);
        BackupProxy::new(Some("http://proxy:3128".into()), direct).apply(&mut spec);
        let expected = json!([
            own,
            { "name": "HTTPS_PROXY", "value": "http://proxy:3128" },
            { "name": "HTTP_PROXY", "value": "http://proxy:3128" },
            { "name": "NO_PROXY", "value": ".svc,10.0.0.0/8" },
        ]);
        assert_eq!(spec["initContainers"][0]["env"], expected);
        assert_eq!(spec["containers"], original["containers"]);
    }
}
