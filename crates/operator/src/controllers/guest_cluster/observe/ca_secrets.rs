//! Validates the CA and key Secrets whenever they change.

use std::collections::BTreeMap;

use guestcluster_pki::{CertificateAuthority, EncryptionKey, SecretData, ServiceAccountKeys};
use guestcluster_planner::model::action::CaKind;
use guestcluster_planner::model::observed::Observed;
use k8s_openapi::jiff::Timestamp;
use tracing::debug;

use crate::controllers::guest_cluster::scope::Scope;
use crate::controllers::guest_cluster::state::ClusterState;
use crate::error::Error;
use crate::secrets::SecretReader;

/// Returns validation errors by Secret name. A Secret keeps its last result if a read fails.
pub(super) async fn validate(
    secrets: &SecretReader,
    scope: &Scope<'_>,
    observed: &Observed,
    state: &mut ClusterState,
) -> BTreeMap<String, String> {
    let cluster = &scope.desired.identity.name;
    let changed = CaKind::required(scope.desired).filter_map(|ca| {
        let name = ca.secret(cluster);
        let version = observed.secrets.get(&name)?.meta.resource_version.clone();
        let is_cached = state.cas.get(&name).is_some_and(|(v, _)| *v == version);
        (!is_cached).then_some((ca, name, version))
    });
    let read = changed.map(|(ca, name, version)| async move {
        let data = secrets.read(&scope.key.namespace, &name).await;
        (ca, name, version, data)
    });
    for (ca, name, version, data) in futures::future::join_all(read).await {
        match data {
            Ok(data) => {
                let certificate = CertificateAuthority::from_secret(&data).ok();
                let expiry = certificate
                    .and_then(|ca| Timestamp::from_second(ca.certificate().not_after()).ok());
                state
                    .ca_expiries
                    .extend(expiry.map(|expiry| (name.clone(), expiry)));
                state
                    .cas
                    .insert(name, (version, validation_error(ca, &data)));
            }
            Err(Error::NoSecret(_)) => {}
            Err(error) => debug!(%error, secret = name, "cannot read CA Secret"),
        }
    }
    state
        .cas
        .retain(|name, _| observed.secrets.contains_key(name));
    let invalid = |(name, (_, problem)): (&String, &(String, Option<String>))| {
        problem.clone().map(|problem| (name.clone(), problem))
    };
    state.cas.iter().filter_map(invalid).collect()
}

fn validation_error(ca: CaKind, data: &SecretData) -> Option<String> {
    let checked = match ca {
        CaKind::Kubernetes | CaKind::Etcd | CaKind::FrontProxy => {
            CertificateAuthority::from_secret(data).map(drop)
        }
        CaKind::ServiceAccount => ServiceAccountKeys::from_secret(data).map(drop),
        CaKind::EncryptionKey => EncryptionKey::from_secret(data).map(drop),
    };
    checked.err().map(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use guestcluster_pki::{CaKind as Kind, Validity};

    use super::*;

    #[test]
    fn detects_mismatched_key() {
        let validity = Validity {
            not_before: 0,
            not_after: 4_000_000_000,
        };
        let generate = || {
            CertificateAuthority::generate(Kind::Etcd, validity)
                .unwrap()
                .to_secret()
        };
        let (one, other) = (generate(), generate());
        assert_eq!(validation_error(CaKind::Etcd, &one), None);
        let mixed = SecretData::from_iter([
            ("tls.crt", one.get("tls.crt").unwrap().to_vec()),
            ("tls.key", other.get("tls.key").unwrap().to_vec()),
        ]);
        assert!(
            validation_error(CaKind::Etcd, &mixed)
                .unwrap()
                .contains("does not match the")
        );
    }
}
