//! Computes a guest cluster's next actions and status from its desired and observed state.
//!
//! This crate has no I/O, clock or randomness. [`plan()`] turns a snapshot into actions, blockers and
//! a requeue time. [`report::status`] turns the same snapshot into a status.
//!
//! The tests check these invariants with random fault injection, and exhaustively for small control
//! planes:
//! 1. The same input yields the same plan.
//! 2. A plan has at most one disruptive action, except during deletion.
//! 3. Nothing is deleted because something is unreachable or a user deleted a related object. The
//!    operator never costs etcd its quorum, unless a user requests a restore.
//! 4. A machine's name is recorded in status before its first object is created. Only a guest that is
//!    recreated, or has lost its status and its lasting record, can reuse it.
//! 5. A joined machine is removed only after status records why. A stopped machine stays stopped,
//!    unless it has permanently left etcd.
//! 6. Once faults stop, the guest becomes ready and writes cease.
//! 7. Deletion leaves nothing but retained disks, regardless of the guest's state.

// The layers from the top down (ADR 25). Each imports only those below it.

pub mod plan;
pub mod report;

pub mod fleet;

pub mod features;

pub mod lifecycle;

pub mod facts;

pub mod manifests;

pub mod model;
