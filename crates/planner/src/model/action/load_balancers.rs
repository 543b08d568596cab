//! Writes for LoadBalancer Services, other than those of the mirrors themselves.

use std::collections::BTreeSet;

use crate::model::load_balancers::guest_service::{ServiceRef, ServiceStatus};

/// A write for the guest's LoadBalancer Services.
#[derive(Clone, Debug, PartialEq)]
pub enum LoadBalancerAction {
    /// Write the status of a guest Service.
    SetStatus {
        /// The Service.
        service: ServiceRef,
        /// `None` removes what the operator wrote.
        status: Option<ServiceStatus>,
    },
    /// Replace the backend labels of a machine's launcher Pod.
    SetBackend {
        /// Name of the machine.
        machine: String,
        /// The label keys that it must have.
        labels: BTreeSet<String>,
    },
    /// Mark the Pods of this guest Node as not ready, as its controller would later. That takes them
    /// out of Services, and evicts none.
    MarkPodsUnready(String),
}

impl LoadBalancerAction {
    pub(crate) const fn kind(&self) -> &'static str {
        match self {
            Self::SetStatus { .. } => "SetServiceStatus",
            Self::SetBackend { .. } => "SetBackend",
            Self::MarkPodsUnready(_) => "MarkPodsUnready",
        }
    }

    pub(crate) fn subject(&self) -> String {
        match self {
            Self::SetStatus { service, .. } => format!("guest Service {service}"),
            Self::SetBackend { machine, .. } => format!("backend labels of {machine}"),
            Self::MarkPodsUnready(node) => format!("readiness of the Pods on guest Node {node}"),
        }
    }
}
