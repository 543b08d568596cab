//! Prometheus metrics.
//!
//! Counters and histograms take only `&'static str` label values, which bounds their cardinality.
//! Gauges are computed at scrape time ([`Metrics::collect`]), so they cannot go stale.

mod collect;
mod process;

pub use collect::Sink;

use std::fmt;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::encoding::text::encode;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::{Family, MetricConstructor};
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::{Metric, Registry};

use crate::error::Class;

/// From a typical plan (1 ms) to two minutes.
const BUCKETS: [f64; 12] = [
    0.001, 0.003, 0.01, 0.03, 0.1, 0.3, 1.0, 3.0, 10.0, 30.0, 60.0, 120.0,
];

/// All metrics of the process. Clones share them.
#[derive(Clone)]
pub struct Metrics {
    registry: Arc<Mutex<Registry>>,
    prefix: &'static str,
    /// Length of the last encoding.
    last_length: Arc<AtomicUsize>,
}

impl fmt::Debug for Metrics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Metrics({})", self.prefix)
    }
}

impl Metrics {
    /// The content type of [`encode`](Self::encode).
    pub const CONTENT_TYPE: &'static str =
        "application/openmetrics-text; version=1.0.0; charset=utf-8";

    /// Creates a registry with the process's memory and start time. All other metrics get `prefix`.
    pub fn new(prefix: &'static str) -> Self {
        let mut registry = Registry::default();
        registry.register_collector(Box::new(process::Process::started_now()));
        Self {
            registry: Arc::new(Mutex::new(registry)),
            prefix,
            last_length: Arc::default(),
        }
    }

    /// Registers a metric under the prefix. `name` should end in its unit.
    pub fn register(&self, name: &str, help: &str, metric: impl Metric) {
        self.registry()
            .sub_registry_with_prefix(self.prefix)
            .register(name, help, metric);
    }

    /// Calls `read` on each scrape to collect gauges.
    pub fn collect(&self, read: impl Fn(&mut Sink<'_>) + Send + Sync + 'static) {
        let collector = collect::Hook::new(self.prefix, read);
        self.registry().register_collector(Box::new(collector));
    }

    /// Registers the reconcile metrics. Call it once per process.
    pub fn reconcile(&self) -> ReconcileMetrics {
        let metrics = ReconcileMetrics::default();
        self.register(
            "reconcile_seconds",
            "Duration of reconciles",
            metrics.reconcile.clone(),
        );
        self.register(
            "reconcile_failures",
            "Failed reconciles, by error class",
            metrics.failures.clone(),
        );
        self.register("plan_seconds", "Duration of planning", metrics.plan.clone());
        self.register(
            "action_seconds",
            "Duration of actions, by kind",
            metrics.action.clone(),
        );
        self.register(
            "actions",
            "Actions taken, by kind and outcome",
            metrics.actions.clone(),
        );
        self.register("holds", "Blocked plans, by reason", metrics.holds.clone());
        metrics
    }

    /// Encodes all metrics as OpenMetrics text.
    pub fn encode(&self) -> Result<String, fmt::Error> {
        // A growing string leaves copies of a fleet's megabytes behind. Spare pages stay unmapped.
        let mut text = String::with_capacity(2 * self.last_length.load(Ordering::Relaxed));
        encode(&mut text, &self.registry())?;
        self.last_length.store(text.len(), Ordering::Relaxed);
        Ok(text)
    }

    /// Ignores poisoning, because every update is a single operation.
    fn registry(&self) -> MutexGuard<'_, Registry> {
        self.registry.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// How an action ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ActionOutcome {
    /// Succeeded.
    Done,
    /// Failed.
    Failed(Class),
    /// Skipped, because leadership could expire before it finished.
    NotLeading,
}

impl ActionOutcome {
    const fn as_str(self) -> &'static str {
        match self {
            Self::Done => "done",
            Self::Failed(class) => class.as_str(),
            Self::NotLeading => "not_leading",
        }
    }
}

/// Metrics of a reconcile loop. Clones share them.
#[derive(Clone, Debug)]
pub struct ReconcileMetrics {
    reconcile: Histogram,
    failures: Family<ClassLabel, Counter>,
    plan: Histogram,
    action: Family<KindLabel, Histogram, Seconds>,
    actions: Family<ActionLabels, Counter>,
    holds: Family<ReasonLabel, Counter>,
}

impl Default for ReconcileMetrics {
    fn default() -> Self {
        Self {
            reconcile: Histogram::new(BUCKETS),
            failures: Family::default(),
            plan: Histogram::new(BUCKETS),
            action: Family::new_with_constructor(Seconds),
            actions: Family::default(),
            holds: Family::default(),
        }
    }
}

impl ReconcileMetrics {
    /// Records a reconcile, with its error class if it failed.
    pub(crate) fn reconciled(&self, took: Duration, failure: Option<Class>) {
        self.reconcile.observe(took.as_secs_f64());
        if let Some(class) = failure {
            self.failures
                .get_or_create(&ClassLabel {
                    class: class.as_str(),
                })
                .inc();
        }
    }

    /// Records the duration of planning.
    pub fn planned(&self, took: Duration) {
        self.plan.observe(took.as_secs_f64());
    }

    /// Records an action.
    pub fn acted(&self, kind: &'static str, took: Duration, outcome: ActionOutcome) {
        self.action
            .get_or_create(&KindLabel { action: kind })
            .observe(took.as_secs_f64());
        let labels = ActionLabels {
            action: kind,
            outcome: outcome.as_str(),
        };
        self.actions.get_or_create(&labels).inc();
    }

    /// Records a blocked plan.
    pub fn held(&self, reason: &'static str) {
        self.holds.get_or_create(&ReasonLabel { reason }).inc();
    }
}

/// Builds the histograms of a family.
#[derive(Clone, Copy, Debug)]
struct Seconds;

impl MetricConstructor<Histogram> for Seconds {
    fn new_metric(&self) -> Histogram {
        Histogram::new(BUCKETS)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ClassLabel {
    class: &'static str,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct KindLabel {
    action: &'static str,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ActionLabels {
    action: &'static str,
    outcome: &'static str,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ReasonLabel {
    reason: &'static str,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn encodes_counters_and_gauges() {
        let metrics = Metrics::new("guestcluster_operator");
        let reconcile = metrics.reconcile();
        reconcile.reconciled(Duration::from_millis(20), Some(Class::Transient));
        reconcile.planned(Duration::from_millis(1));
        reconcile.acted("CreateVm", Duration::from_secs(1), ActionOutcome::Done);
        reconcile.held("NotStable");
        metrics.collect(|sink| {
            sink.gauge("guests", "Guests by phase", &[("phase", "ready")], 3.0);
            sink.gauge("guests", "Guests by phase", &[("phase", "failed")], 0.0);
        });
        let text = metrics.encode().unwrap();
        for line in [
            r#"guestcluster_operator_reconcile_failures_total{class="transient"} 1"#,
            r#"guestcluster_operator_reconcile_seconds_bucket{le="0.03"} 1"#,
            "guestcluster_operator_plan_seconds_count 1",
            r#"guestcluster_operator_actions_total{action="CreateVm",outcome="done"} 1"#,
            r#"guestcluster_operator_action_seconds_sum{action="CreateVm"} 1.0"#,
            r#"guestcluster_operator_holds_total{reason="NotStable"} 1"#,
            r#"guestcluster_operator_guests{phase="ready"} 3.0"#,
            r#"guestcluster_operator_guests{phase="failed"} 0.0"#,
            "# EOF",
        ] {
            assert!(text.lines().any(|l| l == line), "{line} is not in\n{text}");
        }
        assert_eq!(
            text.matches("# TYPE guestcluster_operator_guests gauge")
                .count(),
            1
        );
    }

    #[test]
    fn series_of_one_gauge_keep_their_own_labels() {
        let metrics = Metrics::new("x");
        metrics.collect(|sink| {
            sink.gauge("g", "", &[("a", "1"), ("b", "22")], 1.0);
            sink.gauge("g", "", &[("c", "")], 2.0);
            sink.gauge("g", "", &[("a", "333"), ("b", "4")], 3.0);
        });
        let text = metrics.encode().unwrap();
        let series: Vec<_> = text.lines().filter(|l| l.starts_with("x_g")).collect();
        let expected = [
            r#"x_g{a="1",b="22"} 1.0"#,
            r#"x_g{c=""} 2.0"#,
            r#"x_g{a="333",b="4"} 3.0"#,
        ];
        assert_eq!(series, expected);
    }

    #[test]
    fn encodes_process_metrics() {
        let text = Metrics::new("x").encode().unwrap();
        let value = |name: &str| {
            let line = text
                .lines()
                .find_map(|line| line.strip_prefix(name))
                .unwrap();
            line.trim().parse::<f64>().unwrap()
        };
        assert!(value("process_resident_memory_bytes") > 1e6, "{text}");
        assert!(value("process_start_time_seconds") > 1.7e9, "{text}");
    }
}
