//! Encrypts a guest's Secrets with its current key.

use std::time::Duration;

use guestcluster_runtime::clock::monotonic;
use guestcluster_runtime::error::Error as CallError;
use k8s_openapi::api::core::v1::Secret;
use kube::api::{ListParams, Patch, PatchParams};
use kube::{Api, ResourceExt};
use serde_json::json;

use super::GuestApi;
use crate::error::Error;

/// Each Secret can have 256 KiB of annotations, and a response is limited to 4 MiB.
const PAGE_SIZE: u32 = 12;
/// The guest is probed, and repaired, only between two calls.
const TURN: Duration = Duration::from_secs(3);

/// What follows a page of a rewrite.
enum NextPage {
    /// The page with this cursor.
    At(String),
    /// Nothing. The rewrite was complete at this revision of etcd.
    None(u64),
}

impl GuestApi<'_> {
    /// Rewrites Secrets for a few seconds, and advances `cursor` with each page. Returns etcd's
    /// revision after the last page.
    pub async fn rewrite_secrets(&self, cursor: &mut Option<String>) -> Result<Option<u64>, Error> {
        let (deadline, first) = (monotonic() + TURN, cursor.clone());
        while monotonic() < deadline {
            match self.rewrite_page(cursor.as_deref()).await {
                Ok(NextPage::At(next)) => *cursor = Some(next),
                Ok(NextPage::None(revision)) => return Ok(Some(revision)),
                // The next call repeats this page. Only a lasting failure earns a backoff.
                Err(_) if *cursor != first => break,
                Err(error) => return Err(error),
            }
        }
        Ok(None)
    }

    async fn rewrite_page(&self, cursor: Option<&str>) -> Result<NextPage, Error> {
        let client = self.client().await?;
        let all = Api::<Secret>::all(client.clone());
        let list = async |cursor: Option<&str>, limit| {
            let mut params = ListParams::default().limit(limit);
            params.continue_token = cursor.map(str::to_owned);
            let page = all.list_metadata(&params);
            self.calls
                .with_timeout("list Secrets".to_owned(), page)
                .await
        };
        let page = match list(cursor, PAGE_SIZE).await {
            // A cursor expires when etcd is compacted. The answer has one that goes on from there.
            Err(CallError::Kube {
                source: kube::Error::Api(status),
                ..
            }) if status.code == 410 => {
                let next = status.metadata.and_then(|own| own.continue_);
                list(next.as_deref(), PAGE_SIZE).await
            }
            page => page,
        };
        let page = page.map_err(Error::Guest)?;
        let writes = page.items.iter().map(async |secret| {
            let (namespace, name) = (secret.namespace().unwrap_or_default(), secret.name_any());
            let api = Api::<Secret>::namespaced(client.clone(), &namespace);
            // The API server stores an unchanged object again if it has read it with an old key.
            let (params, patch) = (PatchParams::default(), Patch::Merge(json!({})));
            let call = format!("rewrite Secret {namespace}/{name}");
            match self
                .calls
                .with_timeout(call, api.patch_metadata(&name, &params, &patch))
                .await
            {
                Err(error) if !error.is_not_found() => Err(Error::Guest(error)),
                _ => Ok(()),
            }
        });
        futures::future::try_join_all(writes).await?;
        if let Some(cursor) = page.metadata.continue_.filter(|cursor| !cursor.is_empty()) {
            return Ok(NextPage::At(cursor));
        }
        let version = list(None, 1)
            .await
            .map_err(Error::Guest)?
            .metadata
            .resource_version;
        let revision = version.and_then(|version| version.parse().ok());
        revision
            .map(NextPage::None)
            .ok_or_else(|| Error::Malformed("a list has no resourceVersion".to_owned()))
    }
}
