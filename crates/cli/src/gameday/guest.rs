//! The disposable guest: its creation and its health.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::fmt::{self};
use std::hash::{BuildHasher as _, RandomState};
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, ensure};
use guestcluster_api::conditions::ConditionType;
use guestcluster_api::spec::{Deletion, GuestCluster};
use guestcluster_api::status::GuestClusterStatus;
use guestcluster_api::{labels, names};
use guestcluster_cluster_api::capi::KUBECONFIG_KEY;
use guestcluster_planner::model::resolved::ResolvedGuest;
use guestcluster_runtime::apply::Object;
use guestcluster_runtime::clock::monotonic;
use guestcluster_runtime::kubeconfig;
use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::api::core::v1::{ConfigMap, Secret};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::api::{Patch, PatchParams, PostParams};
use kube::{Api, Client, Config, Resource, ResourceExt};
use serde_json::{Value, json};

use super::faults::Injected;
use crate::connection::{explain, interactive_client, is_forbidden, list};
use crate::progress::Progress;

/// How many polls a new guest may stay Stalled.
const MAX_STALLED_POLLS: u32 = 30;
/// A ConfigMap in the guest that must survive every experiment.
const MARKER: &str = "gameday";

pub(super) struct Guest {
    pub client: Client,
    pub namespace: String,
    pub name: String,
    pub uid: String,
    /// Kinds of which an object may have been created.
    pub created_kinds: RefCell<BTreeSet<String>>,
    pub fault: RefCell<Option<Rc<Injected>>>,
    /// The edit that takes back an upgrade, once that has started.
    pub before_upgrade: RefCell<Option<Value>>,
    pub is_recreated: Cell<bool>,
    pub progress: Progress,
}

impl fmt::Display for Guest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.namespace, self.name)
    }
}

/// Returns the template without the settings that would outlast or disturb a game day.
pub(super) fn disposable(template: &GuestCluster, name: &str, checks_mtu: bool) -> GuestCluster {
    let mut cluster = GuestCluster::new(name, template.spec.clone());
    cluster
        .labels_mut()
        .insert(labels::GAMEDAY.to_owned(), name.to_owned());
    let spec = &mut cluster.spec;
    spec.deletion = Deletion::DISPOSABLE;
    (spec.paused, spec.hibernated) = (false, false);
    spec.restore = None;
    // A class may forbid the remaining fields.
    if spec.class_ref.is_none() {
        spec.network.mtu.verify |= checks_mtu;
        if let Some(backup) = &mut spec.backup {
            (backup.suspend, backup.before_upgrade) = (true, false);
        }
    }
    cluster
}

pub(super) fn condition(status: &GuestClusterStatus, type_: ConditionType) -> Result<&Condition> {
    let found = status
        .conditions
        .iter()
        .find(|condition| condition.type_ == type_.as_str());
    found.with_context(|| format!("the operator reports no condition {}", type_.as_str()))
}

impl Guest {
    pub async fn create(client: Client, template: &GuestCluster, checks_mtu: bool) -> Result<Self> {
        let (namespace, original) = (
            template.namespace().unwrap_or_default(),
            template.name_any(),
        );
        let api = Api::<GuestCluster>::namespaced(client.clone(), &namespace);
        ensure!(
            api.get_metadata_opt(&original)
                .await
                .map_err(explain::<GuestCluster>)?
                .is_none(),
            "GuestCluster {namespace}/{original} exists, and a copy could take its address or run \
             its add-ons: use a manifest with another name and endpoint"
        );
        ensure_own_endpoint(&client, template).await?;
        // With the template's name, the guest could take back an orphaned one.
        let name = format!(
            "gameday-{:06x}",
            RandomState::new().hash_one(&original) >> 40
        );
        let created = api
            .create(
                &PostParams::default(),
                &disposable(template, &name, checks_mtu),
            )
            .await;
        let created =
            created.with_context(|| format!("cannot create GuestCluster {namespace}/{name}"))?;
        Ok(Self {
            client,
            namespace,
            name,
            uid: created.uid().unwrap_or_default(),
            created_kinds: RefCell::new([GuestCluster::kind(&()).into_owned()].into()),
            fault: RefCell::default(),
            before_upgrade: RefCell::default(),
            is_recreated: Cell::default(),
            progress: Progress::default(),
        })
    }

    pub fn api<K: Resource<DynamicType = (), Scope = NamespaceResourceScope>>(&self) -> Api<K> {
        Api::namespaced(self.client.clone(), &self.namespace)
    }

    /// Applies an object with the game day's label.
    pub async fn apply<K: Object>(
        &self,
        api: &Api<K>,
        name: &str,
        mut object: Value,
    ) -> Result<()> {
        object["apiVersion"] = json!(K::api_version(&()));
        object["kind"] = json!(K::kind(&()));
        object["metadata"]["name"] = json!(name);
        object["metadata"]["labels"][labels::GAMEDAY] = json!(self.name);
        let kind = K::kind(&());
        // Recorded first, because an interrupted request may still succeed.
        self.created_kinds.borrow_mut().insert(kind.to_string());
        let applied = api
            .patch(
                name,
                &PatchParams::apply("kubectl-guestcluster"),
                &Patch::Apply(object),
            )
            .await;
        if applied.as_ref().is_err_and(is_forbidden) {
            self.created_kinds.borrow_mut().remove(&*kind);
        }
        applied
            .map(drop)
            .with_context(|| format!("cannot create {kind} {name}"))
    }

    pub async fn get(&self) -> Result<GuestCluster> {
        Ok(self.api().get(&self.name).await?)
    }

    pub async fn in_force(&self) -> Result<ResolvedGuest> {
        self.get().await.map(ResolvedGuest::new)
    }

    pub async fn edit(&self, spec: Value) -> Result<()> {
        let patch = Patch::Merge(json!({ "spec": spec }));
        let patched = self
            .api::<GuestCluster>()
            .patch(&self.name, &PatchParams::default(), &patch)
            .await;
        patched.map(drop).context("cannot edit the GuestCluster")
    }

    /// Fails unless the status reflects the current spec.
    pub async fn status(&self) -> Result<GuestClusterStatus> {
        let GuestCluster {
            metadata, status, ..
        } = self.get().await?;
        let status = status.filter(|status| status.observed_generation == metadata.generation);
        status.context("waiting for the operator")
    }

    pub async fn config(&self) -> Result<Config> {
        let name = names::secrets::kubeconfig(&self.name);
        let mut data = self
            .api::<Secret>()
            .get(&name)
            .await?
            .data
            .unwrap_or_default();
        let text = String::from_utf8(data.remove(KUBECONFIG_KEY).unwrap_or_default().0)?;
        kubeconfig::config(&text)
            .map_err(|reason| anyhow!("Secret {name} cannot be used: {reason}"))
    }

    /// Returns a new client for the guest, so that no connection predates a fault.
    pub async fn connect(&self) -> Result<Client> {
        Ok(interactive_client(self.config().await?)?)
    }

    pub async fn until<T>(&self, check: impl AsyncFnMut() -> Result<T>) -> Result<T> {
        self.progress.until(check).await
    }

    /// Sleeps, and names `what` as the cause of the wait.
    pub async fn hold(&self, what: &str, time: Duration) -> Result<()> {
        let started = monotonic();
        self.until(async || {
            ensure!(started.elapsed() >= time, "holding {what} for {time:?}");
            Ok(())
        })
        .await
    }

    pub async fn wait_until_created(&self) -> Result<String> {
        let mut stalled_polls = 0;
        let summary = self.until(async || {
            let status = self.status().await?;
            let stalled = condition(&status, ConditionType::Stalled)?;
            stalled_polls = if stalled.status == "True" {
                stalled_polls + 1
            } else {
                0
            };
            if stalled_polls > MAX_STALLED_POLLS {
                return Ok(Err(anyhow!("{}: {}", stalled.reason, stalled.message)));
            }
            ensure_settled(&status)?;
            Ok(Ok(condition(&status, ConditionType::Ready)?
                .message
                .clone()))
        });
        let summary = summary.await??;
        self.write_marker(MARKER).await?;
        Ok(summary)
    }

    /// Fails unless the guest is settled, and serves its original data through its endpoint.
    pub async fn ensure_healthy(&self) -> Result<()> {
        ensure_settled(&self.status().await?)?;
        ensure!(
            self.has_marker(MARKER).await?,
            "the guest has lost data: ConfigMap {MARKER} is gone"
        );
        Ok(())
    }

    pub async fn write_marker(&self, name: &str) -> Result<()> {
        self.until(async || {
            let maps = Api::<ConfigMap>::namespaced(self.connect().await?, "default");
            self.apply(&maps, name, json!({}))
                .await
                .map_err(guest_error)
        })
        .await
    }

    pub async fn has_marker(&self, name: &str) -> Result<bool> {
        let maps = Api::<ConfigMap>::namespaced(self.connect().await?, "default");
        Ok(maps.get_opt(name).await.map_err(guest_error)?.is_some())
    }
}

/// With another guest's host, the new machines would try to join that guest.
async fn ensure_own_endpoint(client: &Client, template: &GuestCluster) -> Result<()> {
    let endpoint = &template.spec.control_plane.endpoint;
    let Some(host) = &endpoint.host else {
        return Ok(());
    };
    let address = format!("{host}:{}", endpoint.port);
    let all = list(Api::<GuestCluster>::all(client.clone()), None).await;
    for other in all.map_err(explain::<GuestCluster>)? {
        let used = other
            .status
            .as_ref()
            .and_then(|status| status.endpoint.as_ref());
        ensure!(
            used != Some(&address),
            "{address} belongs to GuestCluster {}: change endpoint.host",
            other.name_any()
        );
    }
    Ok(())
}

/// Makes any error of the guest retryable: a starting API server briefly answers Forbidden.
pub(super) fn guest_error(error: impl Into<anyhow::Error>) -> anyhow::Error {
    anyhow!(
        "the guest's API does not answer at its endpoint: {}",
        error.into().root_cause()
    )
}

pub(super) fn ensure_settled(status: &GuestClusterStatus) -> Result<()> {
    for (type_, expected) in [
        (ConditionType::Ready, "True"),
        (ConditionType::Reconciling, "False"),
        (ConditionType::UpToDate, "True"),
    ] {
        let found = condition(status, type_)?;
        ensure!(
            found.status == expected,
            "{}: {}",
            found.reason,
            found.message
        );
    }
    Ok(())
}
