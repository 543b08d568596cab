//! Finds out why a component of the guest is stuck, by trying its writes as dry runs under its name.
//!
//! A kubelet or controller only logs a refused write, where neither we nor the tenant would see it.

mod writes;

use std::time::Duration;

use guestcluster_api::quoted::quote;
use guestcluster_planner::model::observed::Refusal;
use guestcluster_runtime::clock::monotonic;
use http::{Method, Request};
use kube::Client;
use serde_json::Value;

use crate::guest::patient;
use writes::{Change, Write};

const MAX_MESSAGE_CHARS: usize = 600;

/// Something that the guest's components should have done by now.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Symptom {
    /// This controller does not renew its Lease.
    NoLease(&'static str),
    /// This machine may join, but has no Node.
    NoNode(String),
    /// This Node is not ready, although its VM runs.
    NotReady(String),
    /// The Node with this name and UID has no mirror Pod of etcd.
    NoMirrorPod(String, String),
    /// The drained Node keeps the terminating Pod with this namespace and name.
    Terminating(String, String, String),
}

/// Returns the first write that the guest refuses, or delays beyond its component's patience.
pub(crate) async fn first_refusal(client: Client, symptoms: Vec<Symptom>) -> Option<Refusal> {
    let attempts = symptoms.iter().flat_map(|symptom| {
        let writes = writes::behind(symptom).into_iter();
        writes.map(async |write| {
            let answer = attempt(&client, &write).await?;
            Some(Refusal {
                message: format!(
                    "The guest does not let {}: {}",
                    write.purpose,
                    quote(&format!("{answer:.MAX_MESSAGE_CHARS$}"))
                ),
                blocks_joins: matches!(symptom, Symptom::NoNode(_) | Symptom::NotReady(_)),
            })
        })
    });
    // Side by side, because each may hang for half a minute.
    let answers = futures::future::join_all(attempts).await;
    answers.into_iter().flatten().next()
}

/// Returns the guest's objection. A write that could not be tried has none.
async fn attempt(client: &Client, write: &Write) -> Option<String> {
    let (method, path, body) = prepare(&patient::client(client.clone(), None), write).await?;
    let mut request = Request::builder()
        .method(method)
        .uri(format!("{path}?dryRun=All"))
        .header(http::header::CONTENT_TYPE, "application/json")
        .header("Impersonate-User", &write.user);
    for group in write.groups {
        request = request.header("Impersonate-Group", *group);
    }
    let request = request.body(body.to_string().into_bytes()).ok()?;
    let deadline = write.timeout.map(Duration::from_secs);
    let client = patient::client(client.clone(), deadline.map(|wait| monotonic() + wait));
    match client.request_text(request).await {
        // The object has changed or gone since it was read, or the API server is overloaded.
        Err(kube::Error::Api(status)) if !matches!(status.code, 404 | 409 | 429 | 503) => {
            Some(status.message)
        }
        _ => None,
    }
}

/// An update sends back the live object, so that no policy can object to a made-up one.
async fn prepare(client: &Client, write: &Write) -> Option<(Method, String, Value)> {
    let get = async |uri: String| {
        let request = Request::get(uri).body(Vec::new()).ok()?;
        client.request::<Value>(request).await.ok()
    };
    let collection = &write.collection;
    let first = async |query: &str, is_pending: fn(&Value) -> bool| {
        let list = get(format!("{collection}?{query}")).await?;
        let mut items = list["items"].as_array()?.iter();
        let object = items.find(|item| is_pending(item))?.clone();
        let name = object["metadata"]["name"].as_str()?.to_owned();
        Some((name, object))
    };
    let put = |name: &str, subresource: &str, object| {
        let path = format!("{collection}/{name}{subresource}");
        Some((Method::PUT, path, object))
    };
    match &write.change {
        Change::Create(object) => Some((Method::POST, collection.clone(), object.clone())),
        Change::Update(name, subresource) => put(
            name,
            subresource,
            get(format!("{collection}/{name}")).await?,
        ),
        Change::Ensure(name, object) => match get(format!("{collection}/{name}")).await {
            Some(live) => put(name, "", live),
            None => Some((Method::POST, collection.clone(), object.clone())),
        },
        Change::AnswerRequest(subresource) => {
            let query = format!("fieldSelector=spec.signerName={}&limit=100", writes::SIGNER);
            let (name, object) =
                first(&query, |own| own["status"]["certificate"].is_null()).await?;
            put(&name, subresource, object)
        }
        Change::Bind(node) => {
            let (name, _) = first("fieldSelector=spec.nodeName=&limit=1", |_| true).await?;
            let path = format!("{collection}/{name}/binding");
            Some((Method::POST, path, writes::binding(&name, node)))
        }
    }
}
