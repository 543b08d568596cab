//! Validates our output against a real API server with the Cluster API and CAPK CRDs.
//!
//! Needs `GUESTCLUSTER_TOOLS` to point at the binaries, with the CRDs next to them. The upstream
//! CRDs are installed without conversion webhooks, so each version is validated against its own
//! schema. CAPK's are tested both as released and as on its main branch. Unknown fields are
//! rejected.

#![allow(
    clippy::unwrap_used,
    clippy::panic,
    reason = "a test fails by panicking"
)]

mod server;
mod statuses;

use guestcluster_api::spec::GuestCluster;
use guestcluster_cluster_api::export::{ApiVersion, Options, export};
use guestcluster_cluster_api::import::import;
use guestcluster_cluster_api::serve::observed::Schema;
use kube::CustomResourceExt;
use serde_json::json;
use server::Api;

use crate::import::shapes;
use crate::serve::world as fixture;
use crate::support;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs tools"]
async fn accepts_every_exported_object() {
    let api = Api::start("tenant-a").await;
    api.install_dir("cluster-api-crds", |crd| crd).await;
    let mut refused = Vec::new();
    for schema in [Schema::V1Beta1, Schema::V1Beta2] {
        api.install_capk(schema).await;
        for (name, spec) in support::variants() {
            let cluster = support::cluster(&spec);
            for api_version in [ApiVersion::V1Beta1, ApiVersion::V1Beta2] {
                let options = Options {
                    api_version,
                    cas: None,
                };
                let export = export(&cluster, &options).unwrap_or_else(|error| panic!("{error}"));
                for object in &export.objects {
                    if let Err(error) = api.dry_run(object).await {
                        let kind = &object["kind"];
                        refused.push(format!("{name} {api_version:?} {schema:?} {kind}: {error}"));
                    }
                }
            }
        }
    }
    assert!(refused.is_empty(), "{}", refused.join("\n"));
    assert_unknown_field_rejected(&api).await;
}

/// Proves that validation is strict.
async fn assert_unknown_field_rejected(api: &Api) {
    let cluster = support::cluster(&support::full());
    let export = export(&cluster, &Options::default()).unwrap_or_else(|error| panic!("{error}"));
    for mut object in export.objects {
        object["spec"]["nobodyKnowsThis"] = json!(1);
        let error = api.dry_run(&object).await.unwrap_err().to_string();
        assert!(error.contains("nobodyKnowsThis"), "{error}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs tools"]
async fn imported_guest_clusters_are_admitted_from_v1_31() {
    let api = Api::start("tenant-a").await;
    api.install(&json!(GuestCluster::crd())).await;
    for (name, manifests) in shapes::shapes().iter().filter(|(name, _)| *name != "class") {
        let mut guest = import(&manifests.0).unwrap().cluster;
        if guest.spec.version.starts_with("v1.2") {
            assert!(api.dry_run(&json!(guest)).await.is_err(), "{name}");
            guest.spec.version = "v1.31.0".to_owned();
        }
        api.dry_run(&json!(guest))
            .await
            .unwrap_or_else(|error| panic!("{name}: {error}"));
    }
}
