//! Partial types for third-party APIs. Deserializing drops every field that is not modelled, which
//! keeps caches small. Never write these types back: render objects and use server-side apply.

pub mod capi;
pub mod capk;
pub mod cdi;
pub mod core;
pub mod etcd;
pub mod gateway;
pub mod kubevirt;
pub mod multus;
pub mod snapshot;
