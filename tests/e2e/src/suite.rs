//! Selects, runs and reports scenarios.

mod group;

use std::process::ExitCode;
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};

use crate::env::TestEnv;
use crate::install;
pub use group::Group;

const THIRD_PARTY: &str = "GUESTCLUSTER_THIRD_PARTY";

type ScenarioFn = for<'a> fn(&'a TestEnv) -> BoxFuture<'a, anyhow::Result<()>>;

/// What a scenario requires.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Needs {
    /// Any KubeVirt cluster.
    KubeVirt,
    /// The local infrastructure, for fault injection.
    Faults,
    /// The local infrastructure and Cluster API's controllers.
    ClusterApi,
    /// Real hosts with upstream's CDI and CSI driver.
    Upstream,
    /// Real hosts with upstream's CSI driver.
    CsiDriver,
    /// The Cluster Autoscaler's binary.
    Autoscaler,
    /// Velero, kubelogin and kstatus.
    ThirdParty,
    /// Real hosts and the disk that a bake starts from.
    StockDisk,
    /// Real hosts that can carry two VMs.
    TwoVms,
}

/// One end-to-end test.
#[derive(Clone)]
pub struct Scenario {
    /// Name within its group.
    pub name: &'static str,
    needs: Needs,
    is_prerequisite: bool,
    is_long: bool,
    upgrades: bool,
    site: Option<&'static str>,
    run: ScenarioFn,
}

impl Scenario {
    /// Creates a scenario that runs on any KubeVirt cluster.
    pub const fn new(name: &'static str, run: ScenarioFn) -> Self {
        Self {
            name,
            needs: Needs::KubeVirt,
            is_prerequisite: false,
            is_long: false,
            upgrades: false,
            site: None,
            run,
        }
    }

    /// Needs the local infrastructure, for fault injection.
    #[must_use]
    pub const fn faults(mut self) -> Self {
        self.needs = Needs::Faults;
        self
    }

    /// Needs Cluster API's controllers, which are built before the group starts.
    #[must_use]
    pub const fn cluster_api(mut self) -> Self {
        self.needs = Needs::ClusterApi;
        self
    }

    /// Needs upstream's CDI and CSI driver, and is skipped without `--images`.
    #[must_use]
    pub const fn upstream(mut self) -> Self {
        self.needs = Needs::Upstream;
        self
    }

    /// Needs upstream's CSI driver, with any CDI.
    #[must_use]
    pub const fn csi_driver(mut self) -> Self {
        self.needs = Needs::CsiDriver;
        self
    }

    /// Needs the Cluster Autoscaler, and is skipped without its binary.
    #[must_use]
    pub const fn autoscaler(mut self) -> Self {
        self.needs = Needs::Autoscaler;
        self
    }

    /// Needs Velero, kubelogin or kstatus, and is skipped without their directory.
    #[must_use]
    pub const fn third_party(mut self) -> Self {
        self.needs = Needs::ThirdParty;
        self
    }

    /// Bakes an image on real hosts, from a disk that is built only on demand.
    #[must_use]
    pub const fn stock_disk(mut self) -> Self {
        self.needs = Needs::StockDisk;
        self
    }

    /// Runs two VMs on real hosts, and is skipped if they would starve each other.
    #[must_use]
    pub const fn two_vms(mut self) -> Self {
        self.needs = Needs::TwoVms;
        self
    }

    /// Needs the node image of the next Kubernetes minor, which is built only on demand.
    #[must_use]
    pub const fn upgrades(mut self) -> Self {
        self.upgrades = true;
        self
    }

    /// Runs on an infrastructure of its own, with the site profile of its name.
    #[must_use]
    pub const fn site(mut self) -> Self {
        self.site = Some(self.name);
        self.faults()
    }

    /// Skips the rest of the group if this scenario fails.
    #[must_use]
    pub const fn prerequisite(mut self) -> Self {
        self.is_prerequisite = true;
        self
    }

    /// Runs only with `--full` or when named. No later scenario may depend on it.
    #[must_use]
    pub const fn long(mut self) -> Self {
        self.is_long = true;
        self
    }
}

/// Builds a scenario from an async function and options, as in `scenario!(drain::drain_host,
/// faults, long)`.
#[macro_export]
macro_rules! scenario {
    ($function:path $(, $trait:ident)*) => {
        $crate::suite::Scenario::new(
            $crate::suite::last_segment(stringify!($function)),
            |env| Box::pin($function(env)),
        )$(.$trait())*
    };
}

/// The part of a path after its last `::`.
pub fn last_segment(path: &'static str) -> &'static str {
    path.rsplit("::").next().unwrap_or(path).trim()
}

/// Timeout of one scenario.
const TIMEOUT: Duration = Duration::from_secs(600);
/// Timeout of one scenario with `--full`.
const FULL_TIMEOUT: Duration = Duration::from_mins(20);

/// The groups with the scenarios that `names` (GROUP or GROUP/SCENARIO) select; no name selects all
/// groups. A long scenario is selected only by `full` or by its own name.
pub fn select(names: &[String], full: bool) -> anyhow::Result<Vec<Group>> {
    let mut groups = crate::groups::all();
    for name in names {
        let is_known =
            |group: &Group| group.name == name || group.names().any(|known| known == *name);
        anyhow::ensure!(
            groups.iter().any(is_known),
            "unknown group or scenario {name:?}; see --list"
        );
    }
    for group in &mut groups {
        let whole = names.is_empty() || names.iter().any(|name| name == group.name);
        group.scenarios.retain(|scenario| {
            names.contains(&format!("{}/{}", group.name, scenario.name))
                || whole && (full || !scenario.is_long)
        });
    }
    groups.retain(|group| !group.scenarios.is_empty());
    anyhow::ensure!(
        !groups.is_empty(),
        "all scenarios of {} take long: add --full, or name one; see --list --full",
        names.join(" and ")
    );
    Ok(groups.iter().flat_map(Group::split_by_site).collect())
}

/// Results of the scenarios so far.
#[derive(Default, Serialize, Deserialize)]
pub struct Outcome {
    passed: usize,
    failed: Vec<String>,
    skipped: usize,
}

impl Outcome {
    /// Adds the outcome of a group. A group that could not run counts as one failure.
    pub fn add(&mut self, group: &Group, outcome: anyhow::Result<Self>) {
        match outcome {
            Ok(other) => {
                self.passed += other.passed;
                self.failed.extend(other.failed);
                self.skipped += other.skipped;
            }
            Err(error) => {
                println!("{} could not run: {error:#}", group.name);
                self.failed.push(format!("{}: {error:#}", group.name));
                self.skipped += group.scenarios.len();
            }
        }
    }

    /// Prints the failures and the summary line.
    pub fn report(&self) -> ExitCode {
        for failure in &self.failed {
            println!("failed: {}", summarize(failure));
        }
        let (passed, failed, skipped) = (self.passed, self.failed.len(), self.skipped);
        println!("{passed} passed, {failed} failed, {skipped} skipped");
        if self.failed.is_empty() {
            ExitCode::SUCCESS
        } else {
            ExitCode::FAILURE
        }
    }
}

/// Runs the scenarios of one group until a prerequisite fails.
pub async fn run(group: &Group, env: &mut TestEnv) -> anyhow::Result<Outcome> {
    if !group.installs_operator {
        install::ensure_operator(env).await?;
    }
    let default = if env.full { FULL_TIMEOUT } else { TIMEOUT };
    let timeout = group.timeout.unwrap_or(default);
    let mut outcome = Outcome::default();
    for scenario in &group.scenarios {
        let name = format!("{}/{}", group.name, scenario.name);
        if (scenario.needs != Needs::KubeVirt || scenario.upgrades) && env.infra().is_err() {
            println!("{name}: skipped, it needs the local infrastructure");
            continue;
        }
        let lacks_images = match scenario.needs {
            Needs::Upstream => !env.infra()?.options().has_upstream_images(),
            Needs::CsiDriver => !env.infra()?.options().has_csi_driver(),
            _ => false,
        };
        if lacks_images {
            println!("{name}: skipped, it needs --images");
            continue;
        }
        if scenario.needs == Needs::Autoscaler && crate::elastic::autoscaler::binary().is_none() {
            println!("{name}: skipped, it needs GUESTCLUSTER_AUTOSCALER");
            continue;
        }
        if scenario.needs == Needs::ThirdParty && std::env::var_os(THIRD_PARTY).is_none() {
            println!("{name}: skipped, it needs {THIRD_PARTY}");
            continue;
        }
        if scenario.needs == Needs::TwoVms && !env.infra()?.options().carries_two_vms() {
            println!("{name}: skipped, it needs --kvm or four cores");
            continue;
        }
        println!("{name} …");
        env.reconnect();
        let before = env.inventory().await;
        let started = Instant::now();
        let result = tokio::time::timeout(timeout, (scenario.run)(env)).await;
        let result = result.unwrap_or_else(|_| Err(anyhow::anyhow!("timed out after {timeout:?}")));
        let seconds = started.elapsed().as_secs_f32();
        let Err(error) = result else {
            println!("{name} … ok ({seconds:.1} s)");
            outcome.passed += 1;
            continue;
        };
        println!("{name} … FAILED ({seconds:.1} s): {error:#}");
        env.describe_failure().await;
        // A leftover guest would take CPU time from later scenarios, and a maintenance would block
        // a host.
        env.delete_new_objects(&before).await;
        outcome.failed.push(format!("{name}: {error:#}"));
        if scenario.is_prerequisite {
            println!("skipping the rest of {}, which depends on it", group.name);
            break;
        }
    }
    outcome.skipped = group.scenarios.len() - outcome.passed - outcome.failed.len();
    Ok(outcome)
}

/// Shortens a failure for the summary. The full text was printed earlier.
pub(crate) fn summarize(failure: &str) -> String {
    const MAX_CHARS: usize = 600;
    let line = failure.split_whitespace().collect::<Vec<_>>().join(" ");
    match line.char_indices().nth(MAX_CHARS) {
        Some((end, _)) => format!("{}…", line.get(..end).unwrap_or_default()),
        None => line,
    }
}

#[cfg(test)]
mod tests {
    use super::select;

    fn check(name: &str, full: bool) -> String {
        let checked = select(&[name.to_owned()], full);
        checked.map_or_else(|error| error.to_string(), |_| String::new())
    }

    #[test]
    fn next_image_depends_on_selection() {
        let needs = |name: &str| select(&[name.to_owned()], false).unwrap()[0].needs_upgrades();
        assert!(needs("lifecycle"));
        assert!(!needs("lifecycle/scale_up"));
        assert!(!needs("guest"));
    }

    #[test]
    fn rejects_empty_selection() {
        assert!(check("gast", false).contains("scenario \"gast\""));
        assert!(check("guest/nope", false).contains("scenario \"guest/nope\""));
        assert!(check("bridge", false).contains("add --full"));
        assert_eq!(check("bridge", true), "");
        assert_eq!(check("bridge/create_with_operator", false), "");
        assert_eq!(check("guest", false), "");
    }
}
