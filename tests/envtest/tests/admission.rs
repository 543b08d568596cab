//! The generated CRDs and the chart's admission policies, on a real API server.

#![allow(
    clippy::unwrap_used,
    clippy::panic,
    reason = "a test fails by panicking"
)]

mod classes;
mod cluster;
mod data_loss;
mod deletions;
mod generated_specs;
mod ip_families;
mod kubectl;
mod least_privilege;
mod limits;
mod one_way;
mod orphaning;
mod platforms;
mod protection;
mod restore;
mod rules;
mod tenants;
mod volumes;
