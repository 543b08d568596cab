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
pub mod inventory;
pub mod observed;
pub mod plan;
pub mod preflight;
mod progress;

use guestcluster_api::GuestCluster;

pub use backup::{Backup, KEY as COPY_KEY};
pub use change::{Change, Next, Write};
pub use convert::shared_image_namespace;
pub use inventory::Member;
pub use observed::{Guest, Kind, Object, Observed, Secret};
pub use plan::{Plan, Step};
pub use preflight::{Finding, Reason, Verdict};
pub use progress::{Goal, Phase, current_phase, next, vmi_uids};

use crate::import::Unread;
use plan::Context;
use preflight::Input;

/// Placeholder for the UID that the API server will assign.
const UID_PLACEHOLDER: &str = "<uid of the GuestCluster>";

/// The result of evaluating a Cluster for adoption.
#[derive(Clone, Debug)]
pub struct Adoption {
    /// All machines.
    pub inventory: Vec<Member>,
    /// The preflight result.
    pub verdict: Verdict,
    /// The resulting GuestCluster, paused; `None` if the import failed.
    pub guest_cluster: Option<GuestCluster>,
    /// Settings that the GuestCluster cannot express.
    pub unread: Vec<Unread>,
    /// The full plan; `None` if preflight failed.
    pub plan: Option<Plan>,
}

/// Runs preflight and plans the adoption of an existing Cluster. Pauses set by an adoption in
/// progress are ignored.
pub fn adopt(observed: &Observed) -> Adoption {
    let observed = &progress::without_adoption_changes(observed);
    let inventory = inventory::inventory(observed);
    let converted = convert::convert(observed);
    let verdict = preflight::run(&Input {
        observed,
        members: &inventory,
        converted: &converted,
    });
    let desired = converted.desired.ok().filter(|_| verdict.is_accepted());
    let plan = desired.and_then(|mut desired| {
        UID_PLACEHOLDER.clone_into(&mut desired.identity.uid);
        let facts = Context {
            before: observed,
            now: observed,
            members: &inventory,
            desired: &desired,
        };
        // Preflight has checked that the backup fits.
        plan::plan(&facts).ok()
    });
    Adoption {
        plan,
        inventory,
        verdict,
        guest_cluster: converted.cluster,
        unread: converted.unread,
    }
}
