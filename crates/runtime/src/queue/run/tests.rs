//! Tests of the reconcile loop, with paused time.

use std::num::NonZeroUsize;
use std::ops::Range;
use std::sync::{Arc, Mutex};

use super::*;
use crate::shutdown::{Cause, Stop, channel};

#[derive(Debug, thiserror::Error)]
#[error("injected failure")]
struct Failure(Class);

/// A transient failure, with or without prior progress.
#[derive(Debug, thiserror::Error)]
#[error("after progress: {0}")]
struct Interrupted(bool);

impl Classify for Interrupted {
    fn class(&self) -> Class {
        Class::Transient
    }

    fn made_progress(&self) -> bool {
        self.0
    }
}

impl Classify for Failure {
    fn class(&self) -> Class {
        self.0
    }
}

fn without_jitter<Id: Ord + Clone + Display>(queue: Queue<Id>, limits: Limits) -> Loop<Id> {
    Loop {
        jitter: || 0.0,
        ..Loop::new(queue, limits)
    }
}

fn limits(concurrency: usize) -> Limits {
    Limits {
        concurrency: NonZeroUsize::new(concurrency).unwrap(),
        ..Limits::default()
    }
}

/// The start second and key of each reconcile.
#[derive(Clone)]
struct Log {
    start: Instant,
    lines: Arc<Mutex<Vec<(u64, &'static str)>>>,
}

impl Log {
    fn new() -> Self {
        Self {
            start: monotonic(),
            lines: Arc::default(),
        }
    }

    fn write(&self, name: &'static str) {
        self.lines
            .lock()
            .unwrap()
            .push(((monotonic() - self.start).as_secs(), name));
    }

    fn lines(&self) -> Vec<(u64, &'static str)> {
        self.lines.lock().unwrap().clone()
    }
}

async fn seconds(seconds: u64) {
    tokio::time::sleep(Duration::from_secs(seconds)).await;
}

async fn stop_after(stop: Stop, wait: u64) {
    seconds(wait).await;
    stop.request(Cause::Signal);
}

#[tokio::test(start_paused = true)]
async fn debounces_bursts() {
    let (queue, log) = (Queue::new(Duration::from_secs(1)), Log::new());
    let (stop, shutdown) = channel();
    let writes = async {
        for _ in 0..5 {
            queue.add("a");
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    let reconcile = |name| {
        log.write(name);
        async { Ok::<_, Failure>(Requeue::Gone) }
    };
    let run = without_jitter(queue.clone(), limits(2)).run(&shutdown, reconcile);
    tokio::join!(run, writes, stop_after(stop, 10));
    assert_eq!(log.lines(), [(1, "a")]);
}

#[tokio::test(start_paused = true)]
async fn change_during_reconcile_requeues() {
    let (queue, log) = (Queue::new(Duration::ZERO), Log::new());
    let (stop, shutdown) = channel();
    let writes = async {
        queue.add("a");
        seconds(2).await;
        queue.add("a");
        queue.add("b");
    };
    let reconcile = |name| {
        log.write(name);
        async {
            seconds(5).await;
            Ok::<_, Failure>(Requeue::Gone)
        }
    };
    let run = without_jitter(queue.clone(), limits(2)).run(&shutdown, reconcile);
    tokio::join!(run, writes, stop_after(stop, 30));
    assert_eq!(log.lines(), [(0, "a"), (2, "b"), (5, "a")]);
}

#[tokio::test(start_paused = true)]
async fn slow_group_leaves_slots_for_others() {
    let (queue, log) = (Queue::new(Duration::ZERO), Log::new());
    let (stop, shutdown) = channel();
    for name in ["a1", "a2", "a3", "a4", "b1"] {
        queue.add(name);
    }
    let reconcile = |name| {
        log.write(name);
        async {
            seconds(60).await;
            Ok::<_, Failure>(Requeue::Gone)
        }
    };
    let fair = without_jitter(queue, limits(4)).fair_by(|name| &name[..1]);
    tokio::join!(fair.run(&shutdown, reconcile), stop_after(stop, 200));
    assert_eq!(log.lines()[3..], [(0, "b1"), (60, "a4")]);
}

/// Returns the second at which each key starts with one slot, if each waits 10 s for its server.
async fn starts_with_hanging_servers(keys: Range<usize>) -> Vec<u64> {
    let (queue, log) = (Queue::new(Duration::ZERO), Log::new());
    let (stop, shutdown) = channel();
    for key in keys {
        queue.add(key);
    }
    let reconcile = |key| {
        let queue = queue.clone();
        log.write("");
        async move {
            if key == 0 {
                queue.add(key);
            }
            queue.release_slot_if_slow(&key, seconds(10)).await;
            Ok::<_, Failure>(Requeue::Gone)
        }
    };
    let run = without_jitter(queue.clone(), limits(1)).run(&shutdown, reconcile);
    tokio::join!(run, stop_after(stop, 15));
    log.lines().into_iter().map(|(second, _)| second).collect()
}

#[tokio::test(start_paused = true)]
async fn hanging_servers_do_not_delay_other_keys() {
    assert_eq!(starts_with_hanging_servers(1..4).await, [0, 0, 0]);
}

#[tokio::test(start_paused = true)]
async fn key_without_slot_does_not_run_twice() {
    assert_eq!(starts_with_hanging_servers(0..1).await, [0, 10]);
}

#[tokio::test(start_paused = true)]
async fn limits_keys_without_slot() {
    let starts = starts_with_hanging_servers(1..100).await;
    let first_batch = starts.iter().filter(|second| **second < 10).count();
    assert_eq!(first_batch, crate::queue::schedule::MAX_RELEASED + 1);
}

#[tokio::test(start_paused = true)]
async fn limits_concurrency() {
    let (queue, log) = (Queue::new(Duration::ZERO), Log::new());
    let (stop, shutdown) = channel();
    for name in ["a", "b", "c"] {
        queue.add(name);
    }
    let reconcile = |name| {
        log.write(name);
        async {
            seconds(5).await;
            Ok::<_, Failure>(Requeue::Gone)
        }
    };
    let run = without_jitter(queue.clone(), limits(2)).run(&shutdown, reconcile);
    tokio::join!(run, stop_after(stop, 30));
    assert_eq!(log.lines(), [(0, "a"), (0, "b"), (5, "c")]);
}

#[tokio::test(start_paused = true)]
async fn resync_caps_requeue_delay() {
    let (queue, log) = (Queue::new(Duration::ZERO), Log::new());
    let (stop, shutdown) = channel();
    queue.add("a");
    let count = Mutex::new(0);
    let reconcile = |name| {
        log.write(name);
        let mut count = count.lock().unwrap();
        *count += 1;
        let requeue = match *count {
            1 => Requeue::After(Duration::from_secs(7)),
            2 => Requeue::After(Duration::from_secs(9999)),
            _ => Requeue::OnChange,
        };
        async move { Ok::<_, Failure>(requeue) }
    };
    let run = without_jitter(queue.clone(), limits(1)).run(&shutdown, reconcile);
    tokio::join!(run, stop_after(stop, 1000));
    // With zero jitter the resync takes half of its ten minutes.
    assert_eq!(
        log.lines(),
        [(0, "a"), (7, "a"), (307, "a"), (607, "a"), (907, "a")]
    );
}

#[tokio::test(start_paused = true)]
async fn backs_off_by_class_until_success() {
    let (queue, log) = (Queue::new(Duration::ZERO), Log::new());
    let (stop, shutdown) = channel();
    queue.add("a");
    let results = Mutex::new(vec![
        Ok(Requeue::Gone),
        Err(Failure(Class::Denied)),
        Err(Failure(Class::Conflict)),
        Ok(Requeue::After(Duration::from_secs(1))),
        Err(Failure(Class::Transient)),
        Err(Failure(Class::Transient)),
        Err(Failure(Class::Transient)),
    ]);
    let reconcile = |name| {
        log.write(name);
        let result = results.lock().unwrap().pop().unwrap();
        async { result }
    };
    let run = without_jitter(queue.clone(), limits(1)).run(&shutdown, reconcile);
    tokio::join!(run, stop_after(stop, 1000));
    let times: Vec<_> = log.lines().iter().map(|(at, _)| *at).collect();
    // 0.5, 1 and 2 s after transient failures; 1 s as asked for; at once after a conflict; 150 s.
    assert_eq!(times, [0, 0, 1, 3, 4, 4, 154]);
}

#[tokio::test(start_paused = true)]
async fn progress_keeps_backoff_short() {
    let (queue, log) = (Queue::new(Duration::ZERO), Log::new());
    let (stop, shutdown) = channel();
    queue.add("a");
    let attempts = Mutex::new(0..20);
    let reconcile = |name| {
        log.write(name);
        let more = attempts.lock().unwrap().next().is_some();
        async move {
            if more {
                Err(Interrupted(true))
            } else {
                Ok(Requeue::Gone)
            }
        }
    };
    let run = without_jitter(queue.clone(), limits(1)).run(&shutdown, reconcile);
    tokio::join!(run, stop_after(stop, 1000));
    let last = log.lines().last().copied().unwrap();
    assert_eq!((log.lines().len(), last), (21, (19, "a")));
}

#[tokio::test(start_paused = true)]
async fn retries_timed_out_reconcile() {
    let (queue, log) = (Queue::new(Duration::ZERO), Log::new());
    let (stop, shutdown) = channel();
    queue.add("a");
    let reconcile = |name| {
        log.write(name);
        std::future::pending::<Result<Requeue, Failure>>()
    };
    let run = without_jitter(queue.clone(), limits(1)).run(&shutdown, reconcile);
    let (cancelled, ()) = tokio::join!(run, stop_after(stop, 400));
    assert_eq!(log.lines(), [(0, "a"), (300, "a")]);
    assert_eq!(cancelled, ["a"], "at the end of the drain");
}

#[tokio::test(start_paused = true)]
async fn shutdown_drains_running_reconciles() {
    let (queue, log) = (Queue::new(Duration::ZERO), Log::new());
    let (stop, shutdown) = channel();
    queue.add("a");
    queue.add("b");
    let finished = Mutex::new(0);
    let reconcile = |name| {
        log.write(name);
        let finished = &finished;
        async move {
            seconds(10).await;
            *finished.lock().unwrap() += 1;
            Ok::<_, Failure>(Requeue::OnChange)
        }
    };
    let run = without_jitter(queue.clone(), limits(1)).run(&shutdown, reconcile);
    let (cancelled, ()) = tokio::join!(run, stop_after(stop, 5));
    assert_eq!(
        (log.lines(), *finished.lock().unwrap()),
        (vec![(0, "a")], 1)
    );
    assert_eq!(cancelled, [""; 0]);
    assert_eq!(queue.len(), 1, "the second key must stay queued");
}

#[tokio::test(start_paused = true)]
async fn idle_loop_stays_live() {
    let health = crate::health::Health::new();
    let heartbeat = health.heartbeat("reconcile", Duration::from_secs(3));
    let queue = Queue::<&str>::new(Duration::ZERO);
    let (stop, shutdown) = channel();
    let reconcile = |_| async { Ok::<_, Failure>(Requeue::Gone) };
    let run = without_jitter(queue, limits(1))
        .heartbeat(heartbeat)
        .run(&shutdown, reconcile);
    let watch = async {
        for _ in 0..60 {
            seconds(1).await;
            assert!(health.live(monotonic()).is_ok());
        }
        stop.request(Cause::Signal);
    };
    tokio::join!(run, watch);
}

#[derive(Debug, thiserror::Error)]
#[error("denied while other work is due")]
struct Partial;

impl Classify for Partial {
    fn class(&self) -> Class {
        Class::Denied
    }

    fn retry_within(&self) -> Option<Duration> {
        Some(Duration::from_secs(2))
    }
}

#[tokio::test(start_paused = true)]
async fn backoff_does_not_delay_unaffected_work() {
    let (queue, log) = (Queue::new(Duration::ZERO), Log::new());
    let (stop, shutdown) = channel();
    queue.add("a");
    let reconcile = |name| {
        log.write(name);
        async { Err(Partial) }
    };
    let run = without_jitter(queue, limits(1)).run(&shutdown, reconcile);
    tokio::join!(run, stop_after(stop, 61));
    assert!(log.lines().len() >= 30, "{:?}", log.lines());
}
