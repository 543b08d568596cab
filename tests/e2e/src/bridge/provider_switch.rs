//! Switches providers while VMs run.

use super::Provider;
use super::adoption::Snapshot;
use super::clusterctl::{Clusterctl, reinstall_with_helm};
use super::guest::Guest;
use crate::env::TestEnv;
use crate::prober::Prober;

/// VMs keep running through a switch from CAPK to the operator and back. Each provider manages the
/// other's machines.
pub async fn switch_provider(env: &TestEnv) -> anyhow::Result<()> {
    Provider::Capk.activate(env).await?;
    let guest = Guest::new(env, Provider::Capk, "bridge-turns", "turns");
    guest.apply().await?;
    guest.wait_for_machines(1, 0).await?;
    guest.scale(1, 1).await?;
    guest.wait_for_machines(1, 1).await?;
    let before = Snapshot::capture(&guest).await?;
    let prober = Prober::start(guest.config().await?);
    Provider::Operator.activate(env).await?;
    guest.scale(1, 2).await?;
    guest.wait_for_machines(1, 2).await?;
    before.ensure_unchanged(&guest).await?;
    let before = Snapshot::capture(&guest).await?;
    Provider::Capk.activate(env).await?;
    guest.scale(1, 3).await?;
    guest.wait_for_machines(1, 3).await?;
    before.ensure_unchanged(&guest).await?;
    prober.stop().await?.ensure_none_lost()?;
    Provider::Operator.activate(env).await?;
    guest.scale(1, 1).await?;
    guest.wait_for_machines(1, 1).await?;
    guest.delete().await?;
    guest.ensure_no_leftovers().await
}

/// Switches providers with clusterctl, as documented.
pub async fn switch_provider_with_clusterctl(env: &TestEnv) -> anyhow::Result<()> {
    // Registers CAPK's image and webhook certificate with the local infrastructure.
    Provider::Capk.activate(env).await?;
    let clusterctl = Clusterctl::set_up(env).await?;
    let init = |provider| ["init", "--wait-providers", "--infrastructure", provider];
    let delete = |provider| ["delete", "--infrastructure", provider];
    clusterctl.run(&init("kubevirt")).await?;
    let guest = Guest::new(env, Provider::Capk, "bridge-exchange", "exchange");
    guest.apply().await?;
    guest.wait_for_machines(1, 0).await?;
    let mut workers = 0;
    for (old, new) in [("kubevirt", "guestcluster"), ("guestcluster", "kubevirt")] {
        let before = Snapshot::capture(&guest).await?;
        if new == "kubevirt" {
            env.plugin(&["contract", "v1beta1"]).await?;
        }
        clusterctl.run(&delete(old)).await?;
        clusterctl.run(&init(new)).await?;
        workers += 1;
        guest.scale(1, workers).await?;
        guest.wait_for_machines(1, workers).await?;
        before.ensure_unchanged(&guest).await?;
        println!("  switched from {old} to {new}");
    }
    guest.delete().await?;
    guest.ensure_no_leftovers().await?;
    clusterctl.run(&delete("kubevirt")).await?;
    reinstall_with_helm(env).await
}
