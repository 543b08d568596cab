//! Isolates a guest's machines with a NetworkPolicy.

pub(crate) mod condition;
pub(crate) mod decide;
