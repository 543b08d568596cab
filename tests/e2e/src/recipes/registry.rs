//! `registry-identity.yaml`.

use anyhow::{Result, ensure};
use serde_json::json;

use super::TIMEOUT;
use crate::cluster::Cluster;
use crate::security::guest_kubectl;
use crate::wait::until;

/// The second Pod is refused although the first has pulled the image to the only worker.
pub(super) async fn serves_one_account(cluster: &Cluster<'_>) -> Result<()> {
    for (name, expected) in [("granted", "Completed"), ("other", "403 Forbidden")] {
        guest_kubectl(cluster, &format!("create serviceaccount {name}"), "").await?;
        let account = json!({ "spec": { "serviceAccountName": name } });
        let run = format!(
            "run {name} --image=registry.site.test/app:1 --restart=Never --overrides={account}"
        );
        guest_kubectl(cluster, &run, "").await?;
        let get = format!("get pod {name} -o jsonpath={{..state}}");
        until(&format!("Pod {name}: {expected}"), TIMEOUT, || async {
            let state = guest_kubectl(cluster, &get, "").await?;
            ensure!(state.contains(expected), "{state}");
            Ok(Some(()))
        })
        .await?;
    }
    Ok(())
}
