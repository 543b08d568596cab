//! Computes a guest cluster's next actions and status from its desired and observed state.
//!
//! This crate has no I/O, clock or randomness. [`plan`] turns a snapshot into actions, blockers and
//! a requeue time. [`report::status`] turns the same snapshot into a status.
//!
//! The tests check these invariants with random fault injection, and exhaustively for small control
//! planes:
//! 1. The same input yields the same plan.
//! 2. A plan has at most one disruptive action, except during deletion.
//! 3. Nothing is deleted because something is unreachable or a user deleted a related object. The
//!    operator never costs etcd its quorum, unless a user requests a restore.
//! 4. A machine's name is recorded in status before its first object is created, and never reused.
//! 5. A joined machine is removed only after status records why. A stopped machine stays stopped,
//!    unless it has permanently left etcd.
//! 6. Once faults stop, the guest becomes ready and writes cease.
//! 7. Deletion leaves nothing but retained disks, regardless of the guest's state.

pub mod action;
pub mod addons;
pub mod autoscaling;
pub mod backup;
pub mod cidr;
pub mod class;
mod compat;
mod context;
pub mod credentials;
pub mod decide;
pub mod desired;
pub mod disruption;
pub mod drift;
mod etcd;
pub mod gateway;
pub mod hibernation;
pub mod inventory;
mod isolation;
pub mod latency;
pub mod load_balancers;
pub mod machines;
pub mod maintenance;
pub mod mtu;
pub mod n_plus_one;
pub mod networks;
pub mod node_update;
pub mod observed;
pub mod ordinals;
pub mod pod_ids;
pub mod preview;
mod priority;
pub mod record;
pub mod render;
pub mod report;
pub mod restore;
mod scheduling;
mod sidecar;
mod spread;
pub mod time;
pub mod turns;
pub mod volumes;

pub use action::{Action, Blocker, Plan, Requeue};
pub use decide::{plan, plan_for_invalid_spec};
pub use desired::Desired;
pub use guestcluster_api::permissions;
pub use observed::Observed;

#[doc(hidden)]
#[deprecated]
pub use crate::compat::root::*;
