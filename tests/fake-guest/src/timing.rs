//! Simulated delays.

use std::time::Duration;

use crate::etcd::EtcdTiming;

/// The delays of a fake machine.
#[derive(Clone, Copy, Debug)]
pub struct Timing {
    /// From power-on to the first kubeadm step.
    pub boot: Duration,
    /// Between kubeadm steps.
    pub step: Duration,
    /// From power-on until a rebooted machine responds.
    pub restart: Duration,
    /// From the last heartbeat until the Node is NotReady.
    pub grace: Duration,
    /// etcd delays.
    pub etcd: EtcdTiming,
}

impl Timing {
    /// As fast as possible while keeping the steps distinct.
    pub const FAST: Self = Self {
        boot: Duration::from_millis(200),
        step: Duration::from_millis(60),
        restart: Duration::from_millis(200),
        grace: Duration::from_secs(4),
        etcd: EtcdTiming {
            election: Duration::from_millis(300),
            health: Duration::from_millis(500),
            sync: Duration::from_millis(150),
        },
    };

    /// Matches machines that boot on the local infrastructure.
    pub const REALISTIC: Self = Self {
        boot: Duration::from_secs(5),
        step: Duration::from_secs(2),
        restart: Duration::from_secs(6),
        grace: Duration::from_secs(50),
        etcd: EtcdTiming {
            election: Duration::from_secs(1),
            health: Duration::from_secs(5),
            sync: Duration::from_secs(6),
        },
    };
}
