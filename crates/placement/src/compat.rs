//! Deprecated names from release 0.1.0, grouped by the module that re-exports them.

#![allow(deprecated, missing_docs, reason = "aliases only")]

mod wrappers;

pub mod root {
    pub use crate::compat::wrappers::spread;
    pub use crate::{
        Recommendation as Cure, SelectorKey as Property, SelectorOperator as Test,
        SelectorRequirement as Demand, SharedDomain as Together, VolumeAffinity as Reach,
    };
}
