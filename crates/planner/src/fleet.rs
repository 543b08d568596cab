//! Decisions outside one guest's reconcile: node images, classes, host drains, headroom and previews.

pub mod baking;
pub mod class;
pub mod drains;
pub mod headroom;
pub mod maintenance;
pub mod preview;
pub mod sample;
pub mod size;
pub mod upkeep;
