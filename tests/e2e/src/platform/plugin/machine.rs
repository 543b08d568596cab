//! `replace` and `restart` on a real guest.

use anyhow::{Context as _, Result, ensure};
use serde_json::json;

use super::user::{User, contains};
use crate::cluster::Cluster;
use crate::env::TestEnv;

const OLD: &str = "one-general-1";
const NEW: &str = "one-general-2";
const MARKER: &str = "/var/lib/kept-by-restart";

/// The guest is frozen, which holds up neither request.
pub async fn tenant_replaces_and_restarts(env: &TestEnv) -> Result<()> {
    let guest = Cluster::new(env, "plugin-machine", "one");
    guest.create_namespace().await?;
    let tenant = User::tenant(&guest).await?;
    let spec = json!({
        "controlPlane": { "replicas": 1 },
        "maintenance": {
            "windows": [{ "schedule": "0 2 * * *", "durationMinutes": 60 }],
            "timeZone": "Asia/Tokyo",
            "frozenUntil": "2100-01-01T00:00:00Z",
        },
    });
    guest.apply(1, &spec).await?;
    guest.wait_until_healthy(1, 1).await?;
    let generation = guest.get().await?.metadata.generation;
    let instance = async |name: &str| -> Result<_> {
        let vmi = guest.vmis().await?.remove(name).context("no VMI")?;
        Ok(vmi.metadata.uid)
    };
    let member = instance("one-cp-1").await?;
    check_refusals(&tenant).await?;

    contains(
        &tenant.run(&format!("replace one {OLD} --yes"), 0).await?,
        "Replaced",
    )?;
    guest.wait_until_healthy(1, 1).await?;
    env.exec(guest.target(NEW), &["touch", MARKER]).await?;

    let before = instance(NEW).await?;
    contains(
        &tenant.run(&format!("restart one {NEW}"), 0).await?,
        "Restarted",
    )?;
    let after = instance(NEW).await?;
    ensure!(before != after, "{NEW} did not restart");
    guest.wait_until_healthy(1, 1).await?;
    env.exec(guest.target(NEW), &["test", "-e", MARKER]).await?;
    ensure!(
        guest.get().await?.metadata.generation == generation,
        "the spec changed, which a GitOps sync would revert"
    );

    guest
        .edit(&json!({ "node": { "ntpServers": ["ntp.example.com"] } }))
        .await?;
    guest
        .wait_for_message(
            "UpToDate",
            "False",
            "AwaitingWindow",
            &["2100-01-01T17:00:00Z"],
        )
        .await?;
    ensure!(
        instance(NEW).await? == after && instance("one-cp-1").await? == member,
        "a machine restarted unasked"
    );
    guest.delete().await
}

async fn check_refusals(tenant: &User<'_>) -> Result<()> {
    let deletion = tenant
        .kubectl(&format!("delete vm {OLD} --dry-run=server"))
        .await;
    contains(&format!("{deletion:?}"), "Forbidden")?;
    contains(&tenant.run("restart one other", 1).await?, "no machine")?;
    contains(
        &tenant
            .run(&format!("replace one {OLD} --cancel"), 1)
            .await?,
        "no such request",
    )
}
