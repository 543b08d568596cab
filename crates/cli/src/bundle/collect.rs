//! Reads the content of a bundle. Only the GuestCluster must be readable.

use std::collections::BTreeMap;

use anyhow::Result;
use guestcluster_api::labels;
use guestcluster_runtime::error::is_absent;
use k8s_openapi::api::core::v1::Pod;
use kube::api::{DynamicObject, LogParams};
use kube::{Api, Client, ResourceExt};
use regex::Regex;
use serde::Serialize;
use serde_json::{Value, json};

use super::fields::{Fields, Scope};
use super::redact::Redactor;
use crate::connection::{TypeName, dynamic, list, server_error};
use crate::{check, describe, map, output};

const MAX_CONSOLES: usize = 50;
const MAX_LOG_LINES: i64 = 20_000;
const MAX_LOG_BYTES: i64 = 16 << 20;

/// The text of each file.
pub type Files = BTreeMap<String, String>;

struct Collector<'a> {
    client: &'a Client,
    namespace: &'a str,
    name: &'a str,
    redactor: Redactor,
    files: Files,
    /// Why each absent file could not be read.
    missing: BTreeMap<String, String>,
}

pub async fn files(client: &Client, namespace: &str, name: &str) -> Result<Files> {
    // Untyped, so that an object that this plugin cannot parse is reported too.
    let guests = dynamic(
        client,
        Some(namespace),
        ("guestcluster.dev/v1alpha1", "GuestCluster"),
    );
    let mut guest = json!(guests.get(name).await.map_err(server_error)?);
    let (fields, mut omitted) = (Fields::load()?, Vec::new());
    if let Some(spec) = guest.pointer_mut("/status/class/effectiveSpec")
        && let Some(text) = spec.as_str()
    {
        *spec = serde_json::from_str(text).unwrap_or_default();
    }
    let guest = fields.guest.copy(&guest, &mut omitted);
    let mut all = Collector {
        client,
        namespace,
        name,
        redactor: Redactor::new(&omitted, &guest)?,
        files: Files::new(),
        missing: BTreeMap::new(),
    };
    all.add("guestcluster.yaml", Ok(guest))?;
    let kubernetes = client
        .apiserver_version()
        .await
        .ok()
        .map(|info| info.git_version);
    all.add(
        "versions.yaml",
        Ok(json!({ "plugin": env!("CARGO_PKG_VERSION"), "kubernetes": kubernetes })),
    )?;
    all.add(
        "describe.yaml",
        describe::read(client, namespace, name).await,
    )?;
    all.add("map.yaml", map::of_guest(client, namespace, name).await)?;
    all.add("check.yaml", check::findings(client, namespace).await)?;
    for (file, kind) in &fields.objects {
        let objects = all.list((&kind.api_version, &kind.kind), kind.scope).await;
        all.add(
            &format!("objects/{file}.yaml"),
            objects.map(|objects| kind.fields.copy(&json!(objects), &mut Vec::new())),
        )?;
    }
    all.add_consoles().await;
    all.add_operator_logs().await?;
    all.add("missing.yaml", Ok(all.missing.clone()))?;
    Ok(all.files)
}

impl Collector<'_> {
    fn add(&mut self, file: &str, content: Result<impl Serialize>) -> Result<()> {
        if let Some(content) = self.note(file, content) {
            self.files.insert(
                file.to_owned(),
                output::yaml(&self.redactor.value(json!(content)))?,
            );
        }
        Ok(())
    }

    fn note<T>(&mut self, file: &str, result: Result<T>) -> Option<T> {
        result
            .map_err(|error| self.missing.insert(file.to_owned(), error.to_string()))
            .ok()
    }

    async fn list(&self, kind: TypeName<'_>, scope: Scope) -> Result<Vec<DynamicObject>> {
        let own = format!("{}={}", labels::CLUSTER, self.name);
        let (namespace, selector) = match scope {
            Scope::Guest => (Some(self.namespace), Some(&*own)),
            Scope::Namespace => (Some(self.namespace), None),
            Scope::Operator => (None, Some(check::OPERATOR)),
            Scope::Cluster => (None, None),
        };
        let mut objects = match list(dynamic(self.client, namespace, kind), selector).await {
            Err(error) if is_absent(&error) => Vec::new(),
            result => result.map_err(server_error)?,
        };
        if matches!(scope, Scope::Namespace) {
            objects.retain(|object| self.is_about_guest(object));
        }
        Ok(objects)
    }

    /// Events, backups and shared images lack the guest's label.
    fn is_about_guest(&self, object: &DynamicObject) -> bool {
        let subject = &object.data["involvedObject"];
        let guest = object
            .labels()
            .get(labels::CLUSTER)
            .map(String::as_str)
            .or(object.data["spec"]["clusterName"].as_str());
        match (guest, subject["name"].as_str()) {
            (Some(guest), _) => guest == self.name,
            (_, Some(name)) if subject["kind"] == "GuestCluster" => name == self.name,
            (_, Some(name)) => [self.name, "guest-image"]
                .iter()
                .any(|own| format!("-{name}").contains(&format!("-{own}-"))),
            _ => {
                object.labels().contains_key(labels::IMAGE)
                    || subject.is_null() && object.data["spec"]["hard"].is_object()
            }
        }
    }

    async fn add_consoles(&mut self) {
        let pods = self.list(("v1", "Pod"), Scope::Guest).await;
        let mut pods = self.note("consoles", pods).unwrap_or_default();
        pods.retain(|pod| {
            pod.labels()
                .get(labels::KUBEVIRT_APP)
                .is_some_and(|app| app == labels::KUBEVIRT_LAUNCHER)
        });
        // The control plane, then the newest workers.
        pods.sort_by_key(|pod| {
            (
                pod.labels().get(labels::ROLE).cloned(),
                std::cmp::Reverse(pod.creation_timestamp()),
            )
        });
        for pod in pods.iter().take(MAX_CONSOLES) {
            let file = format!("consoles/{}.log", pod.name_any());
            let log = self.log(pod, Some("guest-console-log"), false).await;
            if let Some(log) = self.note(&file, log) {
                self.files.insert(file, self.redactor.console(&log));
            }
        }
    }

    /// Keeps only the lines that name the guest, and panics: the others may be about other tenants.
    async fn add_operator_logs(&mut self) -> Result<()> {
        let own = regex::escape(&format!("{}/{}", self.namespace, self.name));
        let is_own = Regex::new(&format!(r"[^\w-]{own}[^\w-]|^thread .* panicked at"))?;
        let pods = self.list(("v1", "Pod"), Scope::Operator).await;
        for pod in self.note("operator", pods).unwrap_or_default() {
            let restarts = pod.data["status"]["containerStatuses"][0]["restartCount"].as_u64();
            for suffix in std::iter::once("").chain((restarts > Some(0)).then_some(".previous")) {
                let file = format!("operator/{}{suffix}.log", pod.name_any());
                let log = self
                    .log(
                        &pod,
                        pod.data["spec"]["containers"][0]["name"].as_str(),
                        !suffix.is_empty(),
                    )
                    .await;
                let Some(log) = self.note(&file, log) else {
                    continue;
                };
                let redact = |line: &str| match serde_json::from_str::<Value>(line) {
                    Ok(entry) => self.redactor.value(entry).to_string(),
                    Err(_) => self.redactor.text_log_entry(line),
                } + "\n";
                let text = log
                    .lines()
                    .filter(|line| is_own.is_match(line))
                    .map(redact)
                    .collect();
                self.files.insert(file, text);
            }
        }
        Ok(())
    }

    async fn log(
        &self,
        pod: &DynamicObject,
        container: Option<&str>,
        previous: bool,
    ) -> Result<String> {
        let params = LogParams {
            container: container.map(str::to_owned),
            previous,
            tail_lines: Some(MAX_LOG_LINES),
            limit_bytes: Some(MAX_LOG_BYTES),
            ..LogParams::default()
        };
        let pods =
            Api::<Pod>::namespaced(self.client.clone(), &pod.namespace().unwrap_or_default());
        crate::connection::log(&pods, &pod.name_any(), &params)
            .await
            .map_err(server_error)
    }
}
