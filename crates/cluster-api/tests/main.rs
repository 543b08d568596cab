//! The bridge's integration tests, in one executable so that they are linked once and run side by side.

mod adopt;
mod export;
mod import;
mod real_crds;
mod serve;
mod support;
