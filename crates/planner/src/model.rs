//! Plain data: the desired state, the observed state and actions, including those of features.

pub(crate) mod action;
pub(crate) mod addons;
pub(crate) mod address;
pub(crate) mod autoscaling;
pub(crate) mod backup;
pub(crate) mod cidr;
pub(crate) mod condition;
pub(crate) mod desired;
pub(crate) mod digest;
pub(crate) mod disruption;
pub(crate) mod drift;
pub(crate) mod gateway;
pub(crate) mod keys;
pub(crate) mod latency;
pub(crate) mod load_balancers;
pub(crate) mod mtu;
pub(crate) mod n_plus_one;
pub(crate) mod networks;
pub(crate) mod node_update;
pub(crate) mod observed;
pub(crate) mod pod_ids;
pub(crate) mod restore;
pub(crate) mod time;
pub(crate) mod turn;
pub(crate) mod version;
pub(crate) mod volumes;
