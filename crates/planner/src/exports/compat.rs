//! Deprecated names from release 0.1.0, grouped by the module that re-exports them.

#![allow(deprecated, missing_docs, reason = "aliases only")]

mod wrappers;

pub mod root {
    pub use crate::model::action::Blocker as Hold;
    pub use crate::model::desired::Desired as Wanted;
    pub use crate::plan::plan_for_invalid_spec as upkeep;

    #[deprecated]
    pub mod chain {
        pub use crate::facts::inventory::{
            Link, Objects, State, is_terminated as is_over, launcher, links,
        };
    }

    #[deprecated]
    pub mod departure {
        pub use crate::model::disruption::DisruptionReason as Departure;
    }

    #[deprecated]
    pub mod foresight {
        pub use crate::facts::n_plus_one::{machines, unscheduled_machine as newcomer};
        pub use crate::model::n_plus_one::{
            Analysis as Answers, Feasibility as Foresight, Fleet, FleetMachine, FleetView,
            GuestAnalysis as Outlook, Loss, TenantCapViolation as Crowd, Zones,
            shortfall_message as sentence,
        };
    }

    #[deprecated]
    pub mod wanted {
        pub use crate::model::desired::{
            Desired as Wanted, Identity, Pool, Settings, SpecErrors,
            placement_requirements as placed,
        };
    }
}

pub mod action {
    pub use crate::model::action::{Blocker as Hold, CaKind as Authority, VersionedRef as Victim};
}

pub mod decide {
    pub use crate::facts::preflight::{PreflightIssue as Objection, preflight_error as objection};
    pub use crate::plan::plan_for_invalid_spec as upkeep;
}

pub mod decide_endpoint {
    pub use crate::model::address::{published as told_to_users, requested as asked_for};
}

pub mod maintenance {
    pub use crate::exports::compat::wrappers::concerns;
    pub use crate::fleet::maintenance::{
        EvictionStatus as Word, HostedMachine as Seat, Observed as Seen, draining_hosts as emptied,
        eviction_status as word,
    };
}

pub mod observed {
    pub use crate::model::observed::Vmi as Instance;
    pub use guestcluster_capacity::Allocation as Holding;
    pub use guestcluster_placement::{
        SelectorKey as Property, SelectorOperator as Test, SelectorRequirement as Demand,
        VolumeAffinity as Reach,
    };
}

pub mod render {
    pub use crate::exports::compat::wrappers::{migration, vm};
    pub use crate::manifests::migrates_within as passes_within;
}
