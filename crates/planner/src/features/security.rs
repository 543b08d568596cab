//! Kubelet certificates, the service account issuer and the enforcement of NetworkPolicies.

pub(crate) mod approval;
pub(crate) mod condition;
pub(crate) mod issuer;
pub(crate) mod pod_security;
