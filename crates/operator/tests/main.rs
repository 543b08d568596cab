//! The operator's integration tests, in one executable so that they are linked once and run side by side.

mod crd_validation;
mod drains;
mod join_access;
mod process;
mod spec_updates;
