//! What we write for Cluster API and its provider for KubeVirt (CAPK), on a real API server with their definitions.
//!
//! Runs where `GUESTCLUSTER_TOOLS` names a folder with the programs, beside which the definitions lie.
//! They are those files that the projects keep, without a conversion, so that both versions are served
//! and each is held to its own schema; of CAPK's, once as released and once as on its main branch. Fields that the
//! schema does not know are refused.

#![allow(
    clippy::unwrap_used,
    clippy::panic,
    reason = "a test fails by panicking"
)]

mod server;
#[path = "../import/shapes.rs"]
mod shapes;
mod statuses;
#[path = "../support/mod.rs"]
mod support;
#[path = "../serve/world.rs"]
#[allow(dead_code, reason = "other tests use the rest")]
mod world;

use guestcluster_api::GuestCluster;
use guestcluster_bridge::export::{ApiVersion, Options, export};
use guestcluster_bridge::import::import;
use guestcluster_bridge::serve::Dialect;
use kube::CustomResourceExt;
use serde_json::json;
use server::Api;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs tools"]
async fn every_exported_object_is_accepted_as_it_is() {
    let api = Api::start("tenant-a").await;
    api.define("cluster-api-crds", |definition| definition)
        .await;
    let mut refused = Vec::new();
    for dialect in [Dialect::V1Beta1, Dialect::V1Beta2] {
        api.speak(dialect).await;
        for (name, spec) in support::variants() {
            let cluster = support::cluster(&spec);
            for api_version in [ApiVersion::V1Beta1, ApiVersion::V1Beta2] {
                let options = Options {
                    api_version,
                    authorities: None,
                };
                let export = export(&cluster, &options).unwrap_or_else(|error| panic!("{error}"));
                for object in &export.objects {
                    if let Err(error) = api.try_out(object).await {
                        let kind = &object["kind"];
                        refused.push(format!(
                            "{name} {api_version:?} {dialect:?} {kind}: {error}"
                        ));
                    }
                }
            }
        }
    }
    assert!(refused.is_empty(), "{}", refused.join("\n"));
    an_unknown_field_is_refused(&api).await;
}

/// Without this the test above would prove little.
async fn an_unknown_field_is_refused(api: &Api) {
    let cluster = support::cluster(&support::full());
    let export = export(&cluster, &Options::default()).unwrap_or_else(|error| panic!("{error}"));
    for mut object in export.objects {
        object["spec"]["nobodyKnowsThis"] = json!(1);
        let error = api.try_out(&object).await.unwrap_err().to_string();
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
            assert!(api.try_out(&json!(guest)).await.is_err(), "{name}");
            guest.spec.version = "v1.31.0".to_owned();
        }
        api.try_out(&json!(guest))
            .await
            .unwrap_or_else(|error| panic!("{name}: {error}"));
    }
}
