//! The scenario list and shared helpers.

mod stores;
mod writes;

use k8s_openapi::api::core::v1::{ConfigMap, Namespace};
use kube::api::PostParams;
use kube::{Api, Client, ResourceExt};
use serde_json::json;

use guestcluster_envtest::Server;
use guestcluster_runtime::apply::Writer;

/// A scenario's clients and namespace.
pub struct Env {
    pub admin: Client,
    pub unprivileged: Client,
    pub namespace: String,
}

impl Env {
    async fn new(server: &Server, name: &str) -> Self {
        let namespace = name.replace('_', "-");
        let object = serde_json::from_value(json!({"metadata": {"name": namespace}})).unwrap();
        let namespaces: Api<Namespace> = Api::all(server.admin());
        namespaces
            .create(&PostParams::default(), &object)
            .await
            .unwrap();
        Self {
            admin: server.admin(),
            unprivileged: server.unprivileged(),
            namespace,
        }
    }

    pub fn maps(&self) -> Api<ConfigMap> {
        Api::namespaced(self.admin.clone(), &self.namespace)
    }

    /// Builds a ConfigMap manifest.
    pub fn map(&self, name: &str, value: &str) -> serde_json::Value {
        json!({
            "apiVersion": "v1", "kind": "ConfigMap",
            "metadata": {
                "namespace": self.namespace, "name": name,
                "labels": {"example.dev/cluster": "x"},
            },
            "data": {"key": value},
        })
    }

    pub async fn create(&self, name: &str) -> ConfigMap {
        writer()
            .apply(&self.maps(), &self.map(name, "made"))
            .await
            .unwrap()
    }
}

pub fn writer() -> Writer {
    Writer::new("shell-test", std::time::Duration::from_secs(20))
}

pub fn version(map: &ConfigMap) -> &str {
    map.metadata.resource_version.as_deref().unwrap()
}

pub fn uid(map: &ConfigMap) -> String {
    map.uid().unwrap()
}

/// Runs the scenarios one after the other; the last name printed is the one that failed.
macro_rules! scenarios {
    ($server:expr, $($module:ident :: $name:ident),+ $(,)?) => {
        $(
            eprintln!(concat!("scenario ", stringify!($name)));
            $module::$name(&Env::new($server, stringify!($name)).await).await;
        )+
    };
}

pub async fn run(server: &Server) {
    scenarios!(
        server,
        writes::apply_forces_only_own_fields,
        writes::apply_with_uid_never_creates,
        writes::create_checks_existing_owner,
        writes::delete_checks_preconditions,
        writes::failed_patch_test_is_conflict,
        writes::stale_finalizer_patch_fails,
        writes::unchanged_status_is_not_written,
        writes::unknown_field_fails_apply_but_not_create,
        writes::classifies_server_errors,
        stores::store_satisfies_expectations,
        stores::caches_only_secret_metadata,
        stores::field_selector_tracks_scheduled_pods,
        stores::elects_one_leader,
        stores::only_equal_events_are_merged,
    );
}
