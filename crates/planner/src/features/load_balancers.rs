//! Mirrors a guest's LoadBalancer Services to the infrastructure cluster.
//!
//! A mirror forwards to the guest Service's node ports. It selects launcher Pods by labels that the
//! operator sets, so Kubernetes removes a stopped machine even while the operator is down.

pub(crate) mod condition;
pub(crate) mod decide;
