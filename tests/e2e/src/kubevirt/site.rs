//! `check --live` with real VMs.

use anyhow::Result;
use guestcluster_infra::servers::mirror::Mirror;
use serde_json::json;

use crate::baking::install;
use crate::env::TestEnv;
use crate::first_day::live_check::{Check, NO_POLICIES};
use crate::install::install_operator;

/// Of the two CNIs, only Cilium enforces NetworkPolicies.
pub async fn live_check(env: &TestEnv) -> Result<()> {
    let mirror = Mirror::start()?;
    install(env, &mirror, &json!({})).await?;
    let has_cilium = env
        .infra()?
        .options()
        .real
        .iter()
        .any(|real| real.cilium.is_some());
    let check = Check::start(env, "--shared-cpu").await?;
    check
        .expect_only(if has_cilium { &[] } else { &[NO_POLICIES] })
        .await?;
    install_operator(env).await
}
