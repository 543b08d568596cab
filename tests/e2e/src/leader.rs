//! Finds and moves the operator's leader.

use anyhow::{Context as _, Result, ensure};

use crate::cluster::READY_TIMEOUT;
use crate::env::{RELEASE, SYSTEM, TestEnv};
use crate::kubectl::kubectl;
use crate::wait::until;

/// Returns its Pod and its host.
pub async fn find(env: &TestEnv) -> Result<(String, String)> {
    let field = async |object: &str, field: &str| {
        let line = format!("-n {SYSTEM} get {object} -o=jsonpath={{.spec.{field}}}");
        kubectl(env, &line).await
    };
    let holder = field("lease/guestcluster-operator", "holderIdentity").await?;
    let (pod, _) = holder
        .split_once('_')
        .context("the operator has no leader")?;
    let host = field(&format!("pod/{pod}"), "nodeName").await?;
    Ok((pod.to_owned(), host))
}

/// Puts it on `host` or elsewhere, and the standby elsewhere.
pub async fn place(env: &TestEnv, host: &str, is_there: bool) -> Result<()> {
    let deployment = format!("-n {SYSTEM} deployment/{RELEASE}");
    kubectl(env, &format!("scale {deployment} --replicas=0")).await?;
    for (replicas, is_there) in [(1, is_there), (2, false)] {
        let operator = if is_there { "!=" } else { "=" };
        let closed = format!("kubernetes.io/hostname{operator}{host}");
        for line in [
            format!("cordon -l {closed}"),
            format!("scale {deployment} --replicas={replicas}"),
            format!("rollout status {deployment} --timeout=3m"),
            format!("uncordon -l {closed}"),
        ] {
            kubectl(env, &line).await?;
        }
        until("a new Pod leads", READY_TIMEOUT, || async {
            let (_, found) = find(env).await?;
            ensure!(
                replicas > 1 || (found == host) == is_there,
                "the leader is on {found}"
            );
            Ok(Some(()))
        })
        .await?;
    }
    Ok(())
}
