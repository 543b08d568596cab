//! Methods and functions with their 0.1.0 names and signatures.

use std::collections::BTreeSet;

use guestcluster_capacity::Host;

use crate::{EtcdDisk, Recommendation, Refusal, Shortfall, Spread, WhatIf};

impl WhatIf<'_> {
    #[doc(hidden)]
    #[deprecated = "use `explain`"]
    pub fn why(&self, shortfall: &Shortfall<'_>, machine: &str) -> Vec<(String, Refusal)> {
        self.explain(shortfall, machine)
    }
}

impl<'a> WhatIf<'a> {
    #[doc(hidden)]
    #[deprecated = "use `recommend`"]
    pub fn cure(&self, shortfall: &Shortfall<'_>) -> Recommendation<'a> {
        self.recommend(shortfall)
    }
}

#[doc(hidden)]
#[deprecated = "use `disk_spread`"]
pub fn spread<'a>(
    disks: &[EtcdDisk<'a>],
    (members, zones): (usize, &BTreeSet<&str>),
    (hosts, zone_key): (&'a [Host], &str),
) -> Spread<'a> {
    crate::disk_spread(disks, members, zones, hosts, zone_key)
}
