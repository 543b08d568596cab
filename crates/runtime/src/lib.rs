//! A generic controller runtime: caches, work queue, API writes, leader election and observability.
//!
//! A [`store::Watch`] fills a [`store::Store`] and adds changed objects to a [`queue::Queue`]. A
//! [`queue::Loop`] reconciles them with [`backoff`]. Reconciles write through an [`apply::Writer`],
//! and use [`expectations`] to avoid planning on stale caches.

pub mod apply;
pub mod backoff;
pub mod client;
pub mod clock;
pub mod error;
pub mod events;
pub mod expectations;
pub mod health;
pub mod kubeconfig;
pub mod lease;
pub mod metrics;
pub mod prober;
pub mod queue;
pub mod server;
pub mod shutdown;
pub mod store;
pub mod telemetry;
