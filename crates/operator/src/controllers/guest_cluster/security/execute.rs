//! Executes the writes for `spec.security`.

use guestcluster_planner::model::security::SecurityAction;
use k8s_openapi::api::core::v1::ConfigMap;

use super::guest_api;
use crate::controllers::guest_cluster::execute::objects::Objects;
use crate::controllers::guest_cluster::guest_clients::GuestWriter;
use crate::controllers::guest_cluster::state::ClusterState;
use crate::error::Error;

pub(crate) async fn execute(
    objects: Objects<'_>,
    guest: GuestWriter<'_>,
    action: &SecurityAction,
    state: &mut ClusterState,
) -> Result<(), Error> {
    let (request, type_, message) = match action {
        SecurityAction::Approve(request) => (
            request,
            "Approved",
            "the names and addresses are the machine's",
        ),
        SecurityAction::Deny(request, cause) => (request, "Denied", cause.as_str()),
        SecurityAction::PublishIssuer(manifest) => {
            let written = objects
                .infra
                .writer
                .apply(&objects.api::<ConfigMap>(), manifest)
                .await?;
            state.security.found.published = Some(Box::new(written));
            return Ok(());
        }
        SecurityAction::LabelCheckNamespace => {
            state.security.pods_checked = None;
            let write = guest.write(state, async |api| api.label_check_namespace().await);
            return write.await;
        }
    };
    (state.security.guest_read, state.security.found.requests) = (None, None);
    guest
        .write(state, async |api| {
            guest_api::answer_request(api, request, type_, message).await
        })
        .await
}
