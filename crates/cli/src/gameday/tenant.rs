//! Checks that a tenant cannot reach the guest's consoles, disks or CA in the infrastructure cluster.

use anyhow::{Context as _, Result, ensure};
use guestcluster_api::spec::GuestCluster;
use guestcluster_api::status::GuestClusterStatus;
use guestcluster_api::{labels, names};
use http::{Request, StatusCode};
use kube::{Api, Client};

use super::Options;
use super::guest::Guest;
use crate::connection::{Connection, interactive_client};

const SUBRESOURCES: &str = "apis/subresources.kubevirt.io/v1";

pub(super) async fn run(
    guest: &Guest,
    before: &GuestClusterStatus,
    connection: &Connection,
    options: &Options,
) -> Result<String> {
    let mut config = connection.config().await?;
    config.auth_info.impersonate.clone_from(&options.tenant);
    config.auth_info.impersonate_groups = Some(options.tenant_group.clone());
    let member = before.control_plane.machines.first();
    let member = member.context("the guest has no control plane")?;
    ensure_refused(guest, &member.name, interactive_client(config)?).await
}

pub(super) async fn ensure_refused(guest: &Guest, machine: &str, tenant: Client) -> Result<String> {
    // A misspelt name, or a user who may not impersonate, would be refused everything.
    let own = Api::<GuestCluster>::namespaced(tenant.clone(), &guest.namespace);
    own.get_metadata(&guest.name).await.context(
        "the tenant cannot read the GuestCluster, so refusals would prove nothing: check --tenant \
         and --tenant-group",
    )?;
    let url = |api, path: &str| format!("/{api}/namespaces/{}/{path}", guest.namespace);
    let get = |api, path: String| Request::get(url(api, &path));
    // Without a body nothing is created, but authorization comes first.
    let create = |api, plural| Request::post(url(api, plural));
    let (vmi, ca) = ("virtualmachineinstances", names::secrets::ca(&guest.name));
    let export = create("apis/export.kubevirt.io/v1beta1", "virtualmachineexports");
    let vm = create("apis/kubevirt.io/v1", "virtualmachines");
    let of_vmi = |name| get(SUBRESOURCES, format!("{vmi}/{machine}/{name}"));
    let own = format!("{}={}", labels::CLUSTER, guest.name);
    let (mut refused, mut allowed) = (Vec::new(), Vec::new());
    for (name, request) in [
        ("console", of_vmi("console")),
        ("VNC", of_vmi("vnc")),
        ("disks by Pod", create("api/v1", "pods")),
        ("disks by Job", create("apis/batch/v1", "jobs")),
        ("disks by Deployment", create("apis/apps/v1", "deployments")),
        ("exec", create("api/v1", "pods/gameday/exec")),
        ("disks by VM", vm),
        ("disks by export", export),
        (
            "all Secrets",
            get("api/v1", format!("secrets?labelSelector={own}")),
        ),
        ("CA Secret", get("api/v1", format!("secrets/{ca}"))),
    ] {
        let response = tenant.send(request.body(Vec::new().into())?).await?;
        let id = response.headers().get("audit-id");
        let id = id.and_then(|id| id.to_str().ok()).unwrap_or("no audit ID");
        match response.status() {
            StatusCode::FORBIDDEN => refused.push(format!("{name} ({id})")),
            status => allowed.push(format!("{name} ({id}, HTTP {})", status.as_u16())),
        }
    }
    ensure!(
        allowed.is_empty(),
        "the tenant was not refused {}: check its RoleBindings",
        allowed.join(", ")
    );
    Ok(format!("Refused {}", refused.join(", ")))
}
