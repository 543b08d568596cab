//! The namespace of a live check, and every request in it.

use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use guestcluster_api::spec::Image;
use guestcluster_runtime::error::is_absent;
use k8s_openapi::api::core::v1::{Event, Namespace, Pod};
use kube::api::{DeleteParams, DynamicObject, ListParams, LogParams, PostParams};
use kube::{Api, Client, ResourceExt};
use serde_json::{Value, json};

use super::manifests::{DATA_VOLUME, ROLE, SERVICE, VMI};
use super::verdicts::Report;
use crate::check::snapshot::items;
use crate::connection::{TypeName, dynamic, list, log};
use crate::progress::Progress;

pub struct Sandbox {
    pub namespace: String,
    client: Client,
    progress: Progress,
    timeout: Duration,
}

impl Sandbox {
    pub async fn create(client: &Client, timeout: Duration) -> Result<Self> {
        let mut namespace = Namespace::default();
        namespace.metadata.generate_name = Some("guestcluster-check-".to_owned());
        let created = Api::all(client.clone())
            .create(&PostParams::default(), &namespace)
            .await;
        Ok(Self {
            namespace: created
                .context("--live needs a namespace of its own")?
                .name_any(),
            client: client.clone(),
            progress: Progress::default(),
            timeout,
        })
    }

    pub async fn delete(&self, limit: Duration) -> Result<()> {
        let api = Api::<Namespace>::all(self.client.clone());
        let gone = self.progress.until(async || {
            match api.delete(&self.namespace, &DeleteParams::default()).await {
                Err(error) if is_absent(&error) => Ok(()),
                Err(error) => Err(error.into()),
                Ok(_) => bail!("waiting for the deletion of namespace {}", self.namespace),
            }
        });
        self.progress.within(limit, gone).await
    }

    fn api(&self, kind: TypeName<'_>) -> Api<DynamicObject> {
        dynamic(&self.client, Some(&self.namespace), kind)
    }

    pub async fn create_object(&self, object: &Value) -> Result<()> {
        let [version, kind] = ["apiVersion", "kind"].map(|key| text(&object[key]));
        let created = self
            .api((version, kind))
            .create(
                &PostParams::default(),
                &serde_json::from_value(object.clone())?,
            )
            .await;
        created
            .map(drop)
            .with_context(|| format!("cannot create a {kind}"))
    }

    /// CDI looks for them beside the DataVolume.
    pub async fn copy_credentials(&self, image: &Image, namespace: &str) -> Result<()> {
        for (kind, name) in [
            ("Secret", &image.pull_secret),
            ("ConfigMap", &image.ca_config_map),
        ] {
            let Some(name) = name else { continue };
            let original = dynamic(&self.client, Some(namespace), ("v1", kind))
                .get(name)
                .await;
            let original =
                original.with_context(|| format!("cannot read {kind} {namespace}/{name}"))?;
            let copy = json!({ "apiVersion": "v1", "kind": kind, "metadata": { "name": name }, "data": original.data["data"] });
            self.create_object(&copy).await?;
        }
        Ok(())
    }

    pub async fn start(&self, name: &str, objects: [Value; 3]) -> Result<(String, String)> {
        for object in &objects {
            self.create_object(object).await?;
        }
        self.wait_for_vm(name).await
    }

    pub async fn stop_vms(&self) -> Result<()> {
        let stopped = self.progress.until(async || {
            let (how, all) = (DeleteParams::default(), ListParams::default());
            self.api(VMI).delete_collection(&how, &all).await?;
            let launchers = list(self.pods(), Some(ROLE)).await?;
            ensure!(launchers.is_empty(), "the earlier VMs are stopping");
            Ok(())
        });
        self.progress.within(self.timeout, stopped).await
    }

    pub async fn wait_for_disk(&self, name: &str) -> Result<()> {
        self.wait_for_phase(DATA_VOLUME, name, "Succeeded")
            .await
            .map(drop)
    }

    /// Returns the VM's host and the address of its Pod.
    pub async fn wait_for_vm(&self, name: &str) -> Result<(String, String)> {
        let status = self.wait_for_phase(VMI, name, "Running").await?;
        let addresses = self
            .launcher(name)
            .await?
            .status
            .and_then(|status| status.pod_ips);
        let ipv4 = addresses
            .into_iter()
            .flatten()
            .find(|address| !address.ip.contains(':'));
        Ok((
            text(&status["nodeName"]).to_owned(),
            ipv4.context("the launcher Pod has no IPv4 address")?.ip,
        ))
    }

    async fn wait_for_phase(&self, kind: TypeName<'_>, name: &str, wanted: &str) -> Result<Value> {
        let reached = self.progress.until(async || {
            let status = self.api(kind).get(name).await?.data["status"].take();
            let phase = status["phase"].as_str().unwrap_or("new");
            let unmet = items(&status["conditions"]).filter(|c| {
                c["status"] == "False"
                    && !matches!(
                        text(&c["type"]),
                        "Ready" | "LiveMigratable" | "StorageLiveMigratable"
                    )
            });
            let mut parts = vec![phase];
            parts.extend(unmet.filter_map(|condition| condition["message"].as_str()));
            ensure!(phase == wanted, "{} {name} is {}", kind.1, parts.join(": "));
            Ok(status)
        });
        match self.progress.within(self.timeout, reached).await {
            Err(error) => match self
                .last_warning()
                .await
                .filter(|warning| !error.to_string().contains(warning))
            {
                Some(warning) => bail!("{error:#}. Last warning: {warning}"),
                None => Err(error),
            },
            status => status,
        }
    }

    /// A rejected or unschedulable helper Pod shows only in events.
    async fn last_warning(&self) -> Option<String> {
        let events = list(
            Api::<Event>::namespaced(self.client.clone(), &self.namespace),
            None,
        )
        .await
        .ok()?;
        let warnings = events
            .into_iter()
            .filter(|event| event.type_.as_deref() == Some("Warning"));
        let last = warnings
            .max_by_key(|event| event.last_timestamp.clone().or(event.creation_timestamp()))?;
        last.message
    }

    async fn launcher(&self, name: &str) -> Result<Pod> {
        let pods = list(self.pods(), Some(&format!("{ROLE}={name}"))).await?;
        // An earlier Pod may have run only to bind the disk.
        let mut launchers = pods.into_iter().filter(|pod| {
            !pod.annotations()
                .contains_key("kubevirt.io/ephemeral-provisioning")
        });
        launchers
            .next()
            .with_context(|| format!("VM {name} has no launcher Pod"))
    }

    fn pods(&self) -> Api<Pod> {
        Api::namespaced(self.client.clone(), &self.namespace)
    }

    /// Waits until the VM has reported `key`.
    pub async fn wait_for_report(&self, name: &str, key: &str) -> Result<Report> {
        let params = LogParams {
            container: Some("guest-console-log".to_owned()),
            tail_lines: Some(1000),
            ..LogParams::default()
        };
        let reported = self.progress.until(async || {
            let pod = self.launcher(name).await?.name_any();
            let report = Report::parse(&log(&self.pods(), &pod, &params).await?);
            ensure!(
                report.get(key).is_some(),
                "VM {name} is {}",
                report.get("step").unwrap_or("booting")
            );
            Ok(report)
        });
        self.progress.within(self.timeout, reported).await
    }

    pub async fn cluster_ip(&self, name: &str) -> Result<String> {
        Ok(text(&self.api(SERVICE).get(name).await?.data["spec"]["clusterIP"]).to_owned())
    }

    pub async fn load_balancer(&self, limit: Duration) -> Result<String> {
        let assigned = self.progress.until(async || {
            let service = self.api(SERVICE).get("balancer").await?;
            let ingress = &service.data["status"]["loadBalancer"]["ingress"][0];
            let address = ingress["ip"].as_str().or(ingress["hostname"].as_str());
            Ok(address
                .context("the LoadBalancer Service has no address")?
                .to_owned())
        });
        self.progress.within(limit, assigned).await
    }
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}
