//! The fields of a Node that affect placement.

use std::collections::BTreeMap;

use crate::Quantity;

/// A physical node of the infrastructure cluster.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Host {
    /// Node name.
    pub name: String,
    /// Node labels.
    pub labels: BTreeMap<String, String>,
    /// Node taints.
    pub taints: Vec<Taint>,
    /// Whether the Node is cordoned.
    pub unschedulable: bool,
    /// Whether the Node is Ready.
    pub ready: bool,
    /// When it last became Ready, in Unix seconds.
    pub ready_since: Option<i64>,
    /// Allocatable by resource name; `cpu` in CPUs, `memory` in bytes.
    pub allocatable: BTreeMap<String, Quantity>,
}

/// A taint.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Taint {
    /// Key.
    pub key: String,
    /// Value.
    pub value: String,
    /// `NoSchedule`, `PreferNoSchedule` or `NoExecute`.
    pub effect: String,
}
