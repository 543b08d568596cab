//! Updates a guest's status after the decision of its class.

use guestcluster_api::class::AppliedClass;
use guestcluster_api::conditions::{ConditionType, Reason};
use guestcluster_api::status::GuestClusterStatus;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use k8s_openapi::jiff::Timestamp;

use crate::model::desired::SpecErrors;
use crate::model::resolved::ResolvedGuest;
use crate::report;

/// Returns the guest's status with a new `status.class`.
pub fn guest_status(
    cluster: &ResolvedGuest,
    class: Option<AppliedClass>,
    now: Timestamp,
) -> GuestClusterStatus {
    let mut status = cluster.status.clone().unwrap_or_default();
    let effective = class
        .as_ref()
        .and_then(|class| class.effective_spec.as_ref());
    let before = cluster
        .class()
        .and_then(|class| class.effective_spec.as_ref());
    let images_after = |class: Option<&AppliedClass>| class?.images_after.clone();
    let is_refreshed = images_after(class.as_ref()) > images_after(cluster.class());
    if let (None, Some(rejection)) = (
        effective,
        class.as_ref().and_then(|class| class.rejection.as_ref()),
    ) {
        status = report::invalid(
            cluster,
            &SpecErrors(vec![rejection.message.clone()]),
            &status,
            now,
        );
        for condition in status
            .conditions
            .iter_mut()
            .filter(|c| c.reason == Reason::InvalidSpec.as_str())
        {
            condition.reason.clone_from(&rejection.reason);
        }
    } else if before.is_some() && (before != effective || is_refreshed) {
        // A new revision leaves the generation as it is, so nothing else marks the status as stale.
        for condition in status
            .conditions
            .iter_mut()
            .filter(|c| c.type_ == ConditionType::UpToDate.as_str())
        {
            condition.status = "Unknown".into();
            condition.reason = Reason::Pending.as_str().into();
            condition.message = "The effective spec has changed".into();
            condition.last_transition_time = Time(now);
        }
    }
    status.class = class.map(Box::new);
    status
}
