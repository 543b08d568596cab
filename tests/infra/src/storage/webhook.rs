//! CDI's admission of DataVolumes: the spec is immutable, a DataSource must exist, and a clone from
//! another namespace needs a permission there.

use base64::Engine;
use k8s_openapi::api::authorization::v1::SubjectAccessReview;
use k8s_openapi::api::core::v1::Namespace;
use kube::api::PostParams;
use kube::{Api, Client};
use serde_json::{Value, json};
use tokio::net::TcpListener;

use super::source::Source;
use crate::https;
use crate::pki::Ca;

/// Starts the webhook and returns the object that registers it.
pub async fn start(client: Client, ca: &Ca) -> anyhow::Result<Value> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let address = listener.local_addr()?;
    let leaf = ca.issue("cdi-api", "cdi-api", vec![address.ip().to_string()])?;
    tokio::spawn(https::serve(listener, leaf, move |_, review| {
        let client = client.clone();
        async move {
            let error = admit(&client, &review["request"]).await.err();
            let response = json!({
                "uid": review["request"]["uid"], "allowed": error.is_none(),
                "status": error.map(|error| json!({"message": error.to_string()})),
            });
            let (version, kind) = (&review["apiVersion"], &review["kind"]);
            Some(json!({"apiVersion": version, "kind": kind, "response": response}))
        }
    }));
    let ca = base64::engine::general_purpose::STANDARD.encode(std::fs::read(ca.file())?);
    Ok(json!({
        "apiVersion": "admissionregistration.k8s.io/v1", "kind": "ValidatingWebhookConfiguration",
        "metadata": {"name": "cdi-api-datavolume-validate"},
        "webhooks": [{
            "name": "datavolume-validate.cdi.kubevirt.io",
            "admissionReviewVersions": ["v1"], "sideEffects": "None", "timeoutSeconds": 30,
            "clientConfig": {"url": format!("https://{address}"), "caBundle": ca},
            "rules": [{
                "apiGroups": ["cdi.kubevirt.io"], "apiVersions": ["v1beta1"],
                "resources": ["datavolumes"], "operations": ["CREATE", "UPDATE"],
            }],
        }],
    }))
}

async fn admit(client: &Client, request: &Value) -> anyhow::Result<()> {
    let (new, old) = (&request["object"], &request["oldObject"]);
    if new["metadata"]["deletionTimestamp"].is_string() {
        return Ok(());
    }
    anyhow::ensure!(
        old.is_null() || old["spec"] == new["spec"],
        "Cannot update DataVolume Spec"
    );
    let target = request["namespace"].as_str().unwrap_or_default();
    let (namespace, name) = match Source::resolve(client, &new["spec"], target).await? {
        Source::Pvc { namespace, name } if namespace != target => (namespace, name),
        _ => return Ok(()),
    };
    let found = Api::<Namespace>::all(client.clone())
        .get_opt(&namespace)
        .await?;
    anyhow::ensure!(found.is_some(), "namespaces \"{namespace}\" not found");
    let user = &request["userInfo"]["username"];
    let reviews = Api::<SubjectAccessReview>::all(client.clone());
    for (group, resource, subresource) in [
        ("cdi.kubevirt.io", "datavolumes", "source"),
        ("", "pods", ""),
    ] {
        let review = serde_json::from_value(json!({"spec": {
            "user": user, "groups": request["userInfo"]["groups"],
            "resourceAttributes": {
                "verb": "create", "namespace": namespace, "name": name,
                "group": group, "resource": resource, "subresource": subresource,
            },
        }}))?;
        let review = reviews.create(&PostParams::default(), &review).await?;
        if review.status.is_some_and(|status| status.allowed) {
            return Ok(());
        }
    }
    anyhow::bail!("user {user} has insufficient permissions in namespace {namespace}")
}
