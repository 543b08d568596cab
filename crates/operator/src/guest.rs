//! Clients for the API servers and etcd members of guests.

pub(crate) mod addresses;
pub mod api;
pub mod client_cache;
pub mod etcd;
pub mod host_monitor;
pub(crate) mod patient;
