//! Revokes administrator kubeconfigs, and rotates the CAs and keys (ADR 8).

pub(crate) mod action;
pub(crate) mod condition;
mod keys;
pub(crate) mod kubeconfig;
pub(crate) mod revocation;
pub(crate) mod rotation;

pub use keys::Keys;
pub use revocation::ADMIN_BINDING;
