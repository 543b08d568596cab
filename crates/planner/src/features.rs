//! The steps and conditions of optional features. No feature imports another.

pub(crate) mod addons;
pub(crate) mod autoscaling;
pub(crate) mod backup;
pub(crate) mod baking;
pub(crate) mod credentials;
pub(crate) mod drift;
pub(crate) mod etcd;
pub(crate) mod hibernation;
pub(crate) mod isolation;
pub(crate) mod load_balancers;
pub(crate) mod mtu;
pub(crate) mod restore;
pub(crate) mod security;
pub(crate) mod volumes;
