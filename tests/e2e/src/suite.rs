//! Scenarios, their order, and what is printed of them.

mod group;

use std::process::ExitCode;
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};

use crate::install;
use crate::stage::Stage;
pub use group::{Group, Part};

/// One trial as a future.
type Trial = for<'a> fn(&'a Stage) -> BoxFuture<'a, anyhow::Result<()>>;

/// Where a scenario can be played.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Needs {
    /// Wherever there is KubeVirt.
    KubeVirt,
    /// On hosts and machines that can be broken: on the local infrastructure.
    Faults,
    /// There too, once Cluster API's controllers are built.
    Peers,
}

/// One thing that must hold, tried for real.
pub struct Scenario {
    /// Name within its group.
    pub name: &'static str,
    needs: Needs,
    is_foundation: bool,
    is_long: bool,
    upgrades: bool,
    run: Trial,
}

impl Scenario {
    /// A scenario that runs wherever there is KubeVirt.
    pub const fn new(name: &'static str, run: Trial) -> Self {
        Self {
            name,
            needs: Needs::KubeVirt,
            is_foundation: false,
            is_long: false,
            upgrades: false,
            run,
        }
    }

    /// It needs hosts and machines that can be broken.
    #[must_use]
    pub const fn faults(mut self) -> Self {
        self.needs = Needs::Faults;
        self
    }

    /// It needs hosts on which Cluster API's controllers can be installed, which are built before it begins.
    #[must_use]
    pub const fn peers(mut self) -> Self {
        self.needs = Needs::Peers;
        self
    }

    /// Needs the node image of the next Kubernetes minor, which is built only on demand.
    #[must_use]
    pub const fn upgrades(mut self) -> Self {
        self.upgrades = true;
        self
    }

    /// Without it the rest of the group means nothing.
    #[must_use]
    pub const fn foundation(mut self) -> Self {
        self.is_foundation = true;
        self
    }

    /// Runs only with `--full` or when named. No later scenario may depend on it.
    #[must_use]
    pub const fn long(mut self) -> Self {
        self.is_long = true;
        self
    }
}

/// Makes a scenario of an async function and what is to be known of it, as in
/// `scenario!(drain::hosts, faults, long)`.
#[macro_export]
macro_rules! scenario {
    ($function:path $(, $trait:ident)*) => {
        $crate::suite::Scenario::new(
            $crate::suite::last_segment(stringify!($function)),
            |stage| Box::pin($function(stage)),
        )$(.$trait())*
    };
}

/// The part of a path after its last `::`.
pub fn last_segment(path: &'static str) -> &'static str {
    path.rsplit("::").next().unwrap_or(path).trim()
}

/// No scenario may take longer; what does has hung.
const LIMIT: Duration = Duration::from_secs(600);
/// The same for the longer forms of scenarios.
const FULL_LIMIT: Duration = Duration::from_secs(1_200);

/// The groups with the scenarios that `names` (GROUP or GROUP/SCENARIO) select; no name selects all
/// groups. A long scenario is selected only by `full` or by its own name.
pub fn select(names: &[String], full: bool) -> anyhow::Result<Vec<Group>> {
    let mut groups = crate::groups::all();
    for name in names {
        let is_known = |group: &Group| {
            group.name == name || group.parts().iter().any(|part| part.names.contains(name))
        };
        anyhow::ensure!(
            groups.iter().any(is_known),
            "no group or scenario is called {name:?}; see --list"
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
    Ok(groups)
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
            println!("failed: {}", on_one_line(failure));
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

/// Runs the scenarios of one group until a foundation fails.
pub async fn run(group: &Group, stage: &mut Stage) -> anyhow::Result<Outcome> {
    if !group.installs_operator {
        install::the_operator_runs(stage).await?;
    }
    let default = if stage.full { FULL_LIMIT } else { LIMIT };
    let limit = group.timeout.unwrap_or(default);
    let mut outcome = Outcome::default();
    for scenario in &group.scenarios {
        let name = format!("{}/{}", group.name, scenario.name);
        if (scenario.needs != Needs::KubeVirt || scenario.upgrades) && stage.infra().is_err() {
            println!("{name}: skipped, it needs the local infrastructure");
            continue;
        }
        println!("{name} …");
        stage.connect_anew();
        let before = stage.made().await;
        let started = Instant::now();
        let trial = tokio::time::timeout(limit, (scenario.run)(stage)).await;
        let trial = trial.unwrap_or_else(|_| Err(anyhow::anyhow!("not over in {limit:?}")));
        let seconds = started.elapsed().as_secs_f32();
        let Err(error) = trial else {
            println!("{name} … ok ({seconds:.1} s)");
            outcome.passed += 1;
            continue;
        };
        println!("{name} … FAILED ({seconds:.1} s): {error:#}");
        stage.describe_failure().await;
        // A guest in trouble takes the processors from the trials that follow, a maintenance a host.
        stage.deletes_all_but(&before).await;
        outcome.failed.push(format!("{name}: {error:#}"));
        if scenario.is_foundation {
            println!("skipping the rest of {}, which depends on it", group.name);
            break;
        }
    }
    outcome.skipped = group.scenarios.len() - outcome.passed - outcome.failed.len();
    Ok(outcome)
}

/// A failure short enough for a list; its whole text stands where it was met.
pub(crate) fn on_one_line(failure: &str) -> String {
    const ENOUGH: usize = 600;
    let line = failure.split_whitespace().collect::<Vec<_>>().join(" ");
    match line.char_indices().nth(ENOUGH) {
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
    fn only_selected_scenarios_ask_for_the_next_image() {
        let needs = |name: &str| select(&[name.to_owned()], false).unwrap()[0].needs_upgrades();
        assert!(needs("life"));
        assert!(!needs("life/a_control_plane_grows"));
        assert!(!needs("guest"));
    }

    #[test]
    fn names_that_select_nothing_are_refused() {
        assert!(check("gast", false).contains("is called \"gast\""));
        assert!(check("guest/birth", false).contains("is called \"guest/birth\""));
        assert!(check("bridge", false).contains("add --full"));
        assert_eq!(check("bridge", true), "");
        assert_eq!(check("bridge/we_make_a_guest", false), "");
        assert_eq!(check("guest", false), "");
    }
}
