//! Standard Prometheus process metrics.

use std::fmt;

use k8s_openapi::jiff::Timestamp;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::gauge::ConstGauge;

use crate::clock::now;

/// Collects resident memory and start time.
#[derive(Debug)]
pub(super) struct Process {
    started: Timestamp,
}

impl Process {
    pub(super) fn started_now() -> Self {
        Self { started: now() }
    }
}

impl Collector for Process {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let mut gauge = |name, help, value: f64| {
            let metric = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
            ConstGauge::new(value).encode(metric)
        };
        let started = self.started.as_duration().as_secs_f64();
        gauge(
            "process_start_time_seconds",
            "Start time of the process in Unix seconds",
            started,
        )?;
        // The gauge is omitted without /proc.
        let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
        match resident_bytes(&status) {
            Some(bytes) => gauge(
                "process_resident_memory_bytes",
                "Resident memory in bytes",
                bytes,
            ),
            None => Ok(()),
        }
    }
}

/// Parses `/proc/<pid>/status`. Using `statm` would need a system call for the page size.
fn resident_bytes(status: &str) -> Option<f64> {
    let line = status
        .lines()
        .find_map(|line| line.strip_prefix("VmRSS:"))?;
    let kibibytes: u32 = line.trim().strip_suffix("kB")?.trim().parse().ok()?;
    Some(f64::from(kibibytes) * 1024.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resident_memory_is_read_in_bytes() {
        let status = "Name:\tx\nVmRSS:\t   12345 kB\nThreads:\t1\n";
        assert_eq!(resident_bytes(status), Some(12_641_280.0));
        assert_eq!(resident_bytes("Name:\tx\n"), None);
    }
}
