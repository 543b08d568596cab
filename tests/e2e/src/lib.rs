//! End-to-end tests of the operator, chart and CRDs, on the local infrastructure or any KubeVirt
//! cluster. A group's scenarios run in order and may share a guest.

pub mod audit;
pub mod backup;
mod baking;
pub mod bench;
pub mod bridge;
pub mod cluster;
pub mod compat;
pub mod conformance;
pub mod crash;
pub mod day_two;
pub mod dist;
mod elastic;
pub mod env;
pub mod etcd;
pub mod examples;
pub mod fake_conformance;
pub mod gitops;
pub mod groups;
pub mod guest;
pub mod hosts;
pub mod infrastructure;
pub mod install;
mod kubectl;
pub mod kubevirt;
pub mod lifecycle;
pub mod manual;
mod operations;
pub mod platform;
pub mod prober;
pub mod safety;
pub mod sequences;
pub mod services;
pub mod settings;
pub mod smoke;
pub mod suite;
pub mod wait;
