//! Competing candidates on an in-memory Lease, with paused time.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use kube::core::Status;
use kube::core::response::reason;
use proptest::prelude::*;
use tokio::task::JoinHandle;

use super::*;

/// What the network does to a request.
#[derive(Clone, Copy, Debug)]
enum Delivery {
    /// Request and response delays, in milliseconds.
    Answered(u64, u64),
    /// The request is dropped.
    Lost,
    /// The request arrives after the delay, and the response is dropped.
    Unanswered(u64),
}

/// A fake API server with one Lease.
#[derive(Debug, Default)]
struct Server {
    lease: Option<Lease>,
    version: u64,
}

impl Server {
    fn store(&mut self, mut lease: Lease) -> Lease {
        self.version += 1;
        lease.metadata.resource_version = Some(self.version.to_string());
        self.lease = Some(lease.clone());
        lease
    }

    fn create(&mut self, lease: Lease) -> kube::Result<Lease> {
        match self.lease {
            Some(_) => Err(failure(reason::ALREADY_EXISTS, 409)),
            None => Ok(self.store(lease)),
        }
    }

    fn replace(&mut self, lease: Lease) -> kube::Result<Lease> {
        let version = |lease: &Lease| lease.metadata.resource_version.clone();
        match &self.lease {
            None => Err(failure(reason::NOT_FOUND, 404)),
            Some(held) if version(held) == version(&lease) => Ok(self.store(lease)),
            Some(_) => Err(failure(reason::CONFLICT, 409)),
        }
    }
}

fn failure(reason: &str, code: u16) -> kube::Error {
    kube::Error::Api(Status::failure("", reason).with_code(code).boxed())
}

/// A client whose requests follow a script of deliveries.
#[derive(Clone, Debug)]
struct FakeClient {
    server: Arc<Mutex<Server>>,
    deliveries: Arc<Mutex<Vec<Delivery>>>,
}

impl FakeClient {
    fn new(server: &Arc<Mutex<Server>>, deliveries: Vec<Delivery>) -> Self {
        Self {
            server: Arc::clone(server),
            deliveries: Arc::new(Mutex::new(deliveries)),
        }
    }

    /// Spawns the request, so that it takes effect even if the caller times out.
    async fn request<T: Send + 'static>(
        &self,
        handle: impl FnOnce(&mut Server) -> kube::Result<T> + Send + 'static,
    ) -> kube::Result<T> {
        let delivery = self
            .deliveries
            .lock()
            .unwrap()
            .pop()
            .unwrap_or(Delivery::Answered(10, 10));
        let server = Arc::clone(&self.server);
        let effect = |delay: u64| -> JoinHandle<kube::Result<T>> {
            tokio::spawn(async move {
                tokio::time::sleep(Duration::from_millis(delay)).await;
                handle(&mut server.lock().unwrap())
            })
        };
        match delivery {
            Delivery::Answered(before, after) => {
                let response = effect(before).await.unwrap();
                tokio::time::sleep(Duration::from_millis(after)).await;
                response
            }
            Delivery::Lost => std::future::pending().await,
            Delivery::Unanswered(before) => {
                drop(effect(before));
                std::future::pending().await
            }
        }
    }
}

impl LeaseApi for FakeClient {
    async fn get(&self) -> kube::Result<Option<Lease>> {
        self.request(|server| Ok(server.lease.clone())).await
    }

    async fn create(&self, lease: &Lease) -> kube::Result<Lease> {
        let lease = lease.clone();
        self.request(|server| server.create(lease)).await
    }

    async fn replace(&self, lease: &Lease) -> kube::Result<Lease> {
        let lease = lease.clone();
        self.request(|server| server.replace(lease)).await
    }
}

type Running = (
    watch::Receiver<Leadership>,
    JoinHandle<Result<(), LeaseError>>,
);

fn candidate(
    identity: &str,
    client: FakeClient,
    shutdown: impl Future<Output = ()> + Send + 'static,
) -> Running {
    let me = Candidate {
        identity: identity.to_owned(),
        timing: Timing::default(),
    };
    let (elector, leadership) = Elector::new(client, me).unwrap();
    (leadership, tokio::spawn(elector.run(shutdown)))
}

fn forever() -> std::future::Pending<()> {
    std::future::pending()
}

async fn seconds(seconds: u64) {
    tokio::time::sleep(Duration::from_secs(seconds)).await;
}

fn leads(leadership: &watch::Receiver<Leadership>) -> bool {
    leadership.borrow().remaining(monotonic()) > Duration::ZERO
}

#[tokio::test(start_paused = true)]
async fn leader_always_has_ten_seconds_left() {
    let server = Arc::default();
    let (leadership, _task) = candidate("a", FakeClient::new(&server, Vec::new()), forever());
    assert!(until_leading(&leadership).await);
    for _ in 0..600 {
        tokio::time::sleep(Duration::from_millis(100)).await;
        assert!(
            leadership
                .borrow()
                .allows(monotonic(), Duration::from_secs(10))
        );
    }
}

#[tokio::test(start_paused = true)]
async fn standby_suspects_a_dead_leader_long_before_it_takes_over() {
    let server = Arc::default();
    let (a, task) = candidate("a", FakeClient::new(&server, Vec::new()), forever());
    assert!(until_leading(&a).await);
    let (b, _task) = candidate("b", FakeClient::new(&server, Vec::new()), forever());
    seconds(30).await;
    task.abort();
    seconds(9).await;
    assert!(matches!(
        *b.borrow(),
        Leadership::Standby {
            is_overdue: true,
            ..
        }
    ));
}

#[tokio::test(start_paused = true)]
async fn standby_takes_over_after_release() {
    let server = Arc::default();
    let (a, task) = candidate("a", FakeClient::new(&server, Vec::new()), seconds(60));
    assert!(until_leading(&a).await);
    let (b, _task) = candidate("b", FakeClient::new(&server, Vec::new()), forever());
    seconds(30).await;
    assert_eq!(
        *b.borrow(),
        Leadership::Standby {
            leader: Some("a".to_owned()),
            is_overdue: false,
        }
    );
    task.await.unwrap().unwrap();
    assert_eq!(*a.borrow(), Leadership::Over);
    let freed = monotonic();
    assert!(until_leading(&b).await);
    assert!(monotonic() - freed <= Timing::default().retry + Duration::from_secs(1));
    let transitions = server
        .lock()
        .unwrap()
        .lease
        .clone()
        .unwrap()
        .spec
        .unwrap()
        .lease_transitions;
    assert_eq!(transitions, Some(1));
}

#[tokio::test(start_paused = true)]
async fn standby_waits_for_expiry_after_crash() {
    let server = Arc::default();
    let (a, task) = candidate("a", FakeClient::new(&server, Vec::new()), forever());
    assert!(until_leading(&a).await);
    let (b, _task) = candidate("b", FakeClient::new(&server, Vec::new()), forever());
    seconds(10).await;
    task.abort();
    let died = monotonic();
    assert!(until_leading(&b).await);
    let waited = monotonic() - died;
    assert!(waited > Timing::default().deadline, "{waited:?}");
    assert!(
        waited < Timing::default().duration + Duration::from_secs(9),
        "{waited:?}"
    );
}

#[tokio::test(start_paused = true)]
async fn leader_exits_at_deadline_without_renewal() {
    let server = Arc::default();
    // Popped from the end: a read and a create succeed, then every request is lost.
    let mut deliveries = vec![Delivery::Lost; 50];
    deliveries.extend([Delivery::Answered(0, 0); 2]);
    let (leadership, task) = candidate("a", FakeClient::new(&server, deliveries), forever());
    assert!(until_leading(&leadership).await);
    let start = monotonic();
    assert!(matches!(task.await.unwrap(), Err(LeaseError::Expired(_))));
    assert_eq!(monotonic() - start, Timing::default().deadline);
    assert_eq!(*leadership.borrow(), Leadership::Over);
}

#[tokio::test(start_paused = true)]
async fn slow_response_does_not_extend_leadership() {
    let server = Arc::default();
    // Popped from the end: a read, a create, and a renewal whose response takes 4.9 s.
    let deliveries = vec![
        Delivery::Answered(0, 4_900),
        Delivery::Answered(0, 0),
        Delivery::Answered(0, 0),
    ];
    let (leadership, _task) = candidate("a", FakeClient::new(&server, deliveries), forever());
    assert!(until_leading(&leadership).await);
    let mut leadership = leadership;
    leadership.mark_unchanged();
    leadership.changed().await.unwrap();
    let left = leadership.borrow().remaining(monotonic());
    assert_eq!(left, Duration::from_millis(20_100));
}

#[tokio::test(start_paused = true)]
async fn leader_exits_if_lease_is_taken() {
    let server: Arc<Mutex<Server>> = Arc::default();
    let (leadership, task) = candidate("a", FakeClient::new(&server, Vec::new()), forever());
    assert!(until_leading(&leadership).await);
    {
        let mut server = server.lock().unwrap();
        let mut lease = server.lease.clone().unwrap();
        lease.spec.as_mut().unwrap().holder_identity = Some("thief".to_owned());
        server.store(lease);
    }
    let lost = task.await.unwrap();
    assert!(matches!(lost, Err(LeaseError::Lost(Some(thief))) if thief == "thief"));
}

#[tokio::test(start_paused = true)]
async fn leader_tolerates_unrelated_edits() {
    let server: Arc<Mutex<Server>> = Arc::default();
    let (leadership, _task) = candidate("a", FakeClient::new(&server, Vec::new()), forever());
    assert!(until_leading(&leadership).await);
    for _ in 0..10 {
        seconds(3).await;
        let mut server = server.lock().unwrap();
        let lease = server.lease.clone().unwrap();
        server.store(lease);
    }
    assert!(leads(&leadership));
}

/// Popped from the end: `fast` requests at once, then each takes 10 s.
fn slow_after(fast: usize) -> Vec<Delivery> {
    let mut deliveries = vec![Delivery::Answered(5_000, 5_050); 100];
    deliveries.extend(vec![Delivery::Answered(10, 10); fast]);
    deliveries
}

#[rstest::rstest]
#[case::from_the_start(0)]
#[case::suddenly(5)]
#[tokio::test(start_paused = true)]
async fn leader_outlasts_a_slow_api_server(#[case] fast: usize) {
    let server = Arc::default();
    let (a, _task) = candidate("a", FakeClient::new(&server, slow_after(fast)), forever());
    seconds(25).await;
    let (b, _task) = candidate("b", FakeClient::new(&server, Vec::new()), forever());
    for second in 0..600 {
        assert!(leads(&a) && !leads(&b), "after {second} s");
        let has_time_to_write = a.borrow().allows(monotonic(), Duration::from_secs(15));
        assert!(second < 30 || has_time_to_write, "after {second} s");
        seconds(1).await;
    }
    // The script ends, and requests are fast again.
    seconds(600).await;
    let spec = server.lock().unwrap().lease.clone().unwrap().spec.unwrap();
    assert!(leads(&a));
    assert_eq!(spec.lease_duration_seconds, Some(30));
}

#[tokio::test(start_paused = true)]
async fn unanswered_return_to_the_short_term_ends_the_long_one() {
    let server: Arc<Mutex<Server>> = Arc::default();
    let client = FakeClient::new(&server, vec![Delivery::Answered(0, 10_000)]);
    let (a, _task) = candidate("a", client, forever());
    assert!(until_leading(&a).await);
    let term = || {
        let spec = server.lock().unwrap().lease.clone().unwrap().spec;
        Duration::from_secs(
            spec.unwrap()
                .lease_duration_seconds
                .unwrap()
                .unsigned_abs()
                .into(),
        )
    };
    assert!(term() > Timing::default().duration);
    // Each renewal lands 10 ms before its response arrives.
    for _ in 0..40_000 {
        assert!(a.borrow().remaining(monotonic()) < term());
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    assert_eq!(term(), Timing::default().duration);
}

#[test]
fn rejects_inconsistent_timing() {
    let timing = Timing {
        deadline: Duration::from_secs(30),
        ..Timing::default()
    };
    let me = Candidate {
        identity: "a".to_owned(),
        timing,
    };
    let client = FakeClient::new(&Arc::default(), Vec::new());
    assert!(matches!(
        Elector::new(client, me),
        Err(LeaseError::Timing(_))
    ));
}

fn delivery() -> impl Strategy<Value = Delivery> {
    prop_oneof![
        6 => (0..100_u64, 0..100_u64).prop_map(|(before, after)| Delivery::Answered(before, after)),
        3 => (0..1_000_u64, 0..3_900_u64).prop_map(|(before, after)| Delivery::Answered(before, after)),
        3 => Just(Delivery::Lost),
        2 => (0..20_000_u64).prop_map(Delivery::Unanswered),
    ]
}

/// One candidate's lifetime and network faults.
#[derive(Clone, Debug)]
struct Scenario {
    starts_after: u64,
    runs_for: u64,
    crashes: bool,
    deliveries: Vec<Delivery>,
}

fn scenario() -> impl Strategy<Value = Scenario> {
    // Faults come in runs, like real outages.
    let deliveries = prop::collection::vec((delivery(), 1..12_usize), 0..10);
    (0..120_u64, 1..300_u64, any::<bool>(), deliveries).prop_map(
        |(starts_after, runs_for, crashes, runs)| {
            let run = |(delivery, times)| std::iter::repeat_n(delivery, times);
            Scenario {
                starts_after,
                runs_for,
                crashes,
                deliveries: runs.into_iter().flat_map(run).collect(),
            }
        },
    )
}

/// Has almost no margin, so that a timer started at the wrong moment fails the test.
const TIGHT: Timing = Timing {
    duration: Duration::from_secs(10),
    deadline: Duration::from_millis(9_900),
    retry: Duration::from_secs(2),
    request: Duration::from_secs(4),
};

/// Returns the maximum number of simultaneous leaders.
async fn max_leaders(scenarios: Vec<Scenario>) -> usize {
    let server = Arc::default();
    let mut states = Vec::new();
    for (number, scenario) in scenarios.into_iter().enumerate() {
        let me = Candidate {
            identity: number.to_string(),
            timing: TIGHT,
        };
        let client = FakeClient::new(&server, scenario.deliveries);
        let (elector, leadership) = Elector::new(client, me).unwrap();
        states.push(leadership);
        tokio::spawn(async move {
            seconds(scenario.starts_after).await;
            if scenario.crashes {
                // A crash does not release the Lease.
                let (shutdown, run) = (seconds(scenario.runs_for), elector.run(forever()));
                tokio::select! { () = shutdown => {}, _ = run => {} }
            } else {
                let _ = elector.run(seconds(scenario.runs_for)).await;
            }
        });
    }
    let mut most = 0;
    for _ in 0..4_000 {
        most = most.max(states.iter().filter(|leadership| leads(leadership)).count());
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    most
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]
    #[test]
    fn there_are_never_two_leaders(scenarios in prop::collection::vec(scenario(), 2..5)) {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_time()
            .start_paused(true)
            .build()
            .unwrap();
        prop_assert!(runtime.block_on(max_leaders(scenarios)) <= 1);
    }
}
