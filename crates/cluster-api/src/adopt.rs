//! Converts a running Cluster API cluster on CAPK into a GuestCluster without restarting a VM.
//!
//! The inventory, the preflight verdict, the plan and the next step ([`next`]) are all derived from
//! one snapshot ([`Observed`]). This module does no I/O.
//!
//! # Guarantees
//! - An unreadable object blocks the adoption. It is never treated as absent.
//! - Objects are matched by reference, not by name.
//! - A plan exists only if preflight passes, and lists every object it writes.
//! - Steps depend only on observed state, so an interrupted adoption resumes.
//! - No VM spec is changed.
//! - Secret values are read only from the backup and from user-data being scrubbed.

mod backup;
mod change;
mod convert;
mod evaluate;
pub mod inventory;
pub mod observed;
pub mod plan;
pub mod preflight;
mod progress;

pub use backup::KEY as COPY_KEY;
pub use change::{Change, Next, Write};
pub use convert::shared_image_namespace;
pub use evaluate::{Adoption, adopt};
pub use progress::{Phase, current_phase, next, vmi_uids};
