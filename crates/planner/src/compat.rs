//! Deprecated names from release 0.1.0, grouped by the module that re-exports them.

#![allow(deprecated, missing_docs, reason = "aliases only")]

mod wrappers;

pub mod root {
    pub use crate::action::Blocker as Hold;
    pub use crate::decide::plan_for_invalid_spec as upkeep;
    pub use crate::desired::Desired as Wanted;

    #[deprecated]
    pub mod chain {
        pub use crate::inventory::{
            Link, Objects, State, is_terminated as is_over, launcher, links,
        };
    }

    #[deprecated]
    pub mod departure {
        pub use crate::disruption::DisruptionReason as Departure;
    }

    #[deprecated]
    pub mod foresight {
        pub use crate::n_plus_one::{
            Analysis as Answers, Feasibility as Foresight, Fleet, FleetMachine, FleetView,
            GuestAnalysis as Outlook, Loss, TenantCapViolation as Crowd, Zones, machines,
            shortfall_message as sentence, unscheduled_machine as newcomer,
        };
    }

    #[deprecated]
    pub mod wanted {
        pub use crate::desired::{
            Desired as Wanted, Identity, Pool, Settings, SpecErrors,
            placement_requirements as placed,
        };
    }
}

pub mod action {
    pub use crate::action::{Blocker as Hold, CaKind as Authority, VersionedRef as Victim};
}

pub mod decide {
    pub use crate::decide::{
        PreflightIssue as Objection, plan_for_invalid_spec as upkeep, preflight_error as objection,
    };
}

pub mod decide_endpoint {
    pub use crate::decide::endpoint::{published as told_to_users, requested as asked_for};
}

pub mod maintenance {
    pub use crate::compat::wrappers::concerns;
    pub use crate::maintenance::{
        EvictionStatus as Word, HostedMachine as Seat, Observed as Seen, draining_hosts as emptied,
        eviction_status as word,
    };
}

pub mod observed {
    pub use crate::observed::Vmi as Instance;
    pub use guestcluster_capacity::Allocation as Holding;
    pub use guestcluster_placement::{
        SelectorKey as Property, SelectorOperator as Test, SelectorRequirement as Demand,
        VolumeAffinity as Reach,
    };
}

pub mod render {
    pub use crate::compat::wrappers::{migration, vm};
    pub use crate::render::migrates_within as passes_within;
}
