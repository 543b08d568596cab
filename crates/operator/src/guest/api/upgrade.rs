//! Changes that `kubeadm upgrade apply` makes to a cluster and `kubeadm join` does not.
//!
//! For each new minor, compare kubeadm's upgrade phases and add-on manifests with the previous ones.

use guestcluster_planner::model::desired::Desired;
use guestcluster_planner::model::observed::PodCounts;
use guestcluster_planner::model::version::minor_release;
use k8s_openapi::api::apps::v1::DaemonSet;
use k8s_openapi::api::core::v1::ConfigMap;
use k8s_openapi::api::rbac::v1::ClusterRoleBinding;
use kube::api::{Patch, PatchParams};
use kube::core::PartialObjectMeta;
use kube::{Api, Client, ResourceExt};
use serde_json::json;

use super::GuestApi;
use crate::error::Error;

const NO_NODE: &str = "guestcluster.dev/kube-proxy";
const KUBELET_CLIENT_BINDING: &str = "kubeadm:apiserver-kubelet-client";

impl GuestApi<'_> {
    /// Lets API servers reach kubelets, for `kubectl logs` and `exec`. Since v1.35.5 and v1.36.1,
    /// their client certificate is in no privileged group. An existing binding is left alone.
    pub async fn ensure_kubelet_access(&self) -> Result<(), Error> {
        let api = Api::<PartialObjectMeta<ClusterRoleBinding>>::all(self.client().await?);
        let existing = self.calls.read(&api, KUBELET_CLIENT_BINDING).await;
        if existing.map_err(Error::Guest)?.is_some() {
            return Ok(());
        }
        let group = "rbac.authorization.k8s.io";
        self.apply(&[json!({
            "apiVersion": format!("{group}/v1"),
            "kind": "ClusterRoleBinding",
            "metadata": { "name": KUBELET_CLIENT_BINDING },
            "roleRef": { "apiGroup": group, "kind": "ClusterRole", "name": "system:kubelet-api-admin" },
            "subjects": [{ "apiGroup": group, "kind": "User", "name": "kube-apiserver-kubelet-client" }],
        })])
        .await
    }

    /// Returns kube-proxy's Pods unless it is stopped, and whether it is, if kubeadm has installed it.
    pub(super) async fn kube_proxy(
        &self,
        client: &Client,
    ) -> Result<(Option<PodCounts>, Option<bool>), Error> {
        let api = Api::<DaemonSet>::namespaced(client.clone(), "kube-system");
        let Some(set) = self
            .calls
            .read(&api, "kube-proxy")
            .await
            .map_err(Error::Guest)?
        else {
            return Ok((None, None));
        };
        let selector = set
            .spec
            .as_ref()
            .and_then(|spec| spec.template.spec.as_ref()?.node_selector.as_ref());
        if selector.is_some_and(|own| own.contains_key(NO_NODE)) {
            return Ok((None, Some(true)));
        }
        let is_kubeadms = set
            .managed_fields()
            .iter()
            .any(|own| own.manager.as_deref() == Some("kubeadm"));
        Ok((pod_counts(set), is_kubeadms.then_some(false)))
    }

    /// Gives kube-proxy a selector that no Node matches, or removes that.
    pub(crate) async fn stop_kube_proxy(&self, stops: bool) -> Result<(), Error> {
        let api = Api::<DaemonSet>::namespaced(self.client().await?, "kube-system");
        let selector = json!({ NO_NODE: stops.then_some("true") });
        let patch = Patch::Merge(
            json!({ "spec": { "template": { "spec": { "nodeSelector": selector } } } }),
        );
        let params = PatchParams::default();
        let patched = api.patch_metadata("kube-proxy", &params, &patch);
        let call = "patch DaemonSet kube-proxy".to_owned();
        self.calls
            .with_timeout(call, patched)
            .await
            .map_err(Error::Guest)
            .map(drop)
    }

    /// Applies the add-on defaults that kubeadm has changed since version `previous`.
    pub(super) async fn upgrade_addon_settings(
        &self,
        previous: &str,
        desired: &Desired,
    ) -> Result<(), Error> {
        let (from, to) = (minor_release(previous), minor_release(&desired.version));
        let reaches = |minor| from < Some((1, minor)) && to >= Some((1, minor));
        if reaches(32) {
            let edit = |old: &str| upgraded_corefile(old, &desired.network.dns_domain);
            self.edit_addon_file("coredns", "Corefile", edit).await?;
        }
        if reaches(37) {
            self.edit_addon_file("kube-proxy", "config.conf", with_explicit_proxy_mode)
                .await?;
        }
        Ok(())
    }

    async fn edit_addon_file(
        &self,
        name: &str,
        key: &str,
        edit: impl FnOnce(&str) -> Option<String>,
    ) -> Result<(), Error> {
        let api = Api::<ConfigMap>::namespaced(self.client().await?, "kube-system");
        let map = self.calls.read(&api, name).await.map_err(Error::Guest)?;
        let old = map.and_then(|map| map.data?.remove(key));
        let Some(new) = old.as_deref().and_then(edit) else {
            return Ok(());
        };
        let path = format!("/data/{key}");
        let patch = json!([
            { "op": "test", "path": path, "value": old },
            { "op": "replace", "path": path, "value": new },
        ]);
        let patched = self.calls.patch(&api, name, patch).await;
        patched.map_err(Error::Guest).map(drop)
    }
}

fn pod_counts(set: DaemonSet) -> Option<PodCounts> {
    let strategy = set.spec.and_then(|spec| spec.update_strategy?.type_);
    let status = set
        .status
        .filter(|_| strategy.as_deref() != Some("OnDelete"))?;
    let count = |number: Option<i32>| u32::try_from(number.unwrap_or_default()).unwrap_or_default();
    let mut pods = PodCounts {
        desired: count(Some(status.desired_number_scheduled)),
        available: count(status.number_available),
        ..PodCounts::default()
    };
    // Right after an edit, status still describes the old template.
    if status.observed_generation >= set.metadata.generation {
        pods.updated = count(status.updated_number_scheduled);
    }
    Some(pods)
}

/// Pins an unset mode, because kube-proxy's default is going to change.
fn with_explicit_proxy_mode(config: &str) -> Option<String> {
    const UNSET: &str = "\nmode: \"\"\n";
    config
        .contains(UNSET)
        .then(|| config.replace(UNSET, "\nmode: iptables\n"))
}

/// Stops caching the cluster domain, unless the user has configured caching.
fn upgraded_corefile(corefile: &str, domain: &str) -> Option<String> {
    const DEFAULT: &str = "\n    cache 30\n";
    let is_default = corefile.contains(DEFAULT) && corefile.matches("cache").count() == 1;
    let block = format!(
        "\n    cache 30 {{\n       disable success {domain}\n       disable denial {domain}\n    }}\n"
    );
    is_default.then(|| corefile.replace(DEFAULT, &block))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_only_pods_of_the_current_template() {
        for (generation, strategy, updated) in [
            (1, "RollingUpdate", Some(3)),
            (2, "RollingUpdate", Some(0)),
            (2, "OnDelete", None),
        ] {
            let set = json!({
                "metadata": { "generation": generation },
                "spec": { "updateStrategy": { "type": strategy } },
                "status": { "observedGeneration": 1, "updatedNumberScheduled": 3 },
            });
            let pods = pod_counts(serde_json::from_value(set).unwrap());
            assert_eq!(pods.map(|pods| pods.updated), updated);
        }
    }

    #[test]
    fn pins_only_unset_proxy_mode() {
        let config = |mode: &str| format!("detectLocalMode: \"\"\nmode: {mode}\n");
        assert_eq!(
            with_explicit_proxy_mode(&config("\"\"")),
            Some(config("iptables"))
        );
        assert_eq!(with_explicit_proxy_mode(&config("nftables")), None);
    }

    #[test]
    fn upgrades_only_default_cache_setting() {
        let old = ".:53 {\n    cache 30\n    loop\n}\n";
        let new = upgraded_corefile(old, "a.local").unwrap();
        assert_eq!(
            new.split_whitespace().collect::<Vec<_>>().join(" "),
            ".:53 { cache 30 { disable success a.local disable denial a.local } loop }"
        );
        for kept in [new, old.replace("30", "300"), old.repeat(2)] {
            assert_eq!(upgraded_corefile(&kept, "a.local"), None);
        }
    }
}
