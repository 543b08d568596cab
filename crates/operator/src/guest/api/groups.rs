//! Reads and withdraws the guest's group bindings. The label finds them without the add-on inventory.

use guestcluster_api::labels::ADDON_NAME;
use guestcluster_planner::model::access::{Grants, grants_of, remaining_subjects};
use guestcluster_planner::model::security::GROUP_BINDINGS;
use guestcluster_runtime::apply::Target;
use k8s_openapi::api::rbac::v1::ClusterRoleBinding;
use kube::api::{ListParams, PropagationPolicy};
use kube::{Api, Client, ResourceExt};
use serde_json::json;

use super::GuestApi;
use super::list::Lister;
use crate::error::Error;

const PAGE_SIZE: u32 = 500;

impl GuestApi<'_> {
    pub(super) async fn bound_groups(&self, client: &Client) -> Result<Grants, Error> {
        let bindings = self.group_bindings(&Api::all(client.clone())).await?;
        Ok(bindings.iter().flat_map(grants_of).collect())
    }

    /// Unbinds every group that is not allowed. One binding that fails does not spare the others.
    pub(crate) async fn unbind_groups(&self, allowed: &Grants) -> Result<(), Error> {
        let (api, mut result) = (Api::all(self.client().await?), Ok(()));
        for binding in self.group_bindings(&api).await? {
            result = self.unbind(&api, &binding, allowed).await.and(result);
        }
        result
    }

    /// Removes the subjects first, because a binding with a finalizer outlasts its deletion.
    async fn unbind(
        &self,
        api: &Api<ClusterRoleBinding>,
        binding: &ClusterRoleBinding,
        allowed: &Grants,
    ) -> Result<(), Error> {
        let Some(subjects) = remaining_subjects(binding, allowed) else {
            return Ok(());
        };
        let (name, version) = (binding.name_any(), binding.resource_version());
        let patch = json!([
            { "op": "test", "path": "/metadata/resourceVersion", "value": version },
            { "op": "replace", "path": "/subjects", "value": subjects },
        ]);
        let patched = match self.calls.patch(api, &name, patch).await {
            Err(error) if error.is_not_found() => return Ok(()),
            result => result.map_err(Error::Guest)?.metadata,
        };
        if subjects.is_empty() {
            let target = Target {
                name: &name,
                uid: patched.uid.as_deref().unwrap_or_default(),
                resource_version: patched.resource_version.as_deref(),
                propagation: PropagationPolicy::Background,
            };
            self.calls.delete(api, target).await.map_err(Error::Guest)?;
        }
        Ok(())
    }

    async fn group_bindings(
        &self,
        api: &Api<ClusterRoleBinding>,
    ) -> Result<Vec<ClusterRoleBinding>, Error> {
        let params = ListParams::default().labels(&format!("{ADDON_NAME}={GROUP_BINDINGS}"));
        let fetch = |params| async move {
            let mut page = api.list(&params).await?;
            for binding in &mut page.items {
                (
                    binding.metadata.annotations,
                    binding.metadata.managed_fields,
                ) = (None, None);
            }
            Ok((page.items, page.metadata))
        };
        Lister::new(self.calls, 0)
            .list_all("list ClusterRoleBindings", params.limit(PAGE_SIZE), fetch)
            .await
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use guestcluster_envtest::{Server, tools};
    use guestcluster_runtime::apply::Writer;

    use super::*;
    use crate::guest::api::Connection;

    #[tokio::test]
    #[ignore = "needs tools"]
    async fn unbinds_groups_only_in_own_bindings() {
        let server = Server::start(&tools(), &std::env::temp_dir()).await;
        let guest = GuestApi {
            connection: Connection::Client(server.admin()),
            calls: &Writer::new("test", Duration::from_secs(60)),
        };
        let subjects = ["dev", "ops"].map(|name| json!({ "kind": "Group", "name": name }));
        let mut bindings = ["admin", "edit", "view", "view"].map(|role| {
            let name = format!("guestcluster:groups:{role}");
            json!({
                "apiVersion": "rbac.authorization.k8s.io/v1", "kind": "ClusterRoleBinding",
                "metadata": { "name": name, "labels": { ADDON_NAME: GROUP_BINDINGS } },
                "roleRef": { "apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": role },
                "subjects": subjects,
            })
        });
        bindings[1]["metadata"]["finalizers"] = json!(["example.com/keep"]);
        bindings[3]["metadata"]["name"] = json!("users-copy");
        guest.apply(&bindings).await.unwrap();

        let allowed = ["admin/ops", "view/new"].map(str::to_owned).into();
        guest.unbind_groups(&allowed).await.unwrap();
        let bound = guest.bound_groups(&server.admin()).await.unwrap();
        assert_eq!(Vec::from_iter(bound), ["admin/ops"]);
        let left = guest
            .group_bindings(&Api::all(server.admin()))
            .await
            .unwrap();
        let counts = left
            .iter()
            .map(|own| own.subjects.as_ref().map_or(0, Vec::len));
        assert_eq!(counts.collect::<Vec<_>>(), [1, 0, 2]);
    }
}
