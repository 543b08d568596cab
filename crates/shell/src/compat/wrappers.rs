//! Methods and functions with their 0.1.0 names and signatures.

use std::fmt::Display;
use std::future::Future;
use std::time::Duration;

use crate::apply::Writer;
use crate::clock::Instant;
use crate::expectations::{Expectations, PendingWrite};
use crate::health::{Health, Heartbeat};
use crate::queue::Loop;
use crate::store::NamespacedName;

impl Writer {
    #[doc(hidden)]
    #[deprecated = "use `with_timeout`"]
    pub async fn within<T>(
        &self,
        call: String,
        future: impl Future<Output = kube::Result<T>>,
    ) -> crate::apply::Result<T> {
        self.with_timeout(call, future).await
    }
}

impl Expectations {
    #[doc(hidden)]
    #[deprecated = "use `pending`"]
    pub fn behind(&self, owner: &NamespacedName, now: Instant) -> Vec<PendingWrite> {
        self.pending(owner, now)
    }
}

impl Health {
    #[doc(hidden)]
    #[deprecated = "use `heartbeat`"]
    pub fn pulse(&self, name: &'static str, timeout: Duration) -> Heartbeat {
        self.heartbeat(name, timeout)
    }
}

impl<Id> Loop<Id>
where
    Id: Ord + Clone + Display,
{
    #[doc(hidden)]
    #[deprecated = "use `heartbeat`"]
    #[must_use]
    pub fn pulse(self, heartbeat: Heartbeat) -> Self {
        self.heartbeat(heartbeat)
    }
}
