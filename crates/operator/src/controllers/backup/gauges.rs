//! Exports the state of each guest's backups.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use guestcluster_api::backup::GuestClusterBackup;
use guestcluster_api::conditions::Reason;
use guestcluster_planner::features::backup::{self, History};
use guestcluster_planner::model::resolved::ResolvedGuest;
use guestcluster_runtime::clock::now;
use guestcluster_runtime::metrics::Sink;
use guestcluster_runtime::store::NamespacedName;
use k8s_openapi::jiff::Timestamp;

use crate::cache::backups::StorageChecks;
use crate::cache::guest_backups::guest_of;
use crate::cache::stores::Stores;

const GAUGES: [(&str, &str); 4] = [
    (
        "backup_healthy",
        "Whether a guest's backups and rehearsals succeed on time (1 or 0)",
    ),
    (
        "backup_last_success_seconds",
        "Start of a guest's last completed backup, in Unix seconds",
    ),
    (
        "backup_last_rehearsal_seconds",
        "Start of a guest's last passed rehearsal, in Unix seconds",
    ),
    (
        "backup_rehearsal_failed",
        "Whether a guest's last rehearsal failed (1 or 0)",
    ),
];

pub(crate) fn gauges(sink: &mut Sink<'_>, stores: &Stores) {
    if stores.backups.is_ready() {
        let (clusters, backups) = (stores.clusters.all(), stores.backups.all());
        emit(sink, &clusters, &backups, &stores.backup_storage, now());
    }
}

/// Guests without `spec.backup` have no series.
fn emit(
    sink: &mut Sink<'_>,
    clusters: &[Arc<ResolvedGuest>],
    all: &[Arc<GuestClusterBackup>],
    storage: &StorageChecks,
    now: Timestamp,
) {
    let mut by_guest = BTreeMap::<_, Vec<_>>::new();
    for backup in all {
        by_guest
            .entry(guest_of(backup))
            .or_default()
            .push(backup.as_ref());
    }
    let seconds = |time: Timestamp| time.as_duration().as_secs_f64();
    for cluster in clusters {
        let key = NamespacedName::of(cluster.as_ref());
        let backups = by_guest.remove(&key).unwrap_or_default();
        let storage = storage.get(cluster, Duration::MAX);
        let Some(state) = backup::state(cluster, &backups, storage.as_ref(), now) else {
            continue;
        };
        let history = History::of(cluster, &backups);
        let is_dormant = cluster
            .status
            .as_ref()
            .is_some_and(guestcluster_planner::facts::mode::is_dormant);
        let values = [
            (!is_dormant).then(|| f64::from(state.reason == Reason::BackupVerified)),
            history.completed().next().map(|last| seconds(last.started)),
            history.proven().map(|(_, time)| seconds(time)),
            history
                .rehearsals()
                .next()
                .map(|(_, last)| f64::from(!last.passed)),
        ];
        let labels = [("namespace", &*key.namespace), ("name", &*key.name)];
        for ((name, help), value) in GAUGES.into_iter().zip(values) {
            if let Some(value) = value {
                sink.gauge(name, help, &labels, value);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use guestcluster_runtime::metrics::Metrics;
    use rstest::rstest;
    use serde_json::{Value, from_value, json};

    use super::*;

    fn at(second: i64) -> Timestamp {
        Timestamp::from_second(second).unwrap()
    }

    fn cluster(name: &str, backup: &Value) -> Arc<ResolvedGuest> {
        let cluster = json!({
            "metadata": { "namespace": "n", "name": name, "uid": name },
            "spec": { "version": "v1.36.3", "image": { "pvc": { "name": "i" } }, "backup": backup },
        });
        Arc::new(from_value(cluster).unwrap())
    }

    /// Builds a backup of `n/a` that is rehearsed ten seconds after it starts.
    fn completed(&(started, passed): &(i64, bool)) -> Arc<GuestClusterBackup> {
        let time = at(started + 10).to_string();
        let backup = json!({
            "metadata": { "namespace": "n", "name": format!("a-{started}") },
            "spec": { "clusterName": "a" },
            "status": {
                "phase": "Completed", "clusterUID": "a", "startTime": at(started).to_string(),
                "location": { "keySecret": "k", "destination": { "pvc": { "claimName": "c" } }, "file": "f" },
                "rehearsal": {
                    "time": time, "passed": passed, "message": "",
                    "lastPassTime": passed.then_some(&time),
                },
            },
        });
        Arc::new(from_value(backup).unwrap())
    }

    /// `expected` follows the order of `GAUGES`.
    #[rstest]
    #[case::no_backup_yet(&[], 300, &[0])]
    #[case::verified(&[(100, true)], 300, &[1, 100, 110, 0])]
    #[case::failed_rehearsal(&[(100, true), (200, false)], 300, &[0, 200, 110, 1])]
    #[case::overdue(&[(100, true)], 86_400, &[0, 100, 110, 0])]
    fn exports_backup_gauges(
        #[case] backups: &[(i64, bool)],
        #[case] second: i64,
        #[case] expected: &[i64],
    ) {
        let policy = json!({ "keySecret": "k", "destination": { "pvc": { "claimName": "c" } } });
        let clusters = [cluster("a", &policy), cluster("no-policy", &Value::Null)];
        let backups: Vec<_> = backups.iter().map(completed).collect();
        let metrics = Metrics::new("t");
        let storage = StorageChecks::default();
        metrics.collect(move |sink| emit(sink, &clusters, &backups, &storage, at(second)));
        let text = metrics.encode().unwrap();
        let series: Vec<_> = text.lines().filter(|line| line.starts_with("t_")).collect();
        let mut expected: Vec<_> = GAUGES
            .iter()
            .zip(expected)
            .map(|((name, _), value)| format!(r#"t_{name}{{namespace="n",name="a"}} {value}.0"#))
            .collect();
        expected.sort();
        assert_eq!(series, expected);
    }
}
