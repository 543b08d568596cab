//! Isolates a guest's machines with a NetworkPolicy.

pub(crate) mod decide;
