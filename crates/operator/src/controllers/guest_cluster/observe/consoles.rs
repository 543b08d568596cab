//! Reads the serial console of booting machines, the only diagnostics if one never joins.

use std::collections::BTreeMap;
use std::time::Duration;

use guestcluster_api::names;
use guestcluster_bootstrap::console;
use guestcluster_planner::facts::machines::POST_COMMANDS_PERIOD;
use guestcluster_planner::model::desired::Desired;
use guestcluster_planner::model::observed::{Observed, Vmi};
use guestcluster_runtime::clock::{Instant, monotonic, now};
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;

use crate::cache::machines::launchers;
use crate::cache::stores::Stores;
use crate::controllers::guest_cluster::scope::Scope;
use crate::controllers::guest_cluster::state::{ClusterState, Console, ConsoleReads};
use crate::infra_api::InfraApi;
use crate::infra_api::console::read_console;

const MAX_READS_PER_RECONCILE: usize = 16;

const INITIAL_DELAY: Duration = Duration::from_secs(15);
const READ_INTERVAL: Duration = Duration::from_secs(10);
/// A read from a failed host hangs, and must not delay the failover. A later reconcile collects a read
/// that takes longer than this.
const TIMEOUT: Duration = Duration::from_millis(2500);

/// Returns console lines by machine. A failed read keeps the previous lines.
pub(super) async fn read_consoles(
    infra: InfraApi<'_>,
    stores: &Stores,
    scope: &Scope<'_>,
    observed: &Observed,
    state: &mut ClusterState,
) -> BTreeMap<String, Vec<String>> {
    let time = monotonic();
    let booting: BTreeMap<&String, &Vmi> = observed
        .vmis
        .iter()
        .filter(|(name, i)| {
            is_booting(observed, name, i) || may_still_warn(scope.desired, i, now())
        })
        .collect();
    state.consoles.retain(|machine, console| {
        booting
            .get(machine)
            .is_some_and(|vmi| vmi.meta.uid == console.vmi)
    });
    for (machine, vmi) in &booting {
        state
            .consoles
            .entry((*machine).clone())
            .or_insert_with(|| Console {
                vmi: vmi.meta.uid.clone(),
                running_since: time,
                read: None,
                lines: Vec::new(),
            });
    }
    if state.consoles.is_empty() {
        state.console_reads.clear();
        return BTreeMap::new();
    }
    let pods = launchers(stores, scope.key, &scope.desired.identity.uid);
    let running = state
        .consoles
        .iter_mut()
        .filter_map(|(machine, console)| Some((pods.get(machine)?.last()?.name_any(), console)));
    let reads = &mut state.console_reads;
    let running = running.filter(|(_, console)| !reads.contains_key(&console.vmi));
    let mut due = next_reads(running, time);
    due.truncate(MAX_READS_PER_RECONCILE.saturating_sub(reads.len()));
    for (pod, console) in &mut due {
        console.read = Some(time);
        let api = infra.api(&scope.key.namespace);
        let read = read_console(api, infra.writer.clone(), pod.clone());
        reads.insert(console.vmi.clone(), tokio::spawn(read));
    }
    let deadline = if due.is_empty() { time } else { time + TIMEOUT };
    for (vmi, lines) in finished_reads(reads, deadline).await {
        let mut consoles = state.consoles.values_mut();
        if let Some(console) = consoles.find(|console| console.vmi == vmi) {
            console.lines = lines;
        }
    }
    let lines = |(machine, console): (&String, &Console)| (machine.clone(), console.lines.clone());
    state.consoles.iter().map(lines).collect()
}

/// Removes the reads that end by `deadline`, and returns the lines of the successful ones.
async fn finished_reads(reads: &mut ConsoleReads, deadline: Instant) -> Vec<(String, Vec<String>)> {
    let mut finished = Vec::new();
    for (vmi, mut read) in std::mem::take(reads) {
        match tokio::time::timeout_at(deadline, &mut read).await {
            Ok(result) => finished.extend(result.ok().flatten().map(|lines| (vmi, lines))),
            Err(_elapsed) => drop(reads.insert(vmi, read)),
        }
    }
    finished
}

/// Selects the due consoles that have waited longest.
fn next_reads<'a>(
    consoles: impl Iterator<Item = (String, &'a mut Console)>,
    time: Instant,
) -> Vec<(String, &'a mut Console)> {
    let mut due: Vec<_> = consoles.filter(|(_, c)| c.is_due(time)).collect();
    due.sort_by_key(|(_, console)| console.read);
    due.truncate(MAX_READS_PER_RECONCILE);
    due
}

impl Console {
    fn is_due(&self, time: Instant) -> bool {
        let since = |then: Instant| time.saturating_duration_since(then);
        since(self.running_since) >= INITIAL_DELAY
            && console::read(&self.lines.join("\n")) != console::Boot::Succeeded
            && self.read.is_none_or(|read| since(read) >= READ_INTERVAL)
    }
}

/// A machine joins before its `postKubeadmCommands` end, and may join before its console is read.
fn may_still_warn(desired: &Desired, vmi: &Vmi, now: Timestamp) -> bool {
    let age = vmi.scheduled_at.map(|placed| now.duration_since(placed));
    let is_new = vmi.phase == "Running" && age.is_some_and(|age| age < POST_COMMANDS_PERIOD);
    let pool = vmi.meta.pool.as_ref().and_then(|pool| desired.pool(pool));
    let node = pool.filter(|_| is_new).map(|pool| pool.node.merged());
    node.is_some_and(|node| {
        !(node.post_kubeadm_commands.is_empty() && node.registry_mirrors.is_empty())
    })
}

fn is_booting(observed: &Observed, machine: &str, vmi: &Vmi) -> bool {
    let user_data = observed.secrets.get(&names::user_data_secret(machine));
    vmi.phase == "Running" && user_data.is_some_and(|secret| !secret.scrubbed)
}

#[cfg(test)]
mod tests {
    use guestcluster_planner::model::desired::Settings;
    use guestcluster_planner::model::observed::Secret;
    use guestcluster_runtime::apply::Writer;
    use kube::Api;
    use serde_json::json;

    use super::*;

    #[test]
    fn reads_few_consoles_at_once_and_unread_first() {
        let start = monotonic();
        let console = |n| Console {
            vmi: String::new(),
            running_since: start,
            read: (n < 99).then_some(start),
            lines: Vec::new(),
        };
        let mut consoles: Vec<_> = (0..100).map(console).collect();
        let due = next_reads(
            consoles.iter_mut().map(|c| (String::new(), c)),
            start + INITIAL_DELAY,
        );
        assert_eq!((due.len(), due[0].1.read), (MAX_READS_PER_RECONCILE, None));
    }

    #[tokio::test(start_paused = true)]
    async fn slow_read_is_collected_later() {
        let log = tower::service_fn(|_: http::Request<kube::client::Body>| async {
            tokio::time::sleep(Duration::from_secs(10)).await;
            let body = kube::client::Body::from(b"line".to_vec());
            Ok::<_, std::convert::Infallible>(http::Response::new(body))
        });
        let api = Api::namespaced(kube::Client::new(log, "n"), "n");
        let calls = Writer::new("test", crate::writes::leader::API_TIMEOUT);
        let read = tokio::spawn(read_console(api, calls, "pod".to_owned()));
        let mut reads = ConsoleReads::from([("vmi".to_owned(), read)]);
        assert_eq!(finished_reads(&mut reads, monotonic() + TIMEOUT).await, []);
        tokio::time::sleep(Duration::from_secs(10)).await;
        let found = finished_reads(&mut reads, monotonic()).await;
        assert_eq!(found, [("vmi".to_owned(), vec!["line".to_owned()])]);
        assert!(reads.is_empty());
    }

    #[test]
    fn post_commands_are_watched_after_the_join() {
        let watches = |commands: &[&str], age| {
            let node = json!({ "postKubeadmCommands": commands });
            let spec =
                json!({ "version": "v1.36.3", "image": { "pvc": { "name": "a" } }, "node": node });
            let cluster = serde_json::from_value(json!({ "metadata": {}, "spec": spec })).unwrap();
            let (desired, _) = Desired::parse_partial(&cluster, &Settings::default());
            let mut vmi = Vmi {
                phase: "Running".to_owned(),
                scheduled_at: Some(Timestamp::UNIX_EPOCH),
                ..Vmi::default()
            };
            vmi.meta.pool = Some(names::CONTROL_PLANE_POOL.to_owned());
            may_still_warn(&desired, &vmi, Timestamp::UNIX_EPOCH + age)
        };
        assert!(watches(&["false"], POST_COMMANDS_PERIOD / 2));
        assert!(!watches(&["false"], POST_COMMANDS_PERIOD));
        assert!(!watches(&[], POST_COMMANDS_PERIOD / 2));
    }

    #[test]
    fn boot_ends_when_user_data_is_scrubbed() {
        let running = Vmi {
            phase: "Running".to_owned(),
            ..Vmi::default()
        };
        let mut observed = Observed::default();
        assert!(!is_booting(&observed, "a-cp-1", &running), "no user-data");
        observed
            .secrets
            .insert("a-cp-1-user-data".to_owned(), Secret::default());
        assert!(is_booting(&observed, "a-cp-1", &running));
        let scheduling = Vmi {
            phase: "Scheduling".to_owned(),
            ..Vmi::default()
        };
        assert!(!is_booting(&observed, "a-cp-1", &scheduling));
        let scrubbed = Secret {
            scrubbed: true,
            ..Secret::default()
        };
        observed
            .secrets
            .insert("a-cp-1-user-data".to_owned(), scrubbed);
        assert!(!is_booting(&observed, "a-cp-1", &running));
    }
}
