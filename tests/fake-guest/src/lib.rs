//! Fake guest clusters for scale and fault-injection tests.
//!
//! With its `fake_vms` option, the local infrastructure runs VMIs without booting them. This crate
//! reads their user-data, simulates kubeadm, and serves a fake API server and etcd over mutual TLS
//! at each VMI's address.
//!
//! # Guarantees
//! - Membership changes follow etcd's rules ([`etcd`]).
//! - The response fields that the operator reads match a real guest's: `tests/conformance.rs`
//!   replays a recording.
//! - Unsupported requests are rejected and recorded in [`world::World::unknown`].
//!
//! # Caveats
//! - A join finds its guest by name. A closed endpoint holds it up, but one without backends does not.
//! - A snapshot is a reference to objects in this process, so a rehearsal cannot open it.
//! - Discovery lists only ConfigMaps, so add-ons can contain nothing else.
//! - Objects are not validated, and only `cluster-admin` grants access.
//! - There are no service account tokens, encryption or PodDisruptionBudgets.

mod boot;
pub mod conformance;
pub mod etcd;
pub mod gateway;
pub mod guest;
pub mod interceptor;
mod metrics;
pub mod network;
pub mod objects;
pub mod reply;
pub mod request;
mod restore;
pub mod runtime;
mod server;
pub mod timing;
mod tls;
pub mod user_data;
mod watch;
pub mod world;

pub use interceptor::{Admission, Interceptor, Outcome, PassThrough};
pub use runtime::FakeGuests;
pub use timing::Timing;
