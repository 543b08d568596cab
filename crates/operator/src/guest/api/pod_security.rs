//! Asks a guest's API server which workloads the `baseline` level would refuse.
//!
//! A dry run of the label that enforces it warns of a namespace's Pods, unless that level applies
//! already. A workload without Pods is created, in a dry run, in a namespace that warns.

use std::collections::BTreeSet;

use futures::{StreamExt, TryStreamExt, stream};
use guestcluster_planner::model::security::CHECK_NAMESPACE;
use http::header::{CONTENT_TYPE, WARNING};
use k8s_openapi::api::core::v1::Namespace;
use kube::api::{ListParams, ObjectList, Patch, PatchParams};
use kube::core::{DynamicObject, PartialObjectMeta, Request};
use kube::{Api, Client, ResourceExt};
use serde_json::{Value, json};

use super::GuestApi;
use super::list::{Lister, with_probe_timeout};
use crate::error::Error;

const ENFORCE: &str = "pod-security.kubernetes.io/enforce";
const WARN: &str = "pod-security.kubernetes.io/warn";
const LEVEL: &str = "baseline";
const PARALLEL: usize = 8;
const PAGE_SIZE: u32 = 500;
const MAX_WARNING_CHARS: usize = 200;

/// A kind's API and resource, and whether an object of it may lack Pods that it creates later.
type Kind = (&'static str, &'static str, fn(&Value) -> bool);

const KINDS: [Kind; 7] = [
    ("apis/batch/v1", "cronjobs", |_| true),
    ("apis/batch/v1", "jobs", |job| {
        job["spec"]["suspend"] == true
    }),
    ("apis/apps/v1", "deployments", has_no_replicas),
    ("apis/apps/v1", "statefulsets", has_no_replicas),
    ("apis/apps/v1", "daemonsets", |own| {
        own["status"]["currentNumberScheduled"] == 0
    }),
    ("apis/apps/v1", "replicasets", has_no_replicas),
    ("api/v1", "replicationcontrollers", has_no_replicas),
];

fn has_no_replicas(workload: &Value) -> bool {
    workload["spec"]["replicas"] == 0
}

/// A request whose answer warns of violations.
#[derive(Debug)]
struct DryRun {
    /// Precedes each violation in the result.
    subject: String,
    method: http::Method,
    path: String,
    body: String,
}

impl GuestApi<'_> {
    /// Returns entries such as `shop/agent-x7 (and 2 other pods): host namespaces`, or `None` until
    /// [`Self::label_check_namespace`] has run.
    pub async fn refused_workloads(&self, machines: usize) -> Result<Option<Vec<String>>, Error> {
        let client = &self.client().await?;
        let lister = Lister::new(self.calls, machines);
        let namespaces = with_probe_timeout(unlabelled_namespaces(client, &lister)).await?;
        let idle = with_probe_timeout(idle_workloads(client, &namespaces, self)).await?;
        if !idle.is_empty() && !self.is_check_namespace_ready(client).await? {
            return Ok(None);
        }
        let all: Vec<_> = namespaces
            .iter()
            .map(|name| enforce(name))
            .chain(idle)
            .collect();
        let answers = stream::iter(all).map(|run| self.violations(client, run));
        answers.buffered(PARALLEL).try_concat().await.map(Some)
    }

    /// Has Pod Security warn in the namespace of the dry runs.
    pub async fn label_check_namespace(&self) -> Result<(), Error> {
        let api = Api::<Namespace>::all(self.client().await?);
        let patch = Patch::Merge(json!({ "metadata": { "labels": { WARN: LEVEL } } }));
        let (params, call) = (
            PatchParams::default(),
            format!("label Namespace {CHECK_NAMESPACE}"),
        );
        let patched = api.patch_metadata(CHECK_NAMESPACE, &params, &patch);
        self.calls
            .with_timeout(call, patched)
            .await
            .map(drop)
            .map_err(Error::Guest)
    }

    /// Admission reads the label from a cache, so only a known violation shows that it counts.
    async fn is_check_namespace_ready(&self, client: &Client) -> Result<bool, Error> {
        let api = Api::<PartialObjectMeta<Namespace>>::all(client.clone());
        let namespace = self
            .calls
            .read(&api, CHECK_NAMESPACE)
            .await
            .map_err(Error::Guest)?;
        if namespace.is_none_or(|own| own.labels().get(WARN).is_none_or(|own| own != LEVEL)) {
            return Ok(false);
        }
        let pod = json!({ "hostPID": true, "containers": [{ "name": "c", "image": "none" }] });
        let template = json!({ "metadata": { "name": "check" }, "template": { "spec": pod } });
        let path = format!("/api/v1/namespaces/{CHECK_NAMESPACE}/podtemplates");
        let known = create("a PodTemplate".to_owned(), path, &template);
        if self.violations(client, known).await?.is_empty() {
            let cause =
                format!("Pod Security gives no warnings in the namespace {CHECK_NAMESPACE}");
            return Err(Error::Gone(cause));
        }
        Ok(true)
    }

    /// Tries twice, because one failure among thousands of calls would void the whole check.
    async fn violations(&self, client: &Client, run: DryRun) -> Result<Vec<String>, Error> {
        let call = format!("check {} in a dry run", run.subject.trim_end_matches('/'));
        let attempt = || self.calls.with_timeout(call.clone(), run.send(client));
        match attempt().await {
            Err(_) => attempt().await.map_err(Error::Guest),
            Ok(found) => Ok(found),
        }
    }
}

async fn unlabelled_namespaces(
    client: &Client,
    lister: &Lister<'_>,
) -> Result<BTreeSet<String>, Error> {
    let api = &Api::<Namespace>::all(client.clone());
    let params = ListParams::default()
        .labels(&format!("!{ENFORCE}"))
        .limit(PAGE_SIZE);
    let params = params.fields("metadata.name!=kube-system,status.phase=Active");
    let fetch = |params| async move {
        let page = api.list_metadata(&params).await?;
        Ok((
            page.iter().map(ResourceExt::name_any).collect(),
            page.metadata,
        ))
    };
    let names: Vec<String> = lister.list_all("list Namespaces", params, fetch).await?;
    Ok(names.into_iter().collect())
}

async fn idle_workloads(
    client: &Client,
    namespaces: &BTreeSet<String>,
    guest: &GuestApi<'_>,
) -> Result<Vec<DryRun>, Error> {
    // Workloads without Pods do not grow with the machines.
    let (lister, mut all) = (Lister::new(guest.calls, usize::MAX), Vec::new());
    for (api, resource, is_idle) in KINDS {
        let fetch = |params| async move {
            let request = Request::new(format!("/{api}/{resource}")).list(&params);
            let page: ObjectList<DynamicObject> = client
                .request(request.map_err(kube::Error::BuildRequest)?)
                .await?;
            let idle = page.items.into_iter().filter(|own| is_idle(&own.data));
            // A Deployment keeps its earlier templates in ReplicaSets.
            let idle =
                idle.filter(|own| resource != "replicasets" || own.owner_references().is_empty());
            let idle = idle.filter_map(|own| {
                let namespace = own.namespace().filter(|name| namespaces.contains(name))?;
                let subject = format!("{resource} {namespace}/{}", own.name_any());
                let path = format!("/{api}/namespaces/{CHECK_NAMESPACE}/{resource}");
                Some(create(subject, path, &copy(own, resource)))
            });
            Ok((idle.collect(), page.metadata))
        };
        let (call, params) = (
            format!("list {resource}"),
            ListParams::default().limit(PAGE_SIZE),
        );
        all.extend(lister.list_all(&call, params, fetch).await?);
    }
    Ok(all)
}

fn copy(mut workload: DynamicObject, resource: &str) -> Value {
    let mut spec = workload.data["spec"].take();
    // Its generated selector has the UID of the original.
    if resource == "jobs" {
        spec["manualSelector"] = json!(true);
    }
    json!({ "metadata": { "name": workload.name_any() }, "spec": spec })
}

fn create(subject: String, path: String, object: &Value) -> DryRun {
    DryRun {
        subject,
        method: http::Method::POST,
        path,
        body: object.to_string(),
    }
}

fn enforce(namespace: &str) -> DryRun {
    DryRun {
        subject: format!("{namespace}/"),
        method: http::Method::PATCH,
        path: format!("/api/v1/namespaces/{namespace}"),
        body: json!({ "metadata": { "labels": { ENFORCE: LEVEL } } }).to_string(),
    }
}

impl DryRun {
    async fn send(&self, client: &Client) -> kube::Result<Vec<String>> {
        let is_patch = self.method == http::Method::PATCH;
        let content = if is_patch {
            "application/merge-patch+json"
        } else {
            "application/json"
        };
        let request = http::Request::builder()
            .method(&self.method)
            .uri(format!("{}?dryRun=All", self.path))
            .header(CONTENT_TYPE, content)
            .body(self.body.clone().into_bytes().into());
        let response = client
            .send(request.map_err(kube::Error::HttpError)?)
            .await?;
        let (head, body) = response.into_parts();
        // The guest's own policies may refuse a copy. Pod Security has then warned already.
        let is_answer = match head.status.as_u16() {
            200..300 | 404 => true,
            400 | 403 | 422 => !is_patch,
            _ => false,
        };
        if !is_answer {
            let status = serde_json::from_slice(&body.collect_bytes().await?);
            return Err(status.map_or_else(kube::Error::SerdeError, kube::Error::Api));
        }
        let warnings = head.headers.get_all(WARNING).into_iter();
        Ok(self.violations_in(warnings.filter_map(|own| own.to_str().ok())))
    }

    /// A namespace's Pods follow a heading. Other warnings may come from the guest's webhooks.
    fn violations_in<'a>(&self, warnings: impl Iterator<Item = &'a str>) -> Vec<String> {
        let (mut found, mut follows_heading) = (Vec::new(), false);
        for warning in warnings {
            let text = warning
                .trim_start_matches("299 - ")
                .trim_matches('"')
                .replace("\\\"", "\"");
            let of_template = text
                .strip_prefix("would violate PodSecurity")
                .and_then(|rest| rest.find(": ").map(|start| &rest[start..]));
            if let Some(cause) = of_template.or(follows_heading.then_some(&text)) {
                found.push(format!("{}{cause:.MAX_WARNING_CHARS$}", self.subject));
            }
            follows_heading |= text.contains("violate the new PodSecurity");
        }
        found
    }
}
