//! Reads node files from labelled Secrets and ConfigMaps.

use std::collections::BTreeMap;
use std::time::Duration;

use guestcluster_api::labels;
use guestcluster_api::spec::{KeyRef, NodeFile};
use guestcluster_bootstrap::Options;
use guestcluster_planner::manifests;
use guestcluster_planner::model::desired::{Desired, Pool};
use guestcluster_runtime::clock::monotonic;
use tracing::debug;

use super::state::ClusterState;
use crate::error::Error;
use crate::infra_api::{Data, InfraApi, Namespaced, config_map_data, opted_in, secret_data};

/// The sources are not watched, so they are read again after this long.
const RECHECK_AFTER: Duration = Duration::from_secs(10);
const CONCURRENT_READS: usize = 8;

/// A value, or what the user must fix.
type Checked<T> = Result<T, String>;
type Contents = Vec<(NodeFile, Checked<Vec<u8>>)>;

/// Why user-data cannot be rendered, by pool. A pool keeps its last result if a read fails.
pub(super) async fn check_user_data(
    infra: InfraApi<'_>,
    desired: &Desired,
    state: &mut ClusterState,
) -> BTreeMap<String, String> {
    let (generation, now) = (desired.identity.generation, monotonic());
    let is_fresh = state.user_data_checked.is_some_and(|(checked, at)| {
        checked == generation && now.saturating_duration_since(at) < RECHECK_AFTER
    });
    if !is_fresh {
        let mut known = Contents::new();
        for pool in &desired.pools {
            match options_with(infra, desired, pool, None, &mut known).await {
                Ok(Ok(options)) => {
                    state.user_data_errors.remove(&pool.name);
                    let digest = manifests::files_digest(pool, &options.files);
                    state
                        .files_digests
                        .extend(digest.map(|digest| (pool.name.clone(), digest)));
                }
                Ok(Err(reason)) => {
                    state.user_data_errors.insert(pool.name.clone(), reason);
                }
                Err(error) => debug!(%error, pool = pool.name, "cannot read node files"),
            }
        }
        state.next_user_data_error = None;
        if let Some(next) = desired.candidate() {
            for pool in &next.pools {
                if let Ok(Err(reason)) = options_with(infra, next, pool, None, &mut known).await {
                    state
                        .next_user_data_error
                        .get_or_insert(format!("pool {}: {reason}", pool.name));
                }
            }
        }
        state.user_data_checked = Some((generation, monotonic()));
    }
    state.user_data_errors.clone()
}

/// Adds what [`check_user_data`] has found besides its result.
pub(super) fn add_results(
    observed: &mut guestcluster_planner::model::observed::Observed,
    state: &ClusterState,
) {
    observed.files_digests.clone_from(&state.files_digests);
    observed
        .next_user_data_error
        .clone_from(&state.next_user_data_error);
}

/// A pool's bootstrap options, with the content of all its files.
pub(super) async fn bootstrap_options(
    infra: InfraApi<'_>,
    desired: &Desired,
    pool: &Pool,
    endpoint_host: Option<&str>,
) -> Result<Checked<Options>, Error> {
    options_with(infra, desired, pool, endpoint_host, &mut Contents::new()).await
}

/// Reads only the files that are not `known` from the previous pool, as pools share most of theirs.
async fn options_with(
    infra: InfraApi<'_>,
    desired: &Desired,
    pool: &Pool,
    endpoint_host: Option<&str>,
    known: &mut Contents,
) -> Result<Checked<Options>, Error> {
    let mut options = manifests::bootstrap_options(desired, pool, endpoint_host);
    let mut files = pool.node.merged().files;
    files.retain(|file| file.content.is_none());
    known.retain(|(file, _)| files.contains(file));
    for batch in files.chunks(CONCURRENT_READS) {
        let unread = batch
            .iter()
            .filter(|file| content_of(known, file).is_none());
        let reads: Vec<_> = unread
            .map(|file| async move {
                let content = read_file(infra, &desired.identity.namespace, file).await?;
                Ok::<_, Error>((file.clone(), content))
            })
            .collect();
        known.extend(futures::future::try_join_all(reads).await?);
        for file in batch {
            match content_of(known, file) {
                Some(Ok(content)) => {
                    options
                        .files
                        .push(manifests::node_file(file, content.clone()));
                }
                Some(Err(reason)) => return Ok(Err(format!("file {}: {reason}", file.path))),
                None => {}
            }
        }
    }
    Ok(options
        .check_size()
        .map(|()| options)
        .map_err(|error| error.to_string()))
}

fn content_of<'a>(known: &'a Contents, file: &NodeFile) -> Option<&'a Checked<Vec<u8>>> {
    known
        .iter()
        .find(|(other, _)| other == file)
        .map(|(_, content)| content)
}

async fn read_file(
    infra: InfraApi<'_>,
    namespace: &str,
    file: &NodeFile,
) -> Result<Checked<Vec<u8>>, Error> {
    Ok(if let Some(source) = &file.secret_key_ref {
        let secret = infra.read(namespace, &source.name).await?;
        content(secret, source, secret_data)
    } else if let Some(source) = &file.config_map_key_ref {
        let map = infra.read(namespace, &source.name).await?;
        content(map, source, config_map_data)
    } else {
        Err("set content, secretKeyRef or configMapKeyRef".to_owned())
    })
}

fn content<K: Namespaced>(
    object: Option<K>,
    KeyRef { name, key }: &KeyRef,
    data: fn(K) -> Data,
) -> Checked<Vec<u8>> {
    let value = data(opted_in(object, name, labels::NODE_FILES)?).remove(key);
    value.ok_or_else(|| format!("{} {name} has no key {key}", K::kind(&())))
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;
    use k8s_openapi::api::core::v1::ConfigMap;

    fn source(key: &str) -> KeyRef {
        KeyRef {
            name: "a".to_owned(),
            key: key.to_owned(),
        }
    }

    #[test]
    fn an_unlabelled_secret_is_treated_like_a_missing_one() {
        let secret = from_value(json!({ "metadata": {}, "data": { "k": "AP8=" } })).unwrap();
        let unlabelled = content(Some(secret), &source("k"), secret_data).unwrap_err();
        assert!(unlabelled.contains("guestcluster.dev/node-files=true"));
        assert_eq!(content(None, &source("k"), secret_data), Err(unlabelled));
    }

    #[test]
    fn a_config_map_provides_text_and_binary_keys() {
        let map: ConfigMap = from_value(json!({
            "metadata": { "labels": { labels::NODE_FILES: "true" } },
            "data": { "text": "a\r\n" },
            "binaryData": { "binary": "AP8=" },
        }))
        .unwrap();
        let read = |key| content(Some(map.clone()), &source(key), config_map_data);
        assert_eq!(read("text").unwrap(), b"a\r\n");
        assert_eq!(read("binary").unwrap(), [0, 255]);
        assert_eq!(read("other").unwrap_err(), "ConfigMap a has no key other");
    }
}
