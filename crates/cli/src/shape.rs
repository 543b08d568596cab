//! The flags that describe a guest's machines and endpoint, for `create` and `check` alike.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result};
use clap::Args;
use guestcluster_api::spec::{GuestCluster, Toleration};
use kube::Resource;
use serde_json::{Value, json};

#[derive(Args, Clone, Default)]
pub struct Shape {
    /// Availability profile.
    #[arg(long, value_parser = ["Production", "Lab"])]
    pub profile: Option<String>,
    /// Where workloads run.
    #[arg(long, value_parser = ["Dedicated", "Converged"])]
    pub topology: Option<String>,
    /// Number of control-plane machines.
    #[arg(long, value_name = "COUNT")]
    pub control_plane_replicas: Option<u32>,
    /// A worker pool; SIZE is one of the class's. Repeatable. Default: general=3, or none
    /// with `--topology Converged`, which a Converged class needs too.
    #[arg(long, value_name = "[POOL=]COUNT[:SIZE]", value_parser = pool)]
    pub workers: Vec<Value>,
    /// vCPUs of each machine that runs workloads.
    #[arg(long, value_name = "COUNT")]
    pub cpu: Option<u32>,
    /// Memory of each machine that runs workloads, such as 16Gi.
    #[arg(long, value_name = "QUANTITY")]
    pub memory: Option<String>,
    /// Use no dedicated CPUs, for hosts without the CPU manager.
    #[arg(long)]
    pub shared_cpu: bool,
    /// StorageClass of the root disks.
    #[arg(long, value_name = "NAME")]
    pub storage_class: Option<String>,
    /// How the guest's API is exposed, such as LoadBalancer, NodePort or ClusterIP.
    #[arg(long, value_name = "TYPE")]
    pub endpoint_type: Option<String>,
    /// DNS name or IP address of the guest's API.
    #[arg(long, value_name = "HOST")]
    pub endpoint_host: Option<String>,
    /// Port of the guest's API.
    #[arg(long, value_name = "PORT")]
    pub endpoint_port: Option<u16>,
    /// Annotation of the API's Service, as for a load balancer that assigns addresses on request. Repeatable.
    #[arg(long, value_name = "KEY=VALUE", value_parser = annotation)]
    pub endpoint_annotation: Vec<(String, String)>,
    /// CIDR of the guest's Pods, which must not overlap those of the infrastructure.
    #[arg(long, value_name = "CIDR")]
    pub pod_cidr: Option<String>,
    /// CIDR of the guest's Services, likewise.
    #[arg(long, value_name = "CIDR")]
    pub service_cidr: Option<String>,
    /// A taint of the hosts that all machines tolerate. Repeatable.
    #[arg(long, value_name = "KEY[=VALUE][:EFFECT]", value_parser = toleration)]
    pub toleration: Vec<Toleration>,
}

fn pool(text: &str) -> Result<Value> {
    let (name, rest) = text.split_once('=').unwrap_or(("general", text));
    let (count, size) = rest
        .split_once(':')
        .map_or((rest, None), |(count, size)| (count, Some(size)));
    let replicas: u32 = count
        .parse()
        .context("expected a pool such as 3, gpu=2 or gpu=2:large")?;
    Ok(json!({ "name": name, "replicas": replicas, "size": size }))
}

fn annotation(text: &str) -> Result<(String, String)> {
    let (key, value) = text.split_once('=').context("expected KEY=VALUE")?;
    Ok((key.to_owned(), value.to_owned()))
}

fn toleration(text: &str) -> Result<Toleration> {
    let split = |text: &str, separator| {
        let mut parts = text.splitn(2, separator).map(str::to_owned);
        (parts.next().unwrap_or_default(), parts.next())
    };
    let (taint, effect) = split(text, ':');
    let (key, value) = split(&taint, '=');
    anyhow::ensure!(
        !key.is_empty(),
        "expected a taint such as dedicated=vms:NoSchedule"
    );
    let operator = value.is_none().then(|| "Exists".to_owned());
    Ok(Toleration {
        key: Some(key),
        operator,
        value,
        effect,
    })
}

impl Shape {
    pub fn has_load_balancer(&self) -> bool {
        self.endpoint_type
            .as_ref()
            .is_none_or(|type_| type_ == "LoadBalancer")
    }

    pub fn annotations(&self) -> BTreeMap<String, String> {
        self.endpoint_annotation.iter().cloned().collect()
    }

    fn is_converged(&self) -> bool {
        self.topology.as_deref() == Some("Converged")
    }

    fn pools(&self) -> Vec<Value> {
        if self.workers.is_empty() && !self.is_converged() {
            return vec![json!({ "name": "general", "replicas": 3 })];
        }
        self.workers.clone()
    }

    /// Returns a GuestCluster with a null for each unset field.
    pub fn manifest(&self, namespace: Option<&str>, name: &str) -> Value {
        let machine = |runs_workloads: bool| {
            json!({
                "cpu": self.cpu.filter(|_| runs_workloads),
                "memory": self.memory.as_ref().filter(|_| runs_workloads),
                "dedicatedCPU": self.shared_cpu.then_some(false),
                "rootDisk": { "storageClassName": self.storage_class },
            })
        };
        let (mut workers, placement) = (self.pools(), json!({ "tolerations": self.toleration }));
        for pool in &mut workers {
            pool["machine"] = machine(true);
            pool["placement"] = placement.clone();
        }
        json!({
            "apiVersion": GuestCluster::api_version(&()),
            "kind": GuestCluster::kind(&()),
            "metadata": { "name": name, "namespace": namespace },
            "spec": {
                "classRef": null,
                "version": null,
                "image": null,
                "profile": self.profile,
                "topology": self.topology,
                "network": { "podCIDR": self.pod_cidr, "serviceCIDR": self.service_cidr },
                "controlPlane": {
                    "replicas": self.control_plane_replicas,
                    "machine": machine(self.is_converged()),
                    "placement": placement,
                    "endpoint": {
                        "type": self.endpoint_type, "host": self.endpoint_host,
                        "port": self.endpoint_port, "annotations": self.annotations(),
                    },
                },
                "workers": workers,
            },
        })
    }

    /// A class would otherwise win over a flag that has the schema's default value.
    pub fn explicit_fields(&self) -> Vec<String> {
        let workers = self.pools();
        let mut fields = vec![
            ("profile".to_owned(), self.profile.is_some()),
            ("topology".to_owned(), self.topology.is_some()),
            ("network.podCIDR".to_owned(), self.pod_cidr.is_some()),
            (
                "network.serviceCIDR".to_owned(),
                self.service_cidr.is_some(),
            ),
            (
                "controlPlane.endpoint.type".to_owned(),
                self.endpoint_type.is_some(),
            ),
            (
                "controlPlane.endpoint.port".to_owned(),
                self.endpoint_port.is_some(),
            ),
        ];
        let pools = workers
            .iter()
            .filter_map(|pool| Some(format!("workers[{}]", pool["name"].as_str()?)));
        for pool in pools.chain(self.is_converged().then(|| "controlPlane".to_owned())) {
            fields.push((format!("{pool}.machine.cpu"), self.cpu.is_some()));
            fields.push((format!("{pool}.machine.memory"), self.memory.is_some()));
        }
        fields
            .into_iter()
            .filter_map(|(path, is_set)| is_set.then_some(path))
            .collect()
    }
}

/// Removes nulls and empty containers. Returns whether anything is left.
pub fn prune(value: &mut Value) -> bool {
    match value {
        Value::Object(fields) => {
            fields.retain(|_, field| prune(field));
            !fields.is_empty()
        }
        Value::Array(items) => {
            items.retain_mut(prune);
            !items.is_empty()
        }
        scalar => !scalar.is_null(),
    }
}
