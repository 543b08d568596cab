//! Asks the API server what a write would store, and what it warns of.

use anyhow::{Context as _, Result};
use guestcluster_api::spec::GuestCluster;
use guestcluster_runtime::store::NamespacedName;
use kube::api::{Patch, PatchParams};
use kube::core::{Request, Status};
use kube::{Api, Client, Resource, ResourceExt};
use serde_json::Value;

use crate::connection::server_error;

const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";

/// The result of a dry run.
pub struct Proposal {
    pub cluster: GuestCluster,
    pub warnings: Vec<String>,
}

/// What the API server does with an unknown field.
#[derive(Clone, Copy, Debug)]
pub enum Validation {
    Strict,
    Warn,
}

/// Tries `kubectl apply`, and also returns the stored object. `manager` selects server-side apply.
pub async fn apply(
    client: &Client,
    key: &NamespacedName,
    mut manifest: Value,
    manager: Option<&str>,
) -> Result<(Option<GuestCluster>, Proposal)> {
    let api = Api::<GuestCluster>::namespaced(client.clone(), &key.namespace);
    let live = api.get_opt(&key.name).await.map_err(server_error)?;
    let proposed = match (&live, manager) {
        (_, Some(manager)) => {
            let params = PatchParams::apply(manager).force();
            patch(client, key, params, &Patch::Apply(&manifest)).await
        }
        (Some(live), None) => {
            if let Some(last) = live.annotations().get(LAST_APPLIED) {
                let last: Value = serde_json::from_str(last)
                    .with_context(|| format!("invalid annotation {LAST_APPLIED}"))?;
                add_deletions(&mut manifest["spec"], &last["spec"]);
            }
            merge(client, key, &manifest).await
        }
        (None, None) => create(client, &key.namespace, &manifest, Validation::Strict).await,
    };
    Ok((live, proposed.map_err(server_error)?))
}

pub async fn merge(client: &Client, key: &NamespacedName, edit: &Value) -> kube::Result<Proposal> {
    patch(client, key, PatchParams::default(), &Patch::Merge(edit)).await
}

/// `Api::create` would drop unknown fields instead of reporting them.
pub async fn create(
    client: &Client,
    namespace: &str,
    manifest: &Value,
    validation: Validation,
) -> kube::Result<Proposal> {
    let path = GuestCluster::url_path(&(), Some(namespace));
    let request = http::Request::post(format!("{path}?dryRun=All&fieldValidation={validation:?}"))
        .header("content-type", "application/json")
        .body(manifest.to_string().into_bytes());
    send(client, request.map_err(kube::Error::HttpError)?).await
}

async fn patch(
    client: &Client,
    key: &NamespacedName,
    params: PatchParams,
    patch: &Patch<&Value>,
) -> kube::Result<Proposal> {
    let path = GuestCluster::url_path(&(), Some(&key.namespace));
    let request = Request::new(path).patch(&key.name, &params.dry_run().validation_strict(), patch);
    send(client, request.map_err(kube::Error::BuildRequest)?).await
}

/// kube's other methods drop the response's headers.
async fn send(client: &Client, request: http::Request<Vec<u8>>) -> kube::Result<Proposal> {
    let (head, body) = client.send(request.map(Into::into)).await?.into_parts();
    let body = body.collect_bytes().await?;
    if !head.status.is_success() {
        let status = serde_json::from_slice(&body).unwrap_or_else(|_| {
            let text = String::from_utf8_lossy(&body);
            Status::failure(text.trim(), "").with_code(head.status.as_u16())
        });
        return Err(kube::Error::Api(status.boxed()));
    }
    let headers = head.headers.get_all(http::header::WARNING).iter();
    Ok(Proposal {
        cluster: serde_json::from_slice(&body).map_err(kube::Error::SerdeError)?,
        warnings: headers
            .flat_map(|value| texts(&String::from_utf8_lossy(value.as_bytes())))
            .collect(),
    })
}

/// Unquotes the texts of a header such as `299 - "text"`. A proxy may join several with commas.
fn texts(header: &str) -> Vec<String> {
    let (mut texts, mut chars) = (Vec::new(), header.chars());
    while chars.any(|next| next == '"') {
        let mut text = String::new();
        while let Some(next) = chars.next().filter(|next| *next != '"') {
            text.extend(if next == '\\' {
                chars.next()
            } else {
                Some(next)
            });
        }
        texts.push(text);
    }
    texts
}

/// Client-side apply deletes the fields that only the previous manifest had, and keeps all others.
fn add_deletions(patch: &mut Value, last: &Value) {
    if let (Some(patch), Some(last)) = (patch.as_object_mut(), last.as_object()) {
        for (key, value) in last {
            add_deletions(patch.entry(key).or_insert(Value::Null), value);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_joined_and_escaped_warnings() {
        let header = r#"299 - "unknown field \"a\", in C:\\", 299 - "größer""#;
        assert_eq!(texts(header), [r#"unknown field "a", in C:\"#, "größer"]);
    }
}
