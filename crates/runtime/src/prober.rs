//! Probes a guest's API or an application five times a second, each time on a new connection. A
//! request fails after two seconds, but is awaited longer to tell slow from lost.

mod web;

use std::collections::BTreeSet;
use std::hash::{BuildHasher as _, RandomState};
use std::time::Duration;

use k8s_openapi::api::core::v1::ConfigMap;
use kube::api::{ListParams, ObjectMeta, Patch, PatchParams};
use kube::{Api, Client, Config, ResourceExt};
use tokio::sync::oneshot;
use tokio::task::{JoinError, JoinHandle, JoinSet};

use crate::client::connect;
use crate::clock::monotonic;

const PERIOD: Duration = Duration::from_millis(200);
const SLOW_AFTER: Duration = Duration::from_secs(2);
/// An overloaded guest responds well within this. A dead address never does.
const TIMEOUT: Duration = Duration::from_secs(45);
/// An etcd leader silently drops forwarded proposals during a leadership transfer, so even a
/// graceful member removal can cause this error.
const PROPOSAL_DROPPED: &str = "etcdserver: request timed out";

/// A running prober.
pub struct Prober {
    stop: oneshot::Sender<()>,
    task: JoinHandle<Outcome>,
}

/// One request.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Request {
    /// Time since the prober started.
    started: Duration,
    /// The ConfigMap that it creates.
    write: Option<String>,
    elapsed: Duration,
    error: Option<String>,
}

impl Request {
    fn has_failed(&self) -> bool {
        self.error.is_some() || self.elapsed > SLOW_AFTER
    }

    /// Whether the request reached the guest but took too long.
    fn is_slow(&self) -> bool {
        let error = self.error.as_ref();
        self.has_failed() && error.is_none_or(|error| error.contains(PROPOSAL_DROPPED))
    }

    fn describe(&self) -> String {
        let verb = if self.write.is_some() {
            "write"
        } else {
            "read"
        };
        let (started, elapsed) = (self.started.as_secs_f32(), self.elapsed.as_secs_f32());
        let reason = self.error.as_deref().unwrap_or("succeeded");
        format!("the {verb} at {started:.1} s ({reason} after {elapsed:.1} s)")
    }
}

/// The recorded requests.
#[derive(Debug)]
pub struct Outcome(Vec<Request>);

impl Outcome {
    /// Counts the sent and failed requests from `offset` on.
    pub fn since(&self, offset: Duration) -> (usize, usize) {
        let sent = || self.0.iter().filter(|request| request.started >= offset);
        (
            sent().count(),
            sent().filter(|request| request.has_failed()).count(),
        )
    }

    /// Keeps only the requests from `offset` on.
    #[must_use]
    pub fn after(self, offset: Duration) -> Self {
        let late = self
            .0
            .into_iter()
            .filter(|request| request.started >= offset);
        Self(late.collect())
    }

    /// Fails if a request was lost or none succeeded. Otherwise returns the number of slow requests.
    pub fn check_none_lost(&self) -> Result<usize, String> {
        let failed = self.0.iter().filter(|request| request.has_failed());
        let (slow, lost): (Vec<_>, Vec<_>) = failed.partition(|request| request.is_slow());
        let (sent, lost): (_, Vec<_>) = (
            self.0.len(),
            lost.into_iter().map(Request::describe).collect(),
        );
        if !lost.is_empty() {
            return Err(format!(
                "lost {} of {sent} requests: {}",
                lost.len(),
                lost.join(", ")
            ));
        }
        let succeeded = self.0.iter().any(|request| request.error.is_none());
        succeeded
            .then_some(slow.len())
            .ok_or_else(|| format!("none of {sent} requests succeeded"))
    }

    /// Counts the failed requests: first those whose connection was refused or reset, then those that
    /// were slow or timed out, and last those that got an error response.
    pub fn failures_by_kind(&self) -> [usize; 3] {
        let mut counts = [0; 3];
        for request in self.0.iter().filter(|request| request.has_failed()) {
            let error = request
                .error
                .as_deref()
                .unwrap_or("timed out")
                .to_lowercase();
            let mentions = |texts: &[&str]| texts.iter().any(|text| error.contains(text));
            let kind = if mentions(&["timed out", "timeout", "deadline"]) {
                1
            } else if mentions(&["os error", "closed", "eof"]) {
                0
            } else {
                2
            };
            counts[kind] += 1;
        }
        counts
    }

    /// Returns the longest gap between successful requests.
    pub fn longest_outage(&self) -> Duration {
        let mut all: Vec<_> = self.0.clone();
        all.sort();
        let end = all.last().map(|request| request.started);
        let succeeded = all.iter().filter(|request| !request.has_failed());
        let succeeded = succeeded.map(|request| request.started);
        let mut before = Duration::ZERO;
        let gaps = succeeded.chain(end).map(|started| {
            let gap = started.saturating_sub(before);
            before = started;
            gap
        });
        gaps.max().unwrap_or_default()
    }

    /// Returns the longest gap between successful writes. A full or stuck disk still serves reads.
    pub fn longest_write_outage(&self) -> Duration {
        let writes = self.0.iter().filter(|request| request.write.is_some());
        Self(writes.cloned().collect()).longest_outage()
    }

    /// Returns the 99th percentile of the time until a request succeeded or failed.
    pub fn p99(&self) -> Option<Duration> {
        let mut times: Vec<_> = self.0.iter().map(|request| request.elapsed).collect();
        times.sort();
        times.into_iter().nth_back(self.0.len() / 100)
    }

    fn acknowledged(&self) -> impl Iterator<Item = (&String, &Request)> {
        let succeeded = self.0.iter().filter(|request| request.error.is_none());
        succeeded.filter_map(|request| Some((request.write.as_ref()?, request)))
    }

    /// Counts the writes that succeeded, however slowly.
    pub fn acknowledged_writes(&self) -> usize {
        self.acknowledged().count()
    }

    /// Describes the acknowledged writes that the guest no longer has. A restore drops those after
    /// its backup.
    pub async fn lost_writes(&self, guest: Client) -> kube::Result<Vec<String>> {
        let stored = config_maps(guest)
            .list_metadata(&ListParams::default())
            .await?;
        let stored: BTreeSet<_> = stored.iter().map(ResourceExt::name_any).collect();
        let lost = self
            .acknowledged()
            .filter(|(name, _)| !stored.contains(*name));
        Ok(lost.map(|(_, request)| request.describe()).collect())
    }

    /// Describes the last failed request.
    pub fn last_failure(&self) -> Option<String> {
        let failed = self.0.iter().filter(|request| request.has_failed());
        failed.max().map(Request::describe)
    }
}

impl Prober {
    /// Starts probing an API, alternating writes and reads. Each write creates a ConfigMap of its own,
    /// so that no later one hides its loss.
    pub fn start(mut config: Config) -> Self {
        config.connect_timeout = Some(TIMEOUT);
        config.read_timeout = Some(TIMEOUT);
        config.default_retry = false;
        let run = RandomState::new().hash_one(());
        Self::spawn(move |number| {
            let name = format!("prober-{run:x}-{}", number / 2);
            let is_write = number.is_multiple_of(2);
            (
                is_write.then(|| name.clone()),
                send(config.clone(), name, is_write),
            )
        })
    }

    /// Starts probing a web server, which must answer with 200.
    pub fn http(host: String, port: u16, path: &'static str) -> Self {
        Self::spawn(move |_| (None, web::fetch(host.clone(), port, path)))
    }

    /// `request` takes a number, and returns the name that the request writes, if any, and the request.
    fn spawn<F, E>(request: impl Fn(u32) -> (Option<String>, F) + Send + 'static) -> Self
    where
        F: Future<Output = Result<(), E>> + Send + 'static,
        E: std::error::Error + 'static,
    {
        let (stop, stopped) = oneshot::channel();
        Self {
            stop,
            task: tokio::spawn(probe(request, stopped)),
        }
    }

    /// Stops probing and returns the results.
    pub async fn stop(self) -> Result<Outcome, JoinError> {
        let _ = self.stop.send(());
        self.task.await
    }
}

async fn probe<F, E>(
    request: impl Fn(u32) -> (Option<String>, F),
    mut stopped: oneshot::Receiver<()>,
) -> Outcome
where
    F: Future<Output = Result<(), E>> + Send + 'static,
    E: std::error::Error,
{
    let mut requests = JoinSet::new();
    let mut ticks = tokio::time::interval(PERIOD);
    let start = monotonic();
    let mut number = 0_u32;
    loop {
        tokio::select! {
            _ = ticks.tick() => {
                let started = start.elapsed();
                let (write, response) = request(number);
                number += 1;
                requests.spawn(async move {
                    let result = tokio::time::timeout(TIMEOUT, response).await;
                    let error = match result {
                        Ok(Ok(())) => None,
                        Ok(Err(error)) => Some(root_cause(&error)),
                        Err(_) => Some("timed out".to_owned()),
                    };
                    let elapsed = start.elapsed().saturating_sub(started);
                    Request { started, write, elapsed, error }
                });
            }
            _ = &mut stopped => break,
        }
    }
    Outcome(requests.join_all().await)
}

fn root_cause(error: &dyn std::error::Error) -> String {
    error.source().map_or_else(|| error.to_string(), root_cause)
}

fn config_maps(guest: Client) -> Api<ConfigMap> {
    Api::namespaced(guest, "default")
}

async fn send(config: Config, name: String, is_write: bool) -> kube::Result<()> {
    let api = config_maps(connect(&config)?);
    if !is_write {
        return api.get_opt(&name).await.map(drop);
    }
    let map = ConfigMap {
        metadata: ObjectMeta {
            name: Some(name.clone()),
            ..ObjectMeta::default()
        },
        ..ConfigMap::default()
    };
    let params = PatchParams::apply("prober");
    api.patch(&name, &params, &Patch::Apply(map))
        .await
        .map(drop)
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::*;

    fn request(elapsed: u64, error: Option<&str>) -> Request {
        Request {
            started: Duration::from_secs(1),
            write: None,
            elapsed: Duration::from_secs(elapsed),
            error: error.map(str::to_owned),
        }
    }

    #[tokio::test]
    async fn tells_lost_connections_from_error_responses() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let prober = Prober::http(
            "127.0.0.1".to_owned(),
            listener.local_addr().unwrap().port(),
            "/",
        );
        for response in ["HTTP/1.0 200 OK\r\n\r\n", "HTTP/1.0 503 No\r\n\r\n", ""] {
            let (mut stream, _) = listener.accept().await.unwrap();
            stream
                .read_exact(&mut [0; "GET / HTTP/1.0\r\n\r\n".len()])
                .await
                .unwrap();
            stream.write_all(response.as_bytes()).await.unwrap();
        }
        drop(listener);
        let outcome = prober.stop().await.unwrap();
        let [refused, _, other] = outcome.failures_by_kind();
        assert_eq!((refused, other), (outcome.0.len() - 2, 1));
    }

    #[test]
    fn reads_do_not_end_a_write_outage() {
        let requests = (0..=60_u64).map(|second| {
            let is_write = second.is_multiple_of(2);
            Request {
                started: Duration::from_secs(second),
                write: is_write.then(String::new),
                ..request(0, is_write.then_some("database space exceeded"))
            }
        });
        let outcome = Outcome(requests.collect());
        assert_eq!(outcome.longest_outage().as_secs(), 2);
        assert_eq!(outcome.longest_write_outage().as_secs(), 60);
    }

    #[test]
    fn p99_ignores_the_slowest_hundredth() {
        let p99 = |count| Outcome((1..=count).rev().map(|n| request(n, None)).collect()).p99();
        let seconds = [0, 1, 99, 100, 250].map(|count| p99(count).map(|time| time.as_secs()));
        assert_eq!(seconds, [None, Some(1), Some(99), Some(99), Some(248)]);
    }

    #[test]
    fn requests_may_be_slow_but_not_lost() {
        let passes = |count: usize, others: &[Request]| {
            let mut all = vec![request(0, None); count];
            all.extend_from_slice(others);
            Outcome(all).check_none_lost().is_ok()
        };
        let (slow, dropped) = (request(3, None), request(7, Some(PROPOSAL_DROPPED)));
        assert!(passes(20, &[]));
        assert!(
            passes(19, std::slice::from_ref(&slow)) && passes(19, std::slice::from_ref(&dropped))
        );
        assert!(passes(38, &[slow.clone(), dropped.clone()]));
        assert!(passes(0, &[slow]));
        assert!(!passes(0, &[dropped]) && !passes(0, &[]));
        assert!(!passes(1_000, &[request(10, Some("no answer"))]));
        assert!(!passes(1_000, &[request(0, Some("connection refused"))]));
    }
}
