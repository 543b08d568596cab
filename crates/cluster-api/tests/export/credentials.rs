//! Exports that keep the guest's CAs.

use guestcluster_api::labels;
use guestcluster_cluster_api::capi;
use guestcluster_cluster_api::export::{ApiVersion, Export, ExportError, Options, export};
use guestcluster_cluster_api::import::import;
use k8s_openapi::ByteString;
use k8s_openapi::api::core::v1::Secret;
use serde_json::json;

use super::exported;
use crate::support::{cluster, customized, full};

const CAS: [&str; 4] = ["prod-ca", "prod-etcd", "prod-proxy", "prod-sa"];

const fn with_cas(cas: &[Secret]) -> Options<'_> {
    Options {
        api_version: ApiVersion::V1Beta2,
        cas: Some(cas),
    }
}

fn secret(name: &str) -> Secret {
    let mut secret = Secret::default();
    secret.metadata.name = Some(name.to_owned());
    let pem = || ByteString(b"pem".to_vec());
    secret.data = Some([("tls.crt".to_owned(), pem()), ("tls.key".to_owned(), pem())].into());
    secret
}

#[test]
fn exports_all_cas_only_on_request() {
    let mut guest = cluster(&full());
    guest.status = Some(guestcluster_api::status::GuestClusterStatus::default());
    let without = exported(&guest, ApiVersion::V1Beta2);
    assert_eq!(without.secrets, []);
    assert!(
        without
            .unmapped
            .iter()
            .any(|item| item.field == "authorities")
    );
    let mut given: Vec<_> = CAS.map(secret).into();
    let with = export(&guest, &with_cas(&given)).unwrap_or_else(|error| panic!("{error}"));
    assert_eq!(with.secrets.len(), 4);
    for secret in &with.secrets {
        assert_eq!(secret.type_.as_deref(), Some(capi::SECRET_TYPE));
        assert_eq!(
            secret.metadata.labels.as_ref().unwrap()[labels::CAPI_CLUSTER],
            "prod"
        );
        assert!(secret.metadata.owner_references.is_none());
    }
    assert!(with.unmapped.iter().all(|item| item.field != "authorities"));
    given.pop();
    let missing = ExportError::MissingCa("prod-sa".to_owned());
    assert_eq!(export(&guest, &with_cas(&given)).err(), Some(missing));
}

fn kinds_naming(export: &Export, text: &str) -> Vec<String> {
    let objects = export.objects.iter();
    objects
        .filter(|object| object.to_string().contains(text))
        .map(|object| object["kind"].as_str().unwrap().to_owned())
        .collect()
}

#[test]
fn admin_group_is_bound_only_with_the_cas_and_never_imported() {
    let group = "guestcluster:admins:0123abcd";
    for mut guest in [cluster(&full()), cluster(&customized())] {
        let status = json!({ "credentials": { "adminGroup": group } });
        guest.status = serde_json::from_value(status).unwrap();
        let with = export(&guest, &with_cas(&CAS.map(secret))).unwrap();
        let without = exported(&guest, ApiVersion::V1Beta2);
        assert_eq!(kinds_naming(&with, group), ["KubeadmControlPlane"]);
        assert_eq!(kinds_naming(&without, group), [""; 0]);
        let [with, without] = [with, without].map(|export| import(&export.objects).unwrap());
        assert_eq!(with.cluster.spec, without.cluster.spec);
        assert_eq!(with.unread, without.unread);
    }
}

#[test]
fn other_groups_are_not_bound() {
    for group in ["system:authenticated", "guestcluster:admins:a;b"] {
        let mut guest = cluster(&full());
        let status = json!({ "credentials": { "adminGroup": group } });
        guest.status = serde_json::from_value(status).unwrap();
        let export = export(&guest, &with_cas(&CAS.map(secret))).unwrap();
        assert_eq!(kinds_naming(&export, "clusterrolebinding"), [""; 0]);
    }
}
