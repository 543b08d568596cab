//! Who may use a guest's API, and which machines may join.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use guestcluster_pki::{BootstrapToken, Certificate};
use serde_json::{Value, json};

use super::{Guest, SYSTEM, text};
use crate::user_data::FirstBoot;

const RBAC: &str = "/apis/rbac.authorization.k8s.io/v1";
const CLUSTER_INFO: &str = "/api/v1/namespaces/kube-public/configmaps/cluster-info";
const EXTENSION_CAS: &str = "extension-apiserver-authentication";
/// A join waits while one of these is missing. Their rules are not evaluated.
const JOIN_RBAC: [&str; 10] = [
    "clusterroles/kubeadm:get-nodes",
    "clusterrolebindings/kubeadm:get-nodes",
    "clusterrolebindings/kubeadm:kubelet-bootstrap",
    "clusterrolebindings/kubeadm:node-autoapprove-bootstrap",
    "namespaces/kube-public/roles/kubeadm:bootstrap-signer-clusterinfo",
    "namespaces/kube-public/rolebindings/kubeadm:bootstrap-signer-clusterinfo",
    "namespaces/kube-system/roles/kubeadm:nodes-kubeadm-config",
    "namespaces/kube-system/rolebindings/kubeadm:nodes-kubeadm-config",
    "namespaces/kube-system/roles/kubeadm:kubelet-config",
    "namespaces/kube-system/rolebindings/kubeadm:kubelet-config",
];
const KUBEADM_ADMINS: &str = "kubeadm:cluster-admins";

/// The result of kubeadm's token discovery.
pub(crate) enum Discovery {
    Done,
    Waits,
    Failed,
}

impl Guest {
    /// Writes cluster-info and kubeadm's RBAC objects.
    pub(super) fn init_access(&mut self, boot: &FirstBoot) {
        for path in JOIN_RBAC {
            let object = json!({ "metadata": { "name": path.rsplit('/').next() } });
            self.objects.put(&format!("{RBAC}/{path}"), object);
        }
        let admins = json!({
            "metadata": { "name": KUBEADM_ADMINS },
            "roleRef": { "kind": "ClusterRole", "name": "cluster-admin" },
            "subjects": [{ "kind": "Group", "name": KUBEADM_ADMINS }],
        });
        self.objects.put(
            &format!("{RBAC}/clusterrolebindings/{KUBEADM_ADMINS}"),
            admins,
        );
        // kubeadm publishes only the CA that signs.
        let ca = boot.trusted.first().map(|ca| STANDARD.encode(ca.pem()));
        let kubeconfig = json!({ "apiVersion": "v1", "kind": "Config", "clusters": [{
            "name": "",
            "cluster": { "server": format!("https://{}", boot.endpoint), "certificate-authority-data": ca },
        }]});
        let info = json!({
            "apiVersion": "v1", "kind": "ConfigMap",
            "metadata": { "name": "cluster-info", "namespace": "kube-public" },
            "data": { "kubeconfig": kubeconfig.to_string() },
        });
        self.objects.put(CLUSTER_INFO, info);
    }

    /// Returns whether a group may do everything.
    pub(crate) fn is_admin(&self, group: &str) -> bool {
        let prefix = format!("{RBAC}/clusterrolebindings/");
        let bindings = self.objects.with_prefix(&prefix);
        let mut subjects = bindings
            .filter(|(_, binding)| binding["roleRef"]["name"] == "cluster-admin")
            .filter_map(|(_, binding)| binding["subjects"].as_array())
            .flatten();
        group == "system:masters" || subjects.any(|s| s["kind"] == "Group" && s["name"] == group)
    }

    /// kubeadm waits for access and for a signature, but fails on a wrong signature, CA or server.
    pub(crate) fn discover(&self, boot: &FirstBoot) -> Discovery {
        let exists = |path: &&str| self.objects.get(&format!("{RBAC}/{path}")).is_some();
        let has_access = self.accepts_token(&boot.token)
            && JOIN_RBAC.iter().all(exists)
            && (!boot.is_control_plane() || self.is_admin(KUBEADM_ADMINS));
        let info = self.objects.get(CLUSTER_INFO).filter(|_| has_access);
        let (Some(info), Ok(token)) = (info, boot.token.parse::<BootstrapToken>()) else {
            return Discovery::Waits;
        };
        let Some(signature) = info["data"][signature_key(&token)].as_str() else {
            return Discovery::Waits;
        };
        let kubeconfig = info["data"]["kubeconfig"].as_str().unwrap_or_default();
        if signature == token.sign(kubeconfig) && fits(kubeconfig, boot) == Some(true) {
            Discovery::Done
        } else {
            Discovery::Failed
        }
    }

    /// Keeps one signature for each token, as the bootstrap signer does.
    pub(super) fn sign_cluster_info(&mut self) {
        let parse = |secret| {
            format!(
                "{}.{}",
                text(secret, "token-id")?,
                text(secret, "token-secret")?
            )
            .parse()
            .ok()
        };
        let prefix = format!("{SYSTEM}/secrets/bootstrap-token-");
        let secrets = self.objects.with_prefix(&prefix);
        let tokens: Vec<BootstrapToken> = secrets.filter_map(|(_, secret)| parse(secret)).collect();
        self.objects.update(CLUSTER_INFO, |info| {
            let kubeconfig = info["data"]["kubeconfig"].as_str().unwrap_or_default();
            let mut data = json!({ "kubeconfig": kubeconfig });
            for token in &tokens {
                data[signature_key(token)] = json!(token.sign(kubeconfig));
            }
            info["data"] = data;
        });
    }

    /// Tells aggregated API servers to trust a CA. API servers never remove one.
    pub(crate) fn publish_client_ca(&mut self, pem: &str) {
        let key = format!("{SYSTEM}/configmaps/{EXTENSION_CAS}");
        let map = self.objects.get(&key);
        let bundle = map.and_then(|map| map["data"]["client-ca-file"].as_str());
        let (bundle, pem) = (bundle.unwrap_or_default(), pem.trim());
        if !bundle.contains(pem) {
            let map = json!({
                "apiVersion": "v1", "kind": "ConfigMap",
                "metadata": { "name": EXTENSION_CAS, "namespace": "kube-system" },
                "data": { "client-ca-file": format!("{bundle}{pem}\n") },
            });
            self.objects.put(&key, map);
        }
    }
}

fn signature_key(token: &BootstrapToken) -> String {
    format!("jws-kubeconfig-{}", token.id())
}

/// Returns whether cluster-info names the machine's endpoint and the CA that it has pinned.
fn fits(kubeconfig: &str, boot: &FirstBoot) -> Option<bool> {
    let kubeconfig: Value = serde_saphyr::from_str(kubeconfig).ok()?;
    let cluster = &kubeconfig["clusters"][0]["cluster"];
    let bundle = STANDARD
        .decode(cluster["certificate-authority-data"].as_str()?)
        .ok()?;
    let cas = Certificate::from_pem_bundle(std::str::from_utf8(&bundle).ok()?).ok()?;
    let is_pinned = |ca: &Certificate| ca.public_key_hash().to_string() == boot.ca_hash;
    Some(cas.iter().any(is_pinned) && cluster["server"] == format!("https://{}", boot.endpoint))
}
