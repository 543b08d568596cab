//! Makes a control-plane machine trust a second generation of CAs and keys (ADR 8).

use guestcluster_pki::{Certificate, CertificateAuthority, ClusterPki};
use serde_json::json;

use crate::cloud_config::File;
use crate::files::PKI;
use crate::restore::KUBEADM_STEP;
use crate::{Options, patches};

const SCRIPT: &str = "/usr/local/lib/guestcluster/cross-sign";

/// Removed with the other inputs when the bootstrap ends.
const ISSUERS: &str = "/run/guestcluster/issuers";

/// The generation that a machine trusts but does not sign with.
#[derive(Clone, Debug)]
pub struct OtherGeneration {
    /// The user has given kube-controller-manager signing files of their own.
    pub has_custom_signer: bool,
    signer: Certificate,
    /// What to append to the files in the PKI directory.
    trusted: [(&'static str, String); 4],
    /// For the Kubernetes CA and etcd's, by directory.
    links: [(&'static str, Link); 2],
}

/// Makes a machine's certificates valid under both generations of one CA.
#[derive(Clone, Debug)]
struct Link {
    /// Their issuer, certified by the generation that does not issue them.
    cross_signed: Certificate,
    /// The other generation. It issues them if it cannot certify a CA.
    issuer: Option<CertificateAuthority>,
}

impl Link {
    fn new(
        own: &CertificateAuthority,
        other: &CertificateAuthority,
        own_is_old: bool,
        now: i64,
    ) -> Result<Self, guestcluster_pki::Error> {
        let is_reversed = other.signs_only_leaves()?;
        let (root, issuer) = if is_reversed {
            (own, other)
        } else {
            (other, own)
        };
        // Anyone can keep this certificate. It must not make the old clients valid after the rotation.
        let cross_signed = if own_is_old == is_reversed {
            root.cross_sign(issuer, now)?
        } else {
            root.cross_sign_for_servers(issuer, now)?
        };
        Ok(Self {
            cross_signed,
            issuer: is_reversed.then(|| other.clone()),
        })
    }
}

impl OtherGeneration {
    /// For a machine whose `own` generation is the new one. `now` is in Unix seconds.
    pub fn new(
        own: &ClusterPki,
        other: &ClusterPki,
        now: i64,
    ) -> Result<Self, guestcluster_pki::Error> {
        Self::between(own, other, false, now)
    }

    /// Cross-signs the CAs of the two generations.
    pub fn between(
        own: &ClusterPki,
        other: &ClusterPki,
        own_is_old: bool,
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
            links: [
                (
                    "",
                    Link::new(&own.kubernetes, &other.kubernetes, own_is_old, now)?,
                ),
                ("etcd/", Link::new(&own.etcd, &other.etcd, own_is_old, now)?),
            ],
        })
    }

    /// Adapts the files of a control-plane machine.
    pub(crate) fn add_to(&self, files: &mut Vec<File>, options: &Options) {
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
        for (dir, link) in &self.links {
            files.push(File::public(
                &format!("{PKI}/{dir}cross-signed.crt"),
                link.cross_signed.pem(),
            ));
            if let Some(ca) = &link.issuer {
                files.push(File::public(
                    &format!("{ISSUERS}/{dir}ca.crt"),
                    ca.certificate().pem(),
                ));
                files.push(File::secret(
                    &format!("{ISSUERS}/{dir}ca.key"),
                    ca.key().expose_pem(),
                ));
            }
        }
        // kube-controller-manager does not start if its signing file has two certificates.
        if !self.has_custom_signer {
            let path = format!("{PKI}/signer.crt");
            let flag = format!("--cluster-signing-cert-file={path}");
            let patch =
                json!([{ "op": "add", "path": "/spec/containers/0/command/-", "value": flag }]);
            files.push(File::public(&path, self.signer.pem()));
            let path = format!("{}/kube-controller-manager+json.json", patches::DIRECTORY);
            files.extend(patches::place(
                &File::public(&path, &patch.to_string()),
                options,
            ));
        }
    }
}
