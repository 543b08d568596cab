//! Deprecated names from release 0.1.0, grouped by the module that re-exports them.

#![allow(deprecated, missing_docs, reason = "aliases only")]

mod wrappers;

pub mod root {
    pub use crate::{CA_LIFETIME as AUTHORITY_LIFETIME, CaKind as Authority};
}
