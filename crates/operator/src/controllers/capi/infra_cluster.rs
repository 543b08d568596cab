//! Caches and writes for a cluster that runs VMs: the local cluster or an external one.

use guestcluster_api::labels;
use guestcluster_cluster_api::capi as names;
use guestcluster_cluster_api::serve::observed::Target;
use guestcluster_external_apis::core::{LauncherPod, SlimService};
use guestcluster_external_apis::kubevirt::{VirtualMachine, VirtualMachineInstance};
use guestcluster_runtime::apply::{self, Deleted, Writer};
use guestcluster_runtime::clock::monotonic;
use guestcluster_runtime::expectations::Expectations;
use guestcluster_runtime::store::{NamespacedName, Store};
use k8s_openapi::api::core::v1::Secret;
use kube::api::{ListParams, PropagationPolicy};
use kube::core::PartialObjectMeta;
use kube::{Api, Client};
use serde::Serialize;

use crate::cache::capi_stores::{Stores, Watches, unreadable};
use crate::cache::stores::is_behind;
use crate::error::Error;
use crate::infra_api::Namespaced;
use crate::secrets::SecretReader;

/// An infrastructure cluster. Clones share the stores.
#[derive(Clone)]
pub struct InfraCluster {
    client: Client,
    writer: Writer,
    expectations: Expectations,
    /// Default namespace for VMs. `None` means the KubevirtMachine's namespace.
    pub namespace: Option<String>,
    pub vms: Store<VirtualMachine>,
    pub vmis: Store<VirtualMachineInstance>,
    /// Empty for external clusters.
    pub launchers: Store<LauncherPod>,
    pub services: Store<SlimService>,
    pub secrets: Store<PartialObjectMeta<Secret>>,
    pub reader: SecretReader,
}

impl InfraCluster {
    /// Watches the management cluster.
    pub fn local(client: &Client, stores: &Stores, watches: &mut Watches, writer: &Writer) -> Self {
        let launchers = watches.owned(|w| w.labels(names::MACHINE_NAME));
        let secrets = stores.secrets.clone();
        Self::new(client, watches, writer, None, launchers, secrets)
    }

    /// Watches one namespace of an external cluster, where RBAC may not allow listing Pods.
    pub fn external(
        client: &Client,
        namespace: &str,
        watches: &mut Watches,
        writer: &Writer,
    ) -> Self {
        let secrets = watches.owned(|w| w.labels(labels::CAPI_CLUSTER));
        let launchers = watches.empty_store();
        let namespace = Some(namespace.to_owned());
        Self::new(client, watches, writer, namespace, launchers, secrets)
    }

    fn new(
        client: &Client,
        watches: &mut Watches,
        writer: &Writer,
        namespace: Option<String>,
        launchers: Store<LauncherPod>,
        secrets: Store<PartialObjectMeta<Secret>>,
    ) -> Self {
        let vms = watches.owned(|w| w.labels(names::MACHINE_NAME));
        let vmis = watches.owned(|w| w.labels(names::MACHINE_NAME));
        let services = watches.owned(|w| w.labels(labels::CAPI_CLUSTER));
        let expectations = Expectations::new()
            .with(&vms)
            .with(&vmis)
            .with(&services)
            .with(&secrets);
        Self {
            client: client.clone(),
            writer: writer.clone(),
            expectations,
            namespace,
            vms,
            vmis,
            launchers,
            services,
            secrets,
            reader: SecretReader::new(client.clone(), writer.clone()),
        }
    }

    /// Describes the first object of a Cluster that failed to deserialize.
    pub fn unreadable(&self, cluster: &NamespacedName) -> Option<String> {
        unreadable(&self.vms, cluster)
            .or_else(|| unreadable(&self.vmis, cluster))
            .or_else(|| unreadable(&self.launchers, cluster))
            .or_else(|| unreadable(&self.services, cluster))
    }

    /// Returns whether the stores lag behind our writes for a Cluster.
    pub fn is_behind(&self, key: &NamespacedName) -> bool {
        is_behind(&self.expectations, key)
    }

    pub fn forget(&self, key: &NamespacedName) {
        self.expectations.forget(key);
    }

    /// Checks that the cluster is reachable and allows listing VirtualMachines.
    pub async fn probe(&self) -> Result<(), Error> {
        let api: Api<VirtualMachine> = self.api(self.namespace.as_deref().unwrap_or_default());
        let params = ListParams::default().limit(1);
        let call = "list virtualmachines".to_owned();
        let result = self.writer.with_timeout(call, api.list(&params)).await;
        result.map(drop).map_err(Error::from)
    }

    pub async fn apply<K: Namespaced, P: Serialize>(
        &self,
        key: &NamespacedName,
        namespace: &str,
        body: &P,
    ) -> Result<(), Error> {
        let written = self.writer.apply(&self.api::<K>(namespace), body).await?;
        self.expectations.wrote(key, &written, monotonic());
        Ok(())
    }

    /// Creates an object unless it exists. Fails if the existing object has another owner.
    pub async fn create<K: Namespaced, P: Serialize>(
        &self,
        key: &NamespacedName,
        namespace: &str,
        body: &P,
    ) -> Result<(), Error> {
        let created = self.writer.create(&self.api::<K>(namespace), body).await?;
        self.expectations
            .wrote(key, &created.into_object(), monotonic());
        Ok(())
    }

    /// Deletes an object, with UID and resourceVersion preconditions.
    pub async fn delete<K: Namespaced>(
        &self,
        key: &NamespacedName,
        target: &Target,
    ) -> Result<(), Error> {
        let api = self.api::<K>(&target.namespace);
        let preconditions = apply::Target {
            name: &target.name,
            uid: &target.uid,
            resource_version: Some(&target.resource_version),
            propagation: PropagationPolicy::Foreground,
        };
        if let Deleted::Terminating(object) = self.writer.delete(&api, preconditions).await? {
            self.expectations.wrote(key, object.as_ref(), monotonic());
        }
        Ok(())
    }

    pub fn api<K: Namespaced>(&self, namespace: &str) -> Api<K> {
        Api::namespaced(self.client.clone(), namespace)
    }
}
