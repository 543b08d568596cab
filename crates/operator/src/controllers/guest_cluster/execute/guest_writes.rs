//! Executes the life cycle's actions on a guest's API server.

use guestcluster_planner::model::action::Action;

use super::machine_config::configuration;
use crate::controllers::guest_cluster::scope::Reconcile;
use crate::error::Error;
use crate::guest::api::GuestApi;

pub(super) async fn execute(
    guest: &GuestApi<'_>,
    run: &Reconcile<'_>,
    action: &Action,
) -> Result<(), Error> {
    match action {
        Action::ExtendToken { token } => {
            let expires = run.now.as_second() + guestcluster_bootstrap::TOKEN_LIFETIME;
            guest.extend_token(token, expires).await
        }
        Action::DeleteToken { token } => guest.delete_token(token).await,
        Action::LabelNode {
            node,
            labels,
            taint_control_plane,
        } => guest.label_node(node, labels, *taint_control_plane).await,
        Action::AnnotateNode(change) => guest.annotate_node(change).await,
        Action::UpdateNode(update) => guest.update_node(update).await,
        Action::ApplyCni { digest: _, objects } => guest.apply(objects).await,
        Action::WriteConfiguration {
            digest,
            endpoint,
            names,
        } => {
            let text = configuration(run.scope.desired, endpoint, names)?;
            guest.write_configuration(digest, &text).await
        }
        Action::MoveEndpoint { server } => guest.move_endpoint(server).await,
        Action::UpgradeAddons { .. } => {
            // A restore can move to a newer patch version without any join.
            if run.status.restore.is_some() {
                guest.ensure_kubelet_access().await?;
            }
            guest.sync_addons(run.scope.desired).await
        }
        Action::StopKubeProxy(stops) => guest.stop_kube_proxy(*stops).await,
        Action::SetDrain { node, uid, since } => guest.set_drain(node, uid, *since).await,
        Action::KeepPods(node) => guest.keep_standalone_pods(node).await,
        Action::DeleteNode { node, uid } => guest.remove_node(node, uid).await,
        _ => Err(Error::Malformed(format!(
            "{} is not a guest action",
            action.kind()
        ))),
    }
}
