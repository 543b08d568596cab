//! The steps and conditions of optional features. No feature imports another.

pub mod addons;
pub(crate) mod autoscaling;
pub mod backup;
pub(crate) mod baking;
pub mod credentials;
pub mod drift;
pub(crate) mod etcd;
pub(crate) mod hibernation;
pub(crate) mod isolation;
pub(crate) mod load_balancers;
pub(crate) mod mtu;
pub mod restore;
pub(crate) mod security;
pub(crate) mod volumes;
