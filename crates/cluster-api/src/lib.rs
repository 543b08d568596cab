//! Cluster API interoperability.
//!
//! This crate does no I/O. It returns data for the operator or the CLI to apply.
//!
//! - [`export::export`] converts a GuestCluster to Cluster API and CAPK manifests.
//! - [`import::import`] converts such manifests to a GuestCluster.
//! - [`adopt::adopt`] plans the in-place conversion of a running Cluster.
//! - [`serve::plan`] plans a reconcile of the CAPK-compatible provider.
//!
//! # Guarantees
//! - Nothing is dropped silently. Fields that do not survive a round trip are listed and saved in
//!   an annotation on the Cluster.
//! - Importing an export yields the original spec.

pub mod adopt;
pub mod capi;
pub mod export;
mod file_content;
pub mod import;
pub mod serve;
mod spec_diff;
