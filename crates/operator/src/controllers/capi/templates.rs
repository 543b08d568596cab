//! Detects the CAPK CRD schema and reports the capacity of KubevirtMachineTemplates.

use guestcluster_cluster_api::capi as names;
use guestcluster_cluster_api::serve::capacity;
use guestcluster_cluster_api::serve::observed::Schema;
use guestcluster_external_apis::capk::contract::POLL_SECONDS;
use guestcluster_external_apis::capk::{KubevirtMachineTemplate, KubevirtMachineTemplateStatus};
use guestcluster_runtime::queue::{Queue, Requeue};
use guestcluster_runtime::store::NamespacedName;
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube::{Api, Client, ResourceExt};

use super::{CAPK_RETRY, Context};
use crate::error::Error;
use crate::mutex::lock;

/// The Cluster API version that the operator reads.
const CORE_VERSION: &str = "v1beta2";

/// The schema and the declared contract of the KubevirtMachine CRD.
type Schemas = (Schema, Schema);

/// Reads the CRDs. The inner error names what must be installed first.
pub(super) async fn discover_schemas(
    client: &Client,
) -> Result<Result<Schemas, &'static str>, kube::Error> {
    let crds = Api::<CustomResourceDefinition>::all(client.clone());
    let machines = format!("kubevirtmachines.{}", names::INFRASTRUCTURE);
    let clusters = format!("clusters.{}", names::CORE);
    let machines = crds.get_opt(&machines).await?;
    let clusters = crds.get_opt(&clusters).await?;
    Ok(check_crds(machines.as_ref(), clusters.as_ref()))
}

/// Cluster API uses the newest contract label on a CRD.
fn contract(crd: &CustomResourceDefinition) -> Schema {
    if crd.labels().contains_key(names::NEW_CONTRACT) {
        Schema::V1Beta2
    } else {
        Schema::V1Beta1
    }
}

fn check_crds(
    machines: Option<&CustomResourceDefinition>,
    clusters: Option<&CustomResourceDefinition>,
) -> Result<Schemas, &'static str> {
    let clusters = clusters.ok_or("Cluster API is not installed: install release 1.11 or later")?;
    let mut versions = clusters.spec.versions.iter();
    if !versions.any(|version| version.served && version.name == CORE_VERSION) {
        return Err("this Cluster API does not serve v1beta2: upgrade it to release 1.11 or later");
    }
    let machines = machines.map(|machines| (schema(machines), contract(machines)));
    machines.ok_or(
        "the Cluster API Provider KubeVirt CustomResourceDefinitions are not installed: apply \
         them, or remove --capk-provider",
    )
}

fn schema(crd: &CustomResourceDefinition) -> Schema {
    let versions = crd.spec.versions.iter();
    let mut schemas = versions.filter_map(|version| {
        version
            .schema
            .as_ref()?
            .open_api_v3_schema
            .as_ref()?
            .properties
            .as_ref()?
            .get("status")
    });
    let has_initialization = schemas.any(|status| {
        status
            .properties
            .as_ref()
            .is_some_and(|fields| fields.contains_key("initialization"))
    });
    if has_initialization {
        Schema::V1Beta2
    } else {
        Schema::V1Beta1
    }
}

impl Context {
    pub(super) fn schemas(&self) -> Schemas {
        *lock(&self.schemas)
    }

    /// Reconciles everything again whenever the schema or the contract changes. Never returns.
    pub(super) async fn follow_crds(&self, client: &Client, templates: Queue<NamespacedName>) {
        let crds = Api::<CustomResourceDefinition>::all(client.clone());
        let (name, mut known) = (format!("kubevirtmachines.{}", names::INFRASTRUCTURE), None);
        loop {
            tokio::time::sleep(std::time::Duration::from_secs(POLL_SECONDS)).await;
            if let Ok(crd) = crds.get_metadata(&name).await
                && crd.resource_version() != known
                && let Ok(Ok(found)) = discover_schemas(client).await
            {
                known = crd.resource_version();
                if std::mem::replace(&mut *lock(&self.schemas), found) == found {
                    continue;
                }
                tracing::info!(schema = ?found.0, contract = ?found.1, "the CAPK CRDs have changed");
                for cluster in self.stores.clusters.all() {
                    self.queue.add(NamespacedName::of(&*cluster));
                }
                for template in self.stores.templates.all() {
                    templates.add(NamespacedName::of(&*template));
                }
            }
        }
    }

    /// Writes `status.capacity`, which the autoscaler needs to scale from zero.
    pub(super) async fn reconcile_template(&self, key: &NamespacedName) -> Result<Requeue, Error> {
        let Some(template) = self.stores.templates.get(key) else {
            return Ok(Requeue::Gone);
        };
        // The v1beta1 schema has no capacity field.
        if self.schemas().0 == Schema::V1Beta1 {
            return Ok(Requeue::OnChange);
        }
        if self.capk.blocker().is_some() {
            return Ok(Requeue::After(CAPK_RETRY));
        }
        self.leader.check()?;
        let machine = &template.spec.template.spec.virtual_machine_template.spec;
        let status = KubevirtMachineTemplateStatus {
            capacity: capacity::of_machine(machine),
        };
        let api = self.local.api::<KubevirtMachineTemplate>(&key.namespace);
        self.status_writer
            .apply_status(&api, &template, &status)
            .await?;
        Ok(Requeue::OnChange)
    }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;
    use std::time::Duration;

    use guestcluster_runtime::apply::Writer;
    use guestcluster_runtime::health::Health;
    use guestcluster_runtime::shutdown;
    use guestcluster_runtime::store::Watch;
    use http::{Method, Request, Response};
    use kube::client::Body;
    use serde_json::{Value, json};
    use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};

    use super::*;
    use crate::cache::capi_machines::CapiMachines;
    use crate::controllers::capi::{Provider, run};
    use crate::n_plus_one::Analyzer;
    use crate::secrets::SecretReader;
    use crate::writes::leader::Leader;

    /// Fakes an API server with CAPK's main-branch CRDs and one template. Sends patches to
    /// `written`.
    async fn respond(request: Request<Body>, written: UnboundedSender<(String, Value)>) -> Value {
        let path = request.uri().path().to_owned();
        let kind = path.rsplit('/').next().unwrap_or_default();
        let domain = json!({ "cpu": { "cores": 2 }, "memory": { "guest": "4Gi" } });
        let machine = json!({ "template": { "spec": { "domain": domain } } });
        let template = json!({
            "metadata": { "name": "workers", "namespace": "ns" },
            "spec": { "template": { "spec": { "virtualMachineTemplate": { "spec": machine } } } },
        });
        if request.method() == Method::PATCH {
            let body = request.into_body().collect_bytes().await.unwrap();
            let body = serde_json::from_slice(&body).unwrap();
            written.send((path, body)).unwrap();
            return template;
        }
        if request
            .uri()
            .query()
            .is_some_and(|query| query.contains("watch="))
        {
            return std::future::pending().await;
        }
        let list = |items: Value| json!({ "metadata": { "resourceVersion": "1" }, "items": items });
        match kind {
            "kubevirtmachines.infrastructure.cluster.x-k8s.io" => {
                let fields = json!({ "initialization": { "type": "object" } });
                json!(crd(
                    "v1alpha1",
                    &json!({ "type": "object", "properties": fields })
                ))
            }
            "clusters.cluster.x-k8s.io" => json!(crd("v1beta2", &json!({}))),
            "kubevirtmachinetemplates" => list(json!([template])),
            _ => list(json!([])),
        }
    }

    fn config(client: &Client) -> Provider {
        let writer = Writer::new("test", Duration::from_secs(1));
        Provider {
            client: client.clone(),
            site: crate::controllers::capi::Site::default(),
            hosts: Watch::new(Api::all(client.clone())).split().0,
            maintenances: Watch::new(Api::all(client.clone())).split().0,
            priority_classes: Watch::new(Api::all(client.clone())).split().0,
            capi_machines: CapiMachines::new(true),
            analyzer: Analyzer::default(),
            secrets: SecretReader::new(client.clone(), writer.clone()),
            writers: [writer.clone(), writer.clone(), writer],
            leader: Leader::Alone,
        }
    }

    #[tokio::test]
    async fn reports_template_capacity() {
        let (written, mut patches) = unbounded_channel();
        let server = tower::service_fn(move |request: Request<Body>| {
            let response = respond(request, written.clone());
            async {
                Ok::<_, Infallible>(Response::new(Body::from(
                    response.await.to_string().into_bytes(),
                )))
            }
        });
        let (_stop, shutdown) = shutdown::channel();
        let health = Health::new();
        let (path, body) = tokio::select! {
            () = run(config(&Client::new(server, "default")), &health, &shutdown) => {
                panic!("the provider exited")
            }
            () = tokio::time::sleep(Duration::from_secs(30)) => panic!("no status was written"),
            first = patches.recv() => first.unwrap(),
        };
        assert!(
            path.ends_with("/ns/kubevirtmachinetemplates/workers/status"),
            "{path}"
        );
        assert_eq!(
            body["status"]["capacity"],
            json!({ "cpu": "2", "memory": "4Gi" })
        );
    }

    fn crd(version: &str, status: &serde_json::Value) -> CustomResourceDefinition {
        let schema =
            json!({ "openAPIV3Schema": { "type": "object", "properties": { "status": status } } });
        serde_json::from_value(json!({
            "metadata": { "name": "x" },
            "spec": {
                "group": "x", "scope": "Namespaced", "names": { "kind": "X", "plural": "xs" },
                "versions": [{ "name": version, "served": true, "storage": true, "schema": schema }],
            },
        }))
        .unwrap()
    }

    #[test]
    fn reports_missing_or_outdated_crds() {
        let plain = json!({ "type": "object" });
        let (old, new) = (crd("v1beta1", &plain), crd("v1beta2", &plain));
        let machines = crd("v1alpha1", &plain);
        let error = |clusters| check_crds(Some(&machines), clusters).unwrap_err();
        assert!(error(None).contains("not installed"));
        assert!(error(Some(&old)).contains("upgrade it"));
        assert!(
            check_crds(None, Some(&new))
                .unwrap_err()
                .contains("CustomResourceDefinitions")
        );
        assert_eq!(
            check_crds(Some(&machines), Some(&new)),
            Ok((Schema::V1Beta1, Schema::V1Beta1))
        );
        let main =
            json!({ "type": "object", "properties": { "initialization": { "type": "object" } } });
        let main = crd("v1alpha1", &main);
        assert_eq!(
            check_crds(Some(&main), Some(&new)),
            Ok((Schema::V1Beta2, Schema::V1Beta1))
        );
    }
}
