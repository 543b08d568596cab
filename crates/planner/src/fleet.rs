//! Decisions outside one guest's reconcile: classes, host drains, headroom and previews.

pub(crate) mod class;
pub(crate) mod drains;
pub(crate) mod headroom;
pub(crate) mod maintenance;
pub(crate) mod preview;
