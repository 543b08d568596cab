//! Deprecated names from release 0.1.0, grouped by the module that re-exports them.

#![allow(deprecated, missing_docs, reason = "aliases only")]

mod wrappers;

pub mod adopt {
    pub use crate::adopt::observed::{Backup as Copy, Observed as Seen};
    pub use crate::adopt::{Phase as Standing, current_phase as standing, vmi_uids as instances};

    #[deprecated]
    pub mod seen {
        pub use crate::adopt::observed::{EtcdPod, GuestNode, Kind, Object, Observed as Seen};
        pub use crate::adopt::{Guest, Secret};
    }

    #[deprecated]
    pub mod verdict {
        pub use crate::adopt::{Finding, Reason, Verdict};
    }
}

pub mod export {
    pub use crate::export::Handling as Fate;
}

pub mod serve {
    pub use crate::serve::action::RETRY_BACKOFF as REFUSED;
    pub use crate::serve::observed::{Observed as Seen, Schema as Dialect};
    pub use crate::serve::virtual_machine::requires_anti_affinity as stands_apart;
    pub use crate::serve::{
        eviction_status as word, needs_extras as asks_extras, needs_guest_probe as asks_guest,
    };

    #[deprecated]
    pub mod seen {
        pub use crate::serve::observed::{
            Guest, Infra, Machine, Observed as Seen, Refusal, Schema as Dialect, UserData,
            infra_secret,
        };
    }
}
