//! Decisions outside one guest's reconcile: node images, classes, host drains, headroom and previews.

pub(crate) mod baking;
pub(crate) mod class;
pub(crate) mod drains;
pub(crate) mod headroom;
pub(crate) mod maintenance;
pub(crate) mod preview;
pub(crate) mod sample;
pub(crate) mod upkeep;
