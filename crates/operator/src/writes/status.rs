//! Writes the status of any kind.

use guestcluster_runtime::apply::{Object, StatusWrite, Writer};
use guestcluster_runtime::clock::monotonic;
use guestcluster_runtime::expectations::Expectations;
use guestcluster_runtime::store::NamespacedName;
use kube::Api;
use kube::core::object::HasStatus;
use serde::Serialize;

use super::leader::Leader;
use crate::error::Error;

#[derive(Clone, Copy)]
pub(crate) struct StatusWriter<'a> {
    pub writer: &'a Writer,
    pub leader: &'a Leader,
    /// The controller's own writes that the stores may not reflect yet.
    pub expectations: &'a Expectations,
}

impl StatusWriter<'_> {
    /// Returns whether the status was written.
    pub(crate) async fn apply<K: Object + HasStatus<Status: Serialize>>(
        self,
        key: &NamespacedName,
        api: &Api<K>,
        object: &K,
        status: &K::Status,
    ) -> Result<bool, Error> {
        self.leader.check()?;
        let StatusWrite::Written(written) = self.writer.apply_status(api, object, status).await?
        else {
            return Ok(false);
        };
        self.expectations.wrote(key, written.as_ref(), monotonic());
        Ok(true)
    }
}
