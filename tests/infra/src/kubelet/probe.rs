//! Container probe configuration and success/failure thresholds.

use std::time::Duration;

use k8s_openapi::api::core::v1::{Container, HTTPGetAction, Probe, TCPSocketAction};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;

/// The check that a probe performs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ProbeAction {
    /// An HTTP GET, which succeeds with status 200 to 399.
    Http {
        /// Use TLS, without certificate verification.
        tls: bool,
        /// Overrides the Pod IP.
        host: Option<String>,
        /// The port.
        port: u16,
        /// Path and query.
        path: String,
        /// Header fields.
        headers: Vec<(String, String)>,
    },
    /// A TCP connection attempt.
    Tcp {
        /// Overrides the Pod IP.
        host: Option<String>,
        /// The port.
        port: u16,
    },
    /// An unsupported probe, which always fails with this reason.
    Unsupported(&'static str),
}

/// A probe with the API server's defaults applied.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProbeConfig {
    /// The check to perform.
    pub action: ProbeAction,
    /// Delay after the container starts.
    pub initial_delay: Duration,
    /// Interval between checks.
    pub period: Duration,
    /// Timeout of one check.
    pub timeout: Duration,
    /// Consecutive successes required to pass.
    pub success_threshold: u32,
    /// Consecutive failures required to fail.
    pub failure_threshold: u32,
}

impl ProbeConfig {
    /// Resolves `probe` against the ports of `container`.
    pub fn new(probe: &Probe, container: &Container) -> Self {
        let seconds = |value: Option<i32>, default: u64| {
            Duration::from_secs(value.and_then(|v| u64::try_from(v).ok()).unwrap_or(default))
        };
        let count = |value: Option<i32>, default: u32| {
            value
                .and_then(|v| u32::try_from(v).ok())
                .filter(|v| *v > 0)
                .unwrap_or(default)
        };
        Self {
            action: action(probe, container),
            initial_delay: seconds(probe.initial_delay_seconds, 0),
            period: seconds(probe.period_seconds.filter(|v| *v > 0), 10),
            timeout: seconds(probe.timeout_seconds.filter(|v| *v > 0), 1),
            success_threshold: count(probe.success_threshold, 1),
            failure_threshold: count(probe.failure_threshold, 3),
        }
    }
}

fn action(probe: &Probe, container: &Container) -> ProbeAction {
    if let Some(http) = &probe.http_get {
        http_action(http, container)
    } else if let Some(TCPSocketAction { host, port }) = &probe.tcp_socket {
        match resolve(port, container) {
            Some(port) => ProbeAction::Tcp {
                host: host.clone(),
                port,
            },
            None => ProbeAction::Unsupported("unknown port name"),
        }
    } else {
        ProbeAction::Unsupported("only httpGet and tcpSocket probes are supported")
    }
}

fn http_action(http: &HTTPGetAction, container: &Container) -> ProbeAction {
    let Some(port) = resolve(&http.port, container) else {
        return ProbeAction::Unsupported("unknown port name");
    };
    let path = http
        .path
        .clone()
        .filter(|path| !path.is_empty())
        .unwrap_or_else(|| "/".into());
    ProbeAction::Http {
        tls: http
            .scheme
            .as_deref()
            .is_some_and(|scheme| scheme.eq_ignore_ascii_case("https")),
        host: http.host.clone().filter(|host| !host.is_empty()),
        port,
        path: if path.starts_with('/') {
            path
        } else {
            format!("/{path}")
        },
        headers: http
            .http_headers
            .iter()
            .flatten()
            .map(|header| (header.name.clone(), header.value.clone()))
            .collect(),
    }
}

fn resolve(port: &IntOrString, container: &Container) -> Option<u16> {
    match port {
        IntOrString::Int(number) => u16::try_from(*number).ok(),
        IntOrString::String(name) => container
            .ports
            .iter()
            .flatten()
            .find(|candidate| candidate.name.as_deref() == Some(name))
            .and_then(|found| u16::try_from(found.container_port).ok())
            .or_else(|| name.parse().ok()),
    }
}

/// Applies a probe's thresholds to consecutive results.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ThresholdCounter {
    passing: bool,
    consecutive: u32,
    success_threshold: u32,
    failure_threshold: u32,
}

impl ThresholdCounter {
    /// Creates a counter with the initial state `passing`.
    pub fn new(config: &ProbeConfig, passing: bool) -> Self {
        Self {
            passing,
            consecutive: 0,
            success_threshold: config.success_threshold,
            failure_threshold: config.failure_threshold,
        }
    }

    /// Records one result and returns the new state if it changed.
    ///
    /// As in the kubelet, a result that matches the current state resets the count.
    pub fn record(&mut self, success: bool) -> Option<bool> {
        if success == self.passing {
            self.consecutive = 0;
            return None;
        }
        self.consecutive += 1;
        let needed = if success {
            self.success_threshold
        } else {
            self.failure_threshold
        };
        if self.consecutive < needed {
            return None;
        }
        self.passing = success;
        self.consecutive = 0;
        Some(success)
    }
}

#[cfg(test)]
mod tests {
    use super::{ProbeAction, ProbeConfig, ThresholdCounter};
    use k8s_openapi::api::core::v1::{Container, Probe};
    use serde_json::json;
    use std::time::Duration;

    fn config(probe: serde_json::Value) -> ProbeConfig {
        let container: Container = serde_json::from_value(
            json!({"name": "c", "ports": [{"name": "api", "containerPort": 6443}]}),
        )
        .unwrap();
        let probe: Probe = serde_json::from_value(probe).unwrap();
        ProbeConfig::new(&probe, &container)
    }

    #[test]
    fn resolves_named_port_and_defaults() {
        let config =
            config(json!({"httpGet": {"port": "api", "path": "readyz", "scheme": "HTTPS"}}));
        assert_eq!(
            config.action,
            ProbeAction::Http {
                tls: true,
                host: None,
                port: 6443,
                path: "/readyz".into(),
                headers: vec![],
            }
        );
        assert_eq!(config.period, Duration::from_secs(10));
        assert_eq!((config.success_threshold, config.failure_threshold), (1, 3));
    }

    #[test]
    fn exec_probe_is_unsupported() {
        let config = config(json!({"exec": {"command": ["true"]}}));
        assert!(matches!(config.action, ProbeAction::Unsupported(_)));
    }

    #[test]
    fn state_changes_at_threshold() {
        let config = config(json!({"tcpSocket": {"port": 1}, "failureThreshold": 2}));
        let mut counter = ThresholdCounter::new(&config, false);
        assert_eq!(counter.record(false), None);
        assert_eq!(counter.record(true), Some(true));
        assert_eq!(counter.record(false), None);
        assert_eq!(counter.record(true), None, "a success resets the count");
        assert_eq!(counter.record(false), None);
        assert_eq!(counter.record(false), Some(false));
        assert_eq!(counter.record(false), None, "reported only once");
    }
}
