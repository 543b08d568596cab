//! The steps that provision, join, scale, roll out, remediate and delete machines.

pub(crate) mod addresses;
pub(crate) mod boot_record;
mod builder;
pub(crate) mod cleanup;
mod defaults;
pub(crate) mod deletion;
pub(crate) mod disruption;
pub(crate) mod failover;
pub(crate) mod fenced;
mod gateway;
pub mod history;
pub(crate) mod join;
pub(crate) mod kubeadm;
pub(crate) mod migration_policy;
mod networks;
pub(crate) mod operator_change;
pub(crate) mod ownership;
pub(crate) mod paused_vms;
pub(crate) mod prerequisites;
pub mod promotion;
pub(crate) mod provision;
pub mod record;
pub(crate) mod scale;
pub(crate) mod standalone_pods;
pub(crate) mod storage;
pub(crate) mod turns;

pub(crate) use builder::{Flow, PlanBuilder};
