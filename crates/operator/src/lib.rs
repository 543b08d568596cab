//! Controllers for GuestCluster, HostMaintenance and Cluster API.
//!
//! Imports point one way: [`startup`] → [`controllers`] → [`n_plus_one`] → [`cache`] and [`guest`].
//! `docs/dev/architecture.md` lists all layers, and `cargo xtask check layers` enforces them.

mod backup_pods;
pub mod cache;
mod capk_detection;
pub mod controllers;
pub mod error;
pub mod guest;
mod handoff;
mod infra_api;
pub(crate) mod json_pointer;
mod mutex;
pub mod n_plus_one;
pub mod secrets;
pub mod snapshot;
pub mod startup;
mod task;
mod timing;
mod warning_events;
mod writes;
