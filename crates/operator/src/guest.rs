//! Clients for the API servers and etcd members of guests.

pub(crate) mod addresses;
pub mod api;
pub(crate) mod client_cache;
pub(crate) mod etcd;
pub(crate) mod host_monitor;
pub(crate) mod patient;
