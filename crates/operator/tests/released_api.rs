//! Compile test: every public path of release 0.1.0, and of the planner at e36c536, still resolves.
//!
//! Never edit the lists. After a rename, add an alias to the crate's `compat` module.

#![allow(deprecated, unused_imports, reason = "the test only names the items")]

macro_rules! items {
    ($($($module:ident)::+ { $($item:ident)* })*) => {
        $(const _: () = { use $($module)::+::{$($item),*}; };)*
    };
}

macro_rules! methods {
    ($($owner:ty { $($method:ident)* })*) => {
        const _: fn() = || { $($(let _ = <$owner>::$method;)*)* };
    };
}

mod api;
mod bootstrap;
mod bridge;
mod capacity;
mod foreign;
mod operator;
mod pki;
mod placement;
mod planner;
mod planner_e36c536;
mod shell;
