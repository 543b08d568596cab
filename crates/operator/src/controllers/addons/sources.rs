//! Reads and parses the sources of a guest's add-ons.

use guestcluster_api::labels::ADDON_SOURCE;
use guestcluster_planner::features::addons::manifest::{Files, Usage, parse};
use guestcluster_planner::features::addons::sync::Loaded;
use guestcluster_planner::model::addons::{Request, Source};

use crate::error::Error;
use crate::infra_api::{InfraApi, Namespaced, config_map_data, opted_in, secret_data};

/// Fails only if the infrastructure API does.
pub(super) async fn load<'a>(
    infra: InfraApi<'_>,
    request: &'a Request,
) -> Result<Vec<Loaded<'a>>, Error> {
    let (mut loaded, mut usage) = (Vec::new(), Usage::default());
    for addon in &request.addons {
        let files = read(infra, &addon.source).await?;
        let (copy, variables) = (addon.clone(), request.variables.clone());
        // All controllers share one task, which a large manifest would stall.
        let task = tokio::task::spawn_blocking(move || {
            let manifests = files.and_then(|files| parse(&copy, &files, &variables, &mut usage));
            (manifests, usage)
        });
        let (manifests, total) = task
            .await
            .map_err(|error| Error::Malformed(error.to_string()))?;
        usage = total;
        loaded.push((addon, manifests));
    }
    Ok(loaded)
}

async fn read(infra: InfraApi<'_>, source: &Source) -> Result<Result<Files, String>, Error> {
    Ok(match source {
        Source::BuiltIn(text) => Ok([(String::new(), text.clone().into_bytes())].into()),
        Source::Secret(namespace, name) => labelled(infra, namespace, name).await?.map(secret_data),
        Source::ConfigMap(namespace, name) => {
            labelled(infra, namespace, name).await?.map(config_map_data)
        }
    })
}

async fn labelled<K: Namespaced>(
    infra: InfraApi<'_>,
    namespace: &str,
    name: &str,
) -> Result<Result<K, String>, Error> {
    let object = infra.read(namespace, name).await?;
    Ok(opted_in(
        object,
        &format!("{namespace}/{name}"),
        ADDON_SOURCE,
    ))
}
