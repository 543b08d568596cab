//! Hides short outages of virt-handler from the N+1 analysis.
//!
//! While it restarts, as in every KubeVirt upgrade, its host is labelled unschedulable and has none of
//! KubeVirt's devices. The host's VMs keep running.

use std::collections::BTreeMap;
use std::time::Duration;

use guestcluster_capacity::{Host, Quantity};
use tokio::time::Instant;

const SCHEDULABLE: &str = "kubevirt.io/schedulable";
const DEVICES: &str = "devices.kubevirt.io/";
/// A restart takes about half a minute.
const GRACE_PERIOD: Duration = Duration::from_mins(2);

/// What each host's virt-handler last provided.
#[derive(Debug, Default)]
pub(super) struct HandlerRestarts(BTreeMap<String, Handler>);

#[derive(Debug)]
struct Handler {
    devices: BTreeMap<String, Quantity>,
    down_since: Option<Instant>,
}

impl HandlerRestarts {
    /// Restores the label and devices of hosts that lost them recently. Returns when that next ends.
    pub(super) fn hide(&mut self, hosts: &mut [Host], now: Instant) -> Option<Instant> {
        let mut known = std::mem::take(&mut self.0);
        for host in hosts {
            let is_schedulable = host
                .labels
                .get(SCHEDULABLE)
                .is_some_and(|value| value == "true");
            let mut devices = host.allocatable.clone();
            devices.retain(|name, count| name.starts_with(DEVICES) && *count > Quantity::default());
            let is_down = |before: &Handler| {
                !is_schedulable
                    || before
                        .devices
                        .keys()
                        .any(|name| !devices.contains_key(name))
            };
            let restarting = known.remove(&host.name).filter(is_down).filter(|before| {
                before
                    .down_since
                    .is_none_or(|since| now < since + GRACE_PERIOD)
            });
            let handler = match restarting {
                Some(mut before) => {
                    before.down_since.get_or_insert(now);
                    host.labels
                        .insert(SCHEDULABLE.to_owned(), "true".to_owned());
                    host.allocatable.extend(before.devices.clone());
                    before
                }
                None if is_schedulable => Handler {
                    devices,
                    down_since: None,
                },
                None => continue,
            };
            self.0.insert(host.name.clone(), handler);
        }
        let down = self.0.values().filter_map(|handler| handler.down_since);
        down.min().map(|since| since + GRACE_PERIOD)
    }
}

#[cfg(test)]
mod tests {
    use rstest::rstest;

    use super::*;

    fn host(schedulable: bool, tun: u64) -> [Host; 1] {
        [Host {
            labels: [(SCHEDULABLE.to_owned(), schedulable.to_string())].into(),
            allocatable: [(format!("{DEVICES}tun"), Quantity::units(tun))].into(),
            ..Host::default()
        }]
    }

    #[rstest]
    fn hides_an_outage_only_for_the_grace_period(
        #[values(host(false, 0), host(false, 1000), host(true, 0))] down: [Host; 1],
    ) {
        let (mut restarts, start, up) =
            (HandlerRestarts::default(), Instant::now(), host(true, 1000));
        let mut see = |hosts: &[Host; 1], after| {
            let mut hosts = hosts.clone();
            let until = restarts.hide(&mut hosts, start + after);
            (hosts, until)
        };
        assert_eq!(
            see(&down, Duration::ZERO),
            (down.clone(), None),
            "never seen up"
        );
        assert_eq!(see(&up, Duration::ZERO), (up.clone(), None));
        for after in [Duration::ZERO, GRACE_PERIOD / 2] {
            assert_eq!(see(&down, after), (up.clone(), Some(start + GRACE_PERIOD)));
        }
        for after in [GRACE_PERIOD, GRACE_PERIOD * 2] {
            assert_eq!(see(&down, after), (down.clone(), None));
        }
    }
}
