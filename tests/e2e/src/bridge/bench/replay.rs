//! The baseline for creating 100 guests: sends only the writes that a first VM needs, copied from a
//! sample guest, while the operator is stopped.

use anyhow::{Context as _, Result};
use futures::{StreamExt as _, TryStreamExt as _};
use guestcluster_api::labels;
use guestcluster_api::spec::GuestCluster;
use kube::api::{ApiResource, DynamicObject, GroupVersionKind, Patch, PatchParams, PostParams};
use kube::config::{KubeConfigOptions, Kubeconfig};
use kube::runtime::WatchStreamExt as _;
use kube::runtime::watcher::{self, watcher};
use kube::{Api, Client, Config, ResourceExt as _};
use serde_json::{Value, json};

use super::fleet::{GUESTS, NAMESPACE, apply_guests, create_namespace, wait_for_vms};
use super::{Stack, vm_creation_times};
use crate::audit::Mark;
use crate::bench::Results;
use crate::cluster::Cluster;
use crate::env::{RELEASE, SYSTEM, TestEnv};
use crate::kubectl::kubectl;

/// As many as the operator reconciles at once in one namespace.
const CONCURRENCY: usize = 6;

/// When the VMs are created.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Order {
    /// Each as soon as its guest's other objects exist, as an operator would.
    Operator,
    /// After all other writes, so that KubeVirt's controllers do not compete with them.
    VmsLast,
}

impl Order {
    /// The prefix of the results.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Operator => "replay",
            Self::VmsLast => "vms-last",
        }
    }
}

/// Runs the benchmark.
pub async fn run(env: &TestEnv, results: &mut Results, order: Order) -> Result<()> {
    Stack::Native.start(env).await?;
    create_namespace(env).await?;
    apply_guests(env, GUESTS..GUESTS + 1).await?;
    wait_for_vms(env, 1).await?;
    Stack::Native.stop(env).await?;
    let sample = Sample::read(env, &format!("guest-{GUESTS}")).await?;
    println!("  {} writes for each guest", sample.objects.len() + 3);

    let mark = Mark::now(env)?;
    let others = watcher::Config::default().fields(&format!("metadata.name!={}", sample.name));
    let created = watcher(sample.guests(), others)
        .applied_objects()
        .try_filter(|guest| std::future::ready(guest.finalizers().is_empty()))
        .take(GUESTS);
    let prepared = created
        .map(|guest| async { sample.prepare(guest?, order).await })
        .buffer_unordered(CONCURRENCY)
        .try_collect::<Vec<_>>();
    let ((), guests) = tokio::try_join!(apply_guests(env, 0..GUESTS), prepared)?;
    futures::stream::iter(guests.iter().flatten())
        .map(|guest| sample.copy(&sample.vm, guest))
        .buffer_unordered(CONCURRENCY)
        .try_collect::<()>()
        .await?;
    let times = vm_creation_times(env, mark, NAMESPACE).await?;
    results.add(
        &format!("{}_first_vm_of_all_100_seconds", order.name()),
        *times.last().context("no VM")?,
    );
    Ok(())
}

/// What the operator wrote for one guest and its first machine.
struct Sample {
    /// Acts as the operator, so that the same admission policies run.
    client: Client,
    name: String,
    uid: String,
    status: Value,
    objects: Vec<Value>,
    vm: Value,
}

impl Sample {
    async fn read(env: &TestEnv, name: &str) -> Result<Self> {
        let guest = Cluster::new(env, NAMESPACE, name).get().await?;
        let selector = format!("{}={name}", labels::CLUSTER);
        let line = format!("-n {NAMESPACE} get secret,role,service,dv,vm -l {selector} -o json");
        let mut list: Value = serde_json::from_str(&kubectl(env, &line).await?)?;
        let mut objects: Vec<Value> = serde_json::from_value(list["items"].take())?;
        objects.retain(|object| {
            let machine = object["metadata"]["labels"][labels::MACHINE].as_str();
            machine.is_none_or(|machine| machine.ends_with("-cp-1"))
        });
        objects.iter_mut().for_each(remove_server_fields);
        let kubeconfig = Kubeconfig::read_from(env.infra()?.run_dir().kubeconfig())?;
        let options = KubeConfigOptions::default();
        let mut config = Config::from_custom_kubeconfig(kubeconfig, &options).await?;
        config.auth_info.impersonate = Some(format!("system:serviceaccount:{SYSTEM}:{RELEASE}"));
        Ok(Self {
            client: config.try_into()?,
            name: name.to_owned(),
            uid: guest.uid().context("the sample has no UID")?,
            status: json!(guest.status),
            vm: objects.pop().context("the sample has no objects")?,
            objects,
        })
    }

    fn guests(&self) -> Api<GuestCluster> {
        Api::namespaced(self.client.clone(), NAMESPACE)
    }

    /// Writes the finalizer, the status with the ordinals, and the objects. Returns the guest if its
    /// VM is left for later.
    async fn prepare(&self, guest: GuestCluster, order: Order) -> Result<Option<GuestCluster>> {
        let (name, params) = (guest.name_any(), PatchParams::default());
        let finalizer = Patch::Merge(json!({ "metadata": { "finalizers": [labels::FINALIZER] } }));
        self.guests().patch(&name, &params, &finalizer).await?;
        let status = Patch::Merge(json!({ "status": self.status }));
        self.guests().patch_status(&name, &params, &status).await?;
        for object in &self.objects {
            self.copy(object, &guest).await?;
        }
        match order {
            Order::Operator => self.copy(&self.vm, &guest).await.map(|()| None),
            Order::VmsLast => Ok(Some(guest)),
        }
    }

    async fn copy(&self, object: &Value, guest: &GuestCluster) -> Result<()> {
        let text = object.to_string().replace(&self.name, &guest.name_any());
        let text = text.replace(&self.uid, &guest.uid().unwrap_or_default());
        let object: DynamicObject = serde_json::from_str(&text)?;
        let kind = GroupVersionKind::try_from(object.types.as_ref().context("no kind")?)?;
        let resource = ApiResource::from_gvk(&kind);
        let api = Api::<DynamicObject>::namespaced_with(self.client.clone(), NAMESPACE, &resource);
        api.create(&PostParams::default(), &object).await?;
        Ok(())
    }
}

fn remove_server_fields(object: &mut Value) {
    let fields: [(&str, &[&str]); 4] = [
        ("", &["status"]),
        (
            "/metadata",
            &[
                "uid",
                "resourceVersion",
                "creationTimestamp",
                "generation",
                "finalizers",
            ],
        ),
        ("/spec", &["clusterIP", "clusterIPs"]),
        ("/spec/ports/0", &["nodePort"]),
    ];
    for (parent, keys) in fields {
        if let Some(parent) = object.pointer_mut(parent).and_then(Value::as_object_mut) {
            parent.retain(|key, _| !keys.contains(&key.as_str()));
        }
    }
}
