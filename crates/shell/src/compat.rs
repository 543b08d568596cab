//! Deprecated names from release 0.1.0, grouped by the module that re-exports them.

#![allow(deprecated, missing_docs, reason = "aliases only")]

mod wrappers;

pub mod root {

    #[deprecated]
    pub mod freshness {
        pub use crate::expectations::{
            EXPIRY, Expectations as Ledger, PendingWrite as Behind, Version,
        };
    }
}

pub mod apply {
    pub use crate::apply::TIMESTAMP_FIELDS as TIMES;
}

pub mod events {
    pub use crate::events::EventRecord as Note;
}

pub mod health {
    pub use crate::health::Heartbeat as Pulse;
}

pub mod lease {
    pub use crate::lease::{LeaseAction as Move, ObservedLease as Seen};
}
