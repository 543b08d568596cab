//! Coming from Cluster API: a Cluster with CAPK's machines as a GuestCluster, with no machine
//! restarted.
//!
//! From one reading ([`Seen`]) follow the inventory (which VM is which Machine, Node and member of etcd),
//! the verdict, and the plan; and, for whoever carries it out, the next step ([`next`]). Nothing is written
//! here.
//!
//! # Guarantees
//! - What was not read is told, and stands against the adoption; it never passes for what is not
//!   there.
//! - References are followed, names are compared.
//! - A plan is made only of a Cluster that nothing stands against, and names every object that it
//!   would write.
//! - A step is a function of what is there: one that was broken off is taken up where it was.
//! - Nothing of a VM's specification is written.
//! - No value of a Secret is looked at, but in the copy and in the first-boot documents that are scrubbed.

mod change;
mod copy;
mod course;
mod guest;
pub mod inventory;
pub mod plan;
pub mod seen;
pub mod verdict;

use guestcluster_api::GuestCluster;

pub use change::{Change, Next, Write};
pub use copy::{Copy, KEY as COPY_KEY};
pub use course::{Goal, Standing, instances, next, standing};
pub use guest::shared_image_namespace;
pub use inventory::Member;
pub use plan::{Plan, Step};
pub use seen::{Guest, Kind, Object, Secret, Seen};
pub use verdict::{Finding, Reason, Verdict};

use crate::import::Unread;
use plan::Facts;
use verdict::Case;

/// Stands for what only the API server knows, once the GuestCluster is there.
const UID: &str = "<uid of the GuestCluster>";

/// What one reading says of an adoption.
#[derive(Clone, Debug)]
pub struct Adoption {
    /// All machines.
    pub inventory: Vec<Member>,
    /// Whether it can be adopted.
    pub verdict: Verdict,
    /// The GuestCluster that it would become, paused, if its objects say enough for one.
    pub guest_cluster: Option<GuestCluster>,
    /// What the GuestCluster cannot say of them.
    pub unread: Vec<Unread>,
    /// What is to be done from the beginning; none if something stands against it.
    pub plan: Option<Plan>,
}

/// Judges and plans from one reading. The Cluster itself has been found. What an adoption that has begun
/// has paused counts as if it were not.
pub fn adopt(seen: &Seen) -> Adoption {
    let seen = &course::at_ease(seen);
    let inventory = inventory::inventory(seen);
    let made = guest::make(seen);
    let verdict = verdict::judge(&Case {
        seen,
        members: &inventory,
        made: &made,
    });
    let wanted = made.wanted.ok().filter(|_| verdict.is_accepted());
    let plan = wanted.and_then(|mut wanted| {
        UID.clone_into(&mut wanted.identity.uid);
        let facts = Facts {
            before: seen,
            now: seen,
            members: &inventory,
            wanted: &wanted,
        };
        // Whether a copy can be kept was judged.
        plan::plan(&facts).ok()
    });
    Adoption {
        plan,
        inventory,
        verdict,
        guest_cluster: made.cluster,
        unread: made.unread,
    }
}
