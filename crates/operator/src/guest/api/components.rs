//! Finds a system component of the guest that does not start.

use std::collections::BTreeSet;

use guestcluster_api::quoted::quote;
use guestcluster_planner::model::observed::Guest;
use k8s_openapi::api::core::v1::{ContainerStatus, Pod, PodStatus};
use kube::api::{ListParams, LogParams, ObjectMeta};
use kube::{Api, Client, Resource, ResourceExt};
use serde::Deserialize;

use super::GuestApi;
use crate::error::Error;
use crate::warning_events;

pub(super) const SYSTEM: &str = "kube-system";
const FLANNEL: &str = "kube-flannel";
/// Namespaces and label selectors. Each component needs the ones before it.
const COMPONENTS: [(&str, &str); 4] = [
    (SYSTEM, "tier=control-plane"),
    (FLANNEL, ""),
    (SYSTEM, "k8s-app=kube-proxy"),
    (SYSTEM, "k8s-app=kube-dns"),
];
/// A sample is enough, because a bad image or setting fails on every Node.
pub(super) const MAX_PODS: u32 = 30;
pub(super) const MAX_MESSAGE_CHARS: usize = 600;

#[derive(Resource, Deserialize, Clone, Debug)]
#[resource(inherit = Pod)]
struct SystemPod {
    metadata: ObjectMeta,
    #[serde(default)]
    status: PodStatus,
}

/// Why a component does not run.
#[derive(Debug, PartialEq)]
pub(crate) struct Failure {
    pub message: String,
    /// Equal for repeats of a crash, whose timestamps would otherwise rewrite status each time.
    pub key: String,
}

impl Failure {
    pub(super) fn new(cause: &str, log: &str) -> Self {
        let join = |log: &str| {
            cause
                .chars()
                .chain(log.chars())
                .take(MAX_MESSAGE_CHARS)
                .collect()
        };
        Self {
            message: join(log),
            key: join(&log.replace(|c: char| c.is_ascii_digit(), "")),
        }
    }
}

impl GuestApi<'_> {
    /// Describes the first component whose Pods fail or cannot be created.
    pub(crate) async fn component_failure(
        &self,
        guest: &Guest,
        has_flannel: bool,
    ) -> Result<Option<Failure>, Error> {
        let client = self.client().await?;
        let managed = COMPONENTS
            .into_iter()
            .filter(|(namespace, _)| has_flannel || *namespace != FLANNEL);
        let mut failure = None;
        for (namespace, selector) in managed {
            if failure.is_none() {
                failure = self.pod_failure(&client, namespace, selector).await?;
            }
        }
        if failure.is_none() && has_flannel && guest.nodes.values().any(|node| !node.ready) {
            failure = self.creation_failure(&client, FLANNEL, FLANNEL).await?;
        }
        if failure.is_none() && (guest.kube_proxy).is_some_and(|pods| pods.updated < pods.desired) {
            failure = self.creation_failure(&client, SYSTEM, "kube-proxy").await?;
        }
        Ok(failure)
    }

    /// Quotes why a DaemonSet cannot create its Pods.
    async fn creation_failure(
        &self,
        client: &Client,
        namespace: &str,
        name: &str,
    ) -> Result<Option<Failure>, Error> {
        let events = warning_events::list(client, self.calls, namespace).await;
        let rejected = events.map_err(Error::Guest)?.into_iter().find(|event| {
            event.reason.as_deref() == Some("FailedCreate")
                && event.involved_object.name.as_deref() == Some(name)
        });
        let message = rejected.and_then(|event| event.message);
        Ok(message
            .map(|text| Failure::new(&format!("Guest DaemonSet {name}: {}", quote(&text)), "")))
    }

    /// Returns the Nodes that have a mirror Pod of etcd, by the labels that kubeadm looks for.
    pub(crate) async fn etcd_pods(&self) -> Result<BTreeSet<String>, Error> {
        let api = Api::<Pod>::namespaced(self.client().await?, SYSTEM);
        let params = ListParams::default().labels("component=etcd,tier=control-plane");
        let params = params.limit(MAX_PODS);
        let pods = (self.calls).with_timeout("list Pods".to_owned(), api.list_metadata(&params));
        let pods = pods.await.map_err(Error::Guest)?.into_iter();
        let nodes = pods.filter_map(|pod| Some(pod.name_any().strip_prefix("etcd-")?.to_owned()));
        Ok(nodes.collect())
    }

    pub(super) async fn pod_failure(
        &self,
        client: &Client,
        namespace: &str,
        selector: &str,
    ) -> Result<Option<Failure>, Error> {
        let api = Api::<SystemPod>::namespaced(client.clone(), namespace);
        let params = ListParams::default().labels(selector).limit(MAX_PODS);
        let pods = self
            .calls
            .with_timeout("list Pods".to_owned(), api.list(&params))
            .await
            .map_err(Error::Guest)?;
        // A Pod that the kubelet evicted stays Failed after it is replaced.
        let mut live = pods
            .iter()
            .filter(|pod| pod.metadata.deletion_timestamp.is_none())
            .filter(|pod| pod.status.phase.as_deref() != Some("Failed"));
        let failing = live.find_map(|pod| {
            let lists = [
                &pod.status.init_container_statuses,
                &pod.status.container_statuses,
            ];
            let mut containers = lists.into_iter().flatten().flatten();
            containers
                .find_map(|container| Some((pod.name_any(), &container.name, cause(container)?)))
        });
        let Some((pod, container, cause)) = failing else {
            return Ok(None);
        };
        let api = Api::<Pod>::namespaced(client.clone(), namespace);
        let params = LogParams {
            container: Some(container.clone()),
            tail_lines: Some(5),
            ..LogParams::default()
        };
        // A container that never ran has no log.
        let log = self
            .calls
            .with_timeout(format!("read the log of {pod}"), api.logs(&pod, &params))
            .await;
        let line = log.as_deref().ok().and_then(telling_line);
        let log = line.map_or_default(|line| format!(": {}", quote(line)));
        let cause = format!("Guest Pod {namespace}/{pod} {cause}");
        Ok(Some(Failure::new(&cause, &log)))
    }
}

/// The last line may be another, because the runtime interleaves stdout and stderr in any order.
fn telling_line(tail: &str) -> Option<&str> {
    let lines = || tail.lines().map(str::trim).filter(|line| !line.is_empty());
    let is_error = |line: &&str| {
        let line = line.to_lowercase();
        ["error", "fail", "fatal", "panic"]
            .iter()
            .any(|word| line.contains(word))
    };
    lines().rfind(is_error).or_else(|| lines().next_back())
}

/// Returns why a container is not running, unless it is only starting or has completed.
fn cause(container: &ContainerStatus) -> Option<String> {
    let state = container.state.as_ref()?;
    let exited = match &state.waiting {
        Some(waiting) if waiting.reason.as_deref() == Some("CrashLoopBackOff") => {
            container.last_state.as_ref()?
        }
        Some(waiting) => {
            return Some(format!(
                "cannot start: {}",
                quote(waiting.message.as_ref()?)
            ));
        }
        None => state,
    };
    let code = exited.terminated.as_ref()?.exit_code;
    (code != 0).then(|| format!("exited with code {code}"))
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;
    use std::time::Duration;

    use guestcluster_runtime::apply::Writer;
    use http::{Request, Response};
    use kube::client::Body;
    use rstest::rstest;
    use serde_json::{Value, json};

    use super::*;
    use crate::guest::api::Connection;

    #[rstest]
    #[case::crash(json!({ "reason": "CrashLoopBackOff" }), "Guest Pod kube-flannel/p exited with code 1: «no br_netfilter»")]
    #[case::pull(json!({ "message": "no such image" }), "Guest Pod kube-flannel/p cannot start: «no such image»")]
    #[case::rejected(json!({ "reason": "PodInitializing" }), "Guest DaemonSet kube-flannel: «denied»")]
    #[tokio::test]
    async fn quotes_the_component(#[case] waiting: Value, #[case] expected: &str) {
        let container = json!({ "state": { "waiting": waiting }, "lastState": { "terminated": { "exitCode": 1 } } });
        let pod =
            json!({ "metadata": { "name": "p" }, "status": { "containerStatuses": [container] } });
        let killed = json!({ "state": { "terminated": { "exitCode": 137 } } });
        let status = json!({ "phase": "Failed", "containerStatuses": [killed] });
        let evicted = json!({ "metadata": { "name": "evicted" }, "status": status });
        let service = tower::service_fn(move |request: Request<Body>| {
            let list = |items: Value| json!({ "metadata": {}, "items": items }).to_string();
            let body = match request
                .uri()
                .path()
                .strip_prefix("/api/v1/namespaces/kube-flannel/")
            {
                Some("pods") => list(json!([evicted, pod])),
                Some("events") => list(
                    json!([{ "reason": "FailedCreate", "message": "denied", "involvedObject": { "name": FLANNEL } }]),
                ),
                Some(_) => "no br_netfilter\n".to_owned(),
                None => list(json!([])),
            };
            async move { Ok::<_, Infallible>(Response::new(Body::from(body.into_bytes()))) }
        });
        let api = GuestApi {
            connection: Connection::Client(Client::new(service, "default")),
            calls: &Writer::new("test", Duration::from_secs(60)),
        };
        let mut guest = Guest::default();
        guest.nodes.entry("not-ready".to_owned()).or_default();
        let failure = api.component_failure(&guest, true).await.unwrap().unwrap();
        assert!(failure.message.starts_with(expected), "{failure:?}");
        assert_eq!(api.component_failure(&guest, false).await.unwrap(), None);
    }

    #[rstest]
    #[case(
        "Error during parsing\nmaxprocs: Leaving\n",
        Some("Error during parsing")
    )]
    #[case("starting\nno br_netfilter\n\n", Some("no br_netfilter"))]
    #[case("\n", None)]
    fn prefers_the_last_error_to_the_last_line(#[case] tail: &str, #[case] expected: Option<&str>) {
        assert_eq!(telling_line(tail), expected);
    }

    #[rstest]
    #[case::later("p1 exited with code 1", "10:05:42 no route", true)]
    #[case::other_error("p1 exited with code 1", "10:05:42 denied", false)]
    #[case::other_code("p1 exited with code 2", "10:00:00 no route", false)]
    #[case::other_pod("p2 exited with code 1", "10:00:00 no route", false)]
    fn ignores_log_timestamps(#[case] cause: &str, #[case] log: &str, #[case] is_same: bool) {
        let previous = Failure::new("p1 exited with code 1", "10:00:00 no route");
        assert_eq!(Failure::new(cause, log).key == previous.key, is_same);
    }
}
