//! Leader election with a `coordination.k8s.io/v1` Lease.
//!
//! # Guarantees
//! - At most one candidate has [`Leadership::remaining`] time, provided that clock rates differ by
//!   less than `deadline / duration`. Writes use optimistic concurrency. The leader counts
//!   [`Timing::deadline`] from *sending* a renewal, while others count the longer
//!   [`Timing::duration`] from *observing* it. Wall clocks are never compared.
//! - A leader that cannot renew in time, or loses the Lease, returns an error and never leads
//!   again. The process should exit.
//! - While requests are slow, the leader writes and relies on a longer term. Standbys take the term
//!   from the Lease.
//! - On shutdown the leader releases the Lease, so that a standby need not wait.
//!
//! # Requirements
//! - [`Candidate::identity`] is unique across restarts, such as the Pod name with a random suffix.
//! - The leader starts an action only if it will finish within the remaining time.
//!
//! # Caveats
//! The monotonic clock stops during suspend, so a resumed leader briefly thinks it still leads.

mod api;
mod decide;

pub use api::{LeaseApi, NamedLease};
pub use decide::{LeaseAction, ObservedLease, next};

use std::future::Future;
use std::time::Duration;

use k8s_openapi::api::coordination::v1::Lease;
use tokio::sync::watch;
use tracing::{debug, info, warn};

use crate::clock::{Instant, monotonic, now};
use crate::error::Class;

/// How much longer the term is while the API server is slow.
const SLOW_TERM_FACTOR: u32 = 3;

/// Leader election timeouts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timing {
    /// How long standbys wait for a renewal before taking over.
    pub duration: Duration,
    /// How long a leader relies on a renewal. Must be less than `duration`.
    pub deadline: Duration,
    /// Interval between renewals or polls. Should be well below `deadline`.
    pub retry: Duration,
    /// Timeout of one request.
    pub request: Duration,
}

impl Default for Timing {
    /// Leaves a healthy leader at least 20 s at all times. That covers one hanging renewal, or two that
    /// take 10 s each, the second of which extends the term.
    fn default() -> Self {
        Self {
            duration: Duration::from_secs(30),
            deadline: Duration::from_secs(25),
            retry: Duration::from_secs(4),
            request: Duration::from_secs(15),
        }
    }
}

/// A participant in the election.
#[derive(Clone, Debug)]
pub struct Candidate {
    /// Unique among all processes, past and present.
    pub identity: String,
    /// Election timeouts.
    pub timing: Timing,
}

/// The state of a candidate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Leadership {
    /// Waiting to become leader.
    Standby {
        /// The last known holder.
        leader: Option<String>,
        /// It has missed a renewal, so it may be dead.
        is_overdue: bool,
    },
    /// Holding the Lease.
    Leading {
        /// When leadership expires unless renewed.
        until: Instant,
    },
    /// No longer participating.
    Over,
}

impl Leadership {
    /// Returns how long leadership is still guaranteed.
    pub fn remaining(&self, now: Instant) -> Duration {
        match self {
            Self::Leading { until } => until.saturating_duration_since(now),
            Self::Standby { .. } | Self::Over => Duration::ZERO,
        }
    }

    /// Returns true if leadership will outlast an action of this duration.
    pub fn allows(&self, now: Instant, duration: Duration) -> bool {
        self.remaining(now) > duration
    }
}

/// Why leader election failed.
#[derive(Debug, thiserror::Error)]
pub enum LeaseError {
    /// The timeouts are inconsistent.
    #[error("a lease needs retry < deadline < duration, but has {0:?}")]
    Timing(Timing),
    /// The lease could not be renewed in time.
    #[error("the lease could not be renewed within {0:?}")]
    Expired(Duration),
    /// Another candidate took the Lease, or it was deleted or cleared.
    #[error("the lease was lost to {}", .0.as_deref().unwrap_or("nobody"))]
    Lost(Option<String>),
}

/// Waits until the candidate leads. Returns false if the election ends first.
pub async fn until_leading(leadership: &watch::Receiver<Leadership>) -> bool {
    let settled = |leadership: &Leadership| !matches!(leadership, Leadership::Standby { .. });
    let mut leadership = leadership.clone();
    let settled = leadership.wait_for(settled).await;
    settled.is_ok_and(|leadership| matches!(*leadership, Leadership::Leading { .. }))
}

/// Runs leader election for one candidate.
#[derive(Debug)]
pub struct Elector<A> {
    api: A,
    me: Candidate,
    leadership: watch::Sender<Leadership>,
    observed: ObservedLease,
    /// Whether `observed` is our own last write, so the next step needs no read.
    is_fresh: bool,
    /// When a request was last slow.
    last_slow: Option<Instant>,
}

impl<A: LeaseApi> Elector<A> {
    /// Creates an elector and a receiver of its state.
    ///
    /// # Errors
    /// [`LeaseError::Timing`].
    pub fn new(api: A, me: Candidate) -> Result<(Self, watch::Receiver<Leadership>), LeaseError> {
        let timing = me.timing;
        if timing.retry >= timing.deadline || timing.deadline >= timing.duration {
            return Err(LeaseError::Timing(timing));
        }
        let (leadership, receiver) = watch::channel(Leadership::Standby {
            leader: None,
            is_overdue: false,
        });
        let observed = ObservedLease {
            lease: None,
            since: monotonic(),
        };
        Ok((
            Self {
                api,
                me,
                leadership,
                observed,
                is_fresh: false,
                last_slow: None,
            },
            receiver,
        ))
    }

    /// Runs until `shutdown` resolves, then releases the Lease if we hold it.
    ///
    /// `shutdown` must resolve only after the leader has stopped acting. It does not cancel
    /// requests in flight.
    ///
    /// # Errors
    /// If leadership is lost. The process should exit.
    pub async fn run(mut self, shutdown: impl Future<Output = ()>) -> Result<(), LeaseError> {
        let mut shutdown = std::pin::pin!(shutdown);
        let outcome = loop {
            let wake_at = match self.tick().await {
                Ok(wake_at) => wake_at,
                Err(error) => break Err(error),
            };
            tokio::select! {
                biased;
                () = &mut shutdown => break Ok(()),
                () = tokio::time::sleep_until(wake_at) => {}
            }
        };
        let was_leader = matches!(*self.leadership.borrow(), Leadership::Leading { .. });
        // Step down before releasing the Lease.
        self.leadership.send_replace(Leadership::Over);
        if was_leader && outcome.is_ok() {
            self.release().await;
        }
        outcome
    }

    /// Runs one election step and returns when the next is due.
    async fn tick(&mut self) -> Result<Instant, LeaseError> {
        let quick_retry = self.me.timing.retry / 4;
        if !self.is_fresh && !self.observe().await? {
            return self.clamp_to_deadline(monotonic() + quick_retry);
        }
        let wake_at = match next(monotonic(), &self.observed, &self.me, false) {
            LeaseAction::Wait(until) => until,
            step if self.acquire_or_renew(step).await => self.observed.since + self.me.timing.retry,
            // A failed renewal has to be tried again well before the deadline.
            _ => monotonic() + quick_retry,
        };
        self.clamp_to_deadline(wake_at)
    }

    /// Fails once the deadline has passed, whatever the Lease says.
    fn clamp_to_deadline(&self, wake_at: Instant) -> Result<Instant, LeaseError> {
        match *self.leadership.borrow() {
            Leadership::Leading { until } if until <= monotonic() => {
                Err(LeaseError::Expired(self.me.timing.deadline))
            }
            Leadership::Leading { until } => Ok(wake_at.min(until)),
            Leadership::Standby { .. } | Leadership::Over => Ok(wake_at),
        }
    }

    /// Reads the Lease. Returns false if the request failed.
    async fn observe(&mut self) -> Result<bool, LeaseError> {
        let sent = monotonic();
        let response = tokio::time::timeout(self.request_timeout(), self.api.get()).await;
        self.record_latency(sent);
        let lease = match response {
            Ok(Ok(lease)) => lease,
            Ok(Err(error)) => {
                warn!(%error, "failed to read lease");
                return Ok(false);
            }
            Err(_elapsed) => {
                warn!("timed out reading lease");
                return Ok(false);
            }
        };
        let before = std::mem::replace(
            &mut self.observed,
            ObservedLease {
                lease: None,
                since: monotonic(),
            },
        );
        self.observed = before.update(lease, monotonic(), &self.me);
        if !self.observed.is_held_by(&self.me) {
            let leader = self.observed.holder().map(str::to_owned);
            if matches!(*self.leadership.borrow(), Leadership::Leading { .. }) {
                return Err(LeaseError::Lost(leader));
            }
            let is_overdue = sent >= self.observed.since + self.me.timing.retry;
            self.leadership
                .send_replace(Leadership::Standby { leader, is_overdue });
        }
        Ok(true)
    }

    /// Returns true on success. Otherwise the next tick reads the Lease first.
    async fn acquire_or_renew(&mut self, step: LeaseAction) -> bool {
        // Taken before the request is sent: it may take effect at any time after this.
        let sent = monotonic();
        self.is_fresh = false;
        let timing = self.term(sent);
        let until = sent + timing.deadline;
        // A return to the short term counts even if its response is lost.
        if self.leadership.borrow().remaining(sent) > timing.deadline {
            self.leadership.send_replace(Leadership::Leading { until });
        }
        let written = self.write(step, timing).await;
        self.record_latency(sent);
        match written {
            Some(lease) => {
                self.observed = ObservedLease {
                    lease: Some(lease),
                    since: sent,
                };
                self.is_fresh = true;
                if step != LeaseAction::Renew {
                    info!(identity = %self.me.identity, "leading");
                }
                self.leadership.send_replace(Leadership::Leading { until });
                true
            }
            None => false,
        }
    }

    fn record_latency(&mut self, sent: Instant) {
        let now = monotonic();
        if now.saturating_duration_since(sent) > self.me.timing.retry / 2 {
            self.last_slow = Some(now);
        }
    }

    /// Returns the timeouts of the next term. A short one speeds up failover, but slow renewals would
    /// use it up.
    fn term(&self, now: Instant) -> Timing {
        let timing = self.me.timing;
        let long = Timing {
            duration: timing.duration.saturating_mul(SLOW_TERM_FACTOR),
            deadline: timing.deadline.saturating_mul(SLOW_TERM_FACTOR),
            ..timing
        };
        let is_recent = |slow| now.saturating_duration_since(slow) < long.duration;
        if self.last_slow.is_some_and(is_recent) {
            long
        } else {
            timing
        }
    }

    async fn write(&self, step: LeaseAction, timing: Timing) -> Option<Lease> {
        let me = Candidate {
            timing,
            ..self.me.clone()
        };
        let lease = decide::updated_lease(&self.observed, &me, step, now());
        let request = async {
            match step {
                LeaseAction::Create => self.api.create(&lease).await,
                LeaseAction::Take
                | LeaseAction::Renew
                | LeaseAction::Release
                | LeaseAction::Wait(_) => self.api.replace(&lease).await,
            }
        };
        match tokio::time::timeout(self.request_timeout(), request).await {
            Ok(Ok(lease)) => return Some(lease),
            Ok(Err(error)) if Class::of(&error) == Class::Conflict => {
                debug!(?step, "conflict writing lease");
            }
            Ok(Err(error)) => warn!(?step, %error, "failed to write lease"),
            Err(_elapsed) => warn!(?step, "timed out writing lease"),
        }
        None
    }

    /// Best effort: on failure, standbys wait for the Lease to expire.
    async fn release(&mut self) {
        for _ in 0..2 {
            let is_known = self.is_fresh || self.observe().await.unwrap_or(false);
            if is_known
                && self.observed.is_held_by(&self.me)
                && self
                    .write(LeaseAction::Release, self.me.timing)
                    .await
                    .is_some()
            {
                info!(identity = %self.me.identity, "lease released");
                return;
            }
            self.is_fresh = false;
        }
    }

    /// A leader's requests must not outlast its leadership.
    fn request_timeout(&self) -> Duration {
        match &*self.leadership.borrow() {
            leading @ Leadership::Leading { .. } => {
                leading.remaining(monotonic()).min(self.me.timing.request)
            }
            Leadership::Standby { .. } | Leadership::Over => self.me.timing.request,
        }
    }
}

#[cfg(test)]
mod tests;
