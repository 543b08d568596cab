//! Group `bridge`: guests managed by the real Cluster API controllers, on the same hosts and node
//! image as GuestClusters.

mod adoption;
pub mod bench;
mod capk_regressions;
mod clusterctl;
mod differential;
mod export;
mod external_infra;
mod guest;
mod lifecycle;
mod maintenance;
mod manifests;
mod move_in;
mod options;
mod post_adoption;
mod provider_switch;
mod public_manifests;
mod schemas;
mod single_worker;
pub(crate) mod smoke;

use std::time::{Duration, Instant};

use anyhow::Context as _;
use guestcluster_infra::cluster_api;
use guestcluster_infra::progress::Progress;
use guestcluster_infra::tools::ensure_cluster_api;

use crate::audit::Mark;
use crate::env::{RELEASE, SYSTEM, TestEnv};
use crate::install::install_operator;
use crate::scenario;
use crate::suite::Scenario;
use guest::Guest;

/// Timeout of one lifecycle step.
const STEP_TIMEOUT: Duration = Duration::from_secs(420);

/// The scenarios, in order.
pub fn scenarios() -> Vec<Scenario> {
    vec![
        scenario!(create_with_capk, cluster_api, long),
        scenario!(create_with_operator, cluster_api, long),
        scenario!(
            lifecycle::remediate_drain_upgrade,
            upgrades,
            cluster_api,
            long
        ),
        scenario!(options::template_options, cluster_api, long),
        scenario!(maintenance::host_maintenance, cluster_api, long),
        scenario!(external_infra::external_infra_cluster, cluster_api, long),
        scenario!(differential::compare_with_capk, cluster_api, long),
        scenario!(capk_regressions::known_capk_bugs, cluster_api, long),
        scenario!(schemas::capk_main_branch_crds, cluster_api, long),
        scenario!(clusterctl::clusterctl_init_and_move, cluster_api, long),
        scenario!(provider_switch::switch_provider, cluster_api, long),
        scenario!(
            provider_switch::switch_provider_with_clusterctl,
            cluster_api,
            long
        ),
        scenario!(export::export_guest, cluster_api, long),
        scenario!(adoption::undo_adoption, cluster_api, long),
        scenario!(adoption::adopt_guest, cluster_api, long),
        scenario!(
            post_adoption::upgrade_adopted_guest,
            upgrades,
            cluster_api,
            long
        ),
        scenario!(post_adoption::replace_adopted_machines, cluster_api, long),
        scenario!(move_in::move_in_for_good, cluster_api, long),
        scenario!(move_in::cancel_rotation, cluster_api, long),
        scenario!(move_in::export_adopted_guest, cluster_api, long),
        scenario!(public_manifests::opaque_user_data, cluster_api, long),
        scenario!(public_manifests::quick_start, cluster_api, long),
        scenario!(public_manifests::cluster_class, cluster_api, long),
        scenario!(public_manifests::secondary_network, cluster_api, long),
    ]
}

/// A Cluster API infrastructure provider.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Provider {
    /// The upstream KubeVirt provider, for comparison.
    Capk,
    /// The operator.
    Operator,
}

impl Provider {
    /// Makes this the only running provider.
    async fn activate(self, env: &TestEnv) -> anyhow::Result<()> {
        install_operator(env).await?;
        let label = guestcluster_external_apis::capk::contract::LABEL;
        if env
            .kubectl(&["get", "crd", "-l", label, "-o", "name"])
            .await?
            .contains("kubevirtmachines")
        {
            env.plugin(&["contract", "v1beta1"]).await?;
        }
        match self {
            Self::Capk => {
                set_provider_enabled(env, false).await?;
                install_cluster_api(env, cluster_api::Provider::Capk).await
            }
            Self::Operator => {
                stop_capk(env).await?;
                install_cluster_api(env, cluster_api::Provider::None).await?;
                set_provider_enabled(env, true).await
            }
        }
    }

    /// The provider's user name in the audit log.
    const fn user(self) -> &'static str {
        match self {
            Self::Capk => "system:serviceaccount:capk-system:capk-manager",
            Self::Operator => "system:serviceaccount:guestcluster-system:guestcluster-operator",
        }
    }
}

/// Returns flannel's manifests for a guest with the CIDRs of the tests.
pub(crate) fn pod_network(env: &TestEnv) -> anyhow::Result<String> {
    let objects = Guest::new(env, Provider::Capk, "default", "prod").prerequisites()?;
    let mut objects = objects.iter();
    let manifests = objects.find_map(|object| object["data"]["objects"].as_str());
    Ok(manifests.context("no pod network")?.to_owned())
}

/// Installs Cluster API's controllers, which were built before the scenarios started.
async fn install_cluster_api(env: &TestEnv, provider: cluster_api::Provider) -> anyhow::Result<()> {
    let built = tokio::task::spawn_blocking(|| ensure_cluster_api(&Progress::detect()));
    let built = built.await??;
    env.infra()?.install_cluster_api(&built, provider).await
}

/// Enables or disables the operator's provider, as documented.
async fn set_provider_enabled(env: &TestEnv, enabled: bool) -> anyhow::Result<()> {
    let chart = env
        .file("charts/guestcluster-operator")
        .display()
        .to_string();
    let value = format!("capkProvider.enabled={enabled}");
    let upgrade = [
        "upgrade",
        RELEASE,
        &chart,
        "--namespace",
        SYSTEM,
        "--reset-then-reuse-values",
    ];
    let force = ["--force-conflicts", "--wait", "--timeout", "280s"];
    env.helm(&[&upgrade[..], &["--set", &value], &force].concat())
        .await
        .map(drop)
}

/// Scales CAPK down, if installed, and makes its webhook optional so that templates can be created,
/// as documented.
async fn stop_capk(env: &TestEnv) -> anyhow::Result<()> {
    let capk = ["--namespace", "capk-system"];
    let name = "deployment/capk-controller-manager";
    let found = [
        &capk[..],
        &["get", name, "--ignore-not-found", "-o", "name"],
    ]
    .concat();
    if env.kubectl(&found).await?.is_empty() {
        return Ok(());
    }
    env.kubectl(&[&capk[..], &["scale", name, "--replicas=0"]].concat())
        .await?;
    let gone = ["wait", "pod", "--all", "--for=delete", "--timeout=60s"];
    env.kubectl(&[&capk[..], &gone].concat()).await?;
    let webhooks = "validatingwebhookconfiguration/capk-validating-webhook-configuration";
    let ignore = r#"[{"op": "replace", "path": "/webhooks/0/failurePolicy", "value": "Ignore"}]"#;
    env.kubectl(&["patch", webhooks, "--type=json", "-p", ignore])
        .await
        .map(drop)
}

/// Creates a guest, scales it from 1 + 0 to 3 + 3, deletes it and checks for leftovers.
async fn create_scale_delete(env: &TestEnv, provider: Provider) -> anyhow::Result<()> {
    provider.activate(env).await?;
    let guest = Guest::new(env, provider, "bridge", "peer");
    let (started, mark) = (Instant::now(), Mark::now(env)?);
    guest.apply().await?;
    guest.wait_for_machines(1, 0).await?;
    println!("  1 + 0 after {:.1} s", started.elapsed().as_secs_f32());
    print_time_to_first_vm(env, mark, provider)?;
    let scaled = Instant::now();
    guest.scale(3, 3).await?;
    guest.wait_for_machines(3, 3).await?;
    println!(
        "  3 + 3 after another {:.1} s",
        scaled.elapsed().as_secs_f32()
    );
    for (user, writes) in mark.writes_by_user(env)? {
        println!("  {writes:5} writes by {user}");
    }
    if provider == Provider::Capk {
        guest.wait_until_adoptable().await?;
    }
    let deleted = Instant::now();
    guest.delete().await?;
    guest.ensure_no_leftovers().await?;
    println!("  deleted after {:.1} s", deleted.elapsed().as_secs_f32());
    Ok(())
}

/// Prints the time from the user's first write to the first VM.
fn print_time_to_first_vm(env: &TestEnv, mark: Mark, provider: Provider) -> anyhow::Result<()> {
    let writes = mark.all_writes(env)?;
    let first = writes.first().context("no writes in the audit log")?;
    let machine = writes
        .iter()
        .find(|write| {
            let creates = write.verb == "create" && write.resource() == "virtualmachines";
            creates && write.user() == provider.user()
        })
        .context("the provider created no VM")?;
    let elapsed = machine.timestamp().duration_since(first.timestamp());
    println!("  first VM after {:.1} s", elapsed.as_secs_f32());
    Ok(())
}

/// CAPK creates a guest, which validates the local infrastructure and gives a baseline.
pub async fn create_with_capk(env: &TestEnv) -> anyhow::Result<()> {
    create_scale_delete(env, Provider::Capk).await
}

/// The operator creates the same guest from the same manifests.
pub async fn create_with_operator(env: &TestEnv) -> anyhow::Result<()> {
    create_scale_delete(env, Provider::Operator).await
}
