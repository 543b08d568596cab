//! Withdraws access (ADR 27), and rotates the CAs and keys (ADR 8).

pub(crate) mod condition;
pub(crate) mod groups;
pub(crate) mod kubeconfig;
pub(crate) mod revocation;
pub(crate) mod rotation;

pub use revocation::ADMIN_BINDING;
