//! A local infrastructure cluster on one Linux machine: real Kubernetes and KubeVirt controllers,
//! and hosts that are either simulated or run all of KubeVirt.

pub mod addon_images;
pub mod addresses;
mod build_command;
pub mod cache;
pub mod cilium;
pub mod cluster_api;
pub mod conda;
pub mod conformance;
mod context;
pub mod control;
mod control_plane;
pub mod debian;
mod disk_space;
pub mod faults;
pub mod host_packages;
mod hosts;
pub mod https;
mod identity;
mod informer;
mod kubectl;
pub mod kubelet;
mod kubevirt;
mod load_balancer;
pub mod machine;
pub mod network;
pub mod node_image;
pub mod options;
mod pki;
pub mod policy_engine;
pub mod process;
pub mod progress;
pub mod real_hosts;
pub mod run_dir;
pub mod runner;
pub mod servers;
pub mod sites;
pub mod static_binary;
pub mod status;
pub mod storage;
pub mod tools;
pub mod up;
mod virt_handler;
mod vms;

pub use context::{FAKE_VMS_LABEL, FAKE_VMS_PROBED, KEEPS_ADDRESSES_LABEL};
