//! Makes a control-plane machine trust a second generation of CAs and keys (ADR 8).

use guestcluster_pki::{Certificate, ClusterPki};
use serde_json::json;

use crate::cloud_config::File;
use crate::files::PKI;
use crate::patches;
use crate::restore::KUBEADM_STEP;

const SCRIPT: &str = "/usr/local/lib/guestcluster/cross-sign";

/// The public parts of the generation that a machine trusts but does not sign with.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct OtherGeneration {
    /// The user has given kube-controller-manager signing files of their own.
    pub has_custom_signer: bool,
    signer: Certificate,
    /// What to append to the files in the PKI directory.
    trusted: [(&'static str, String); 4],
    /// The machine's own CAs, certified by the other generation's.
    cross_signed: [(&'static str, Certificate); 2],
}

impl OtherGeneration {
    /// Cross-signs the CAs of `own`. `now` is in Unix seconds.
    pub fn new(
        own: &ClusterPki,
        other: &ClusterPki,
        now: i64,
    ) -> Result<Self, guestcluster_pki::Error> {
        Ok(Self {
            has_custom_signer: false,
            signer: own.kubernetes.certificate().clone(),
            trusted: [
                ("ca.crt", other.kubernetes.certificate().pem().to_owned()),
                ("etcd/ca.crt", other.etcd.certificate().pem().to_owned()),
                (
                    "front-proxy-ca.crt",
                    other.front_proxy.certificate().pem().to_owned(),
                ),
                ("sa.pub", other.service_account.public_pem().to_owned()),
            ],
            cross_signed: [
                (
                    "cross-signed.crt",
                    other.kubernetes.cross_sign(&own.kubernetes, now)?,
                ),
                (
                    "etcd/cross-signed.crt",
                    other.etcd.cross_sign(&own.etcd, now)?,
                ),
            ],
        })
    }

    /// Adapts the files of a control-plane machine.
    pub(crate) fn add_to(&self, files: &mut Vec<File>) {
        for file in files.iter_mut() {
            // kubeadm signs with the first certificate of a file.
            if let Some((_, pem)) = self
                .trusted
                .iter()
                .find(|(name, _)| file.path == format!("{PKI}/{name}"))
            {
                *file.content = format!("{}\n{pem}", file.content.trim_end());
            }
            if file.path == crate::files::BOOTSTRAP {
                let step = format!(
                    "step='kubeadm certs'\n/bin/sh {SCRIPT} \"$verb\" >>\"$log\" 2>&1\n\n{KUBEADM_STEP}"
                );
                *file.content = file.content.replacen(KUBEADM_STEP, &step, 1);
            }
        }
        files.push(File::public(SCRIPT, include_str!("scripts/cross-sign.sh")));
        for (name, certificate) in &self.cross_signed {
            files.push(File::public(&format!("{PKI}/{name}"), certificate.pem()));
        }
        // kube-controller-manager does not start if its signing file has two certificates.
        if !self.has_custom_signer {
            let path = format!("{PKI}/signer.crt");
            let flag = format!("--cluster-signing-cert-file={path}");
            let patch =
                json!([{ "op": "add", "path": "/spec/containers/0/command/-", "value": flag }]);
            files.push(File::public(&path, self.signer.pem()));
            let path = format!("{}/kube-controller-manager+json.json", patches::DIRECTORY);
            files.push(File::public(&path, &patch.to_string()));
        }
    }
}
