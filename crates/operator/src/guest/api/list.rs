//! Paginated lists with limits on time and memory, so that one guest cannot exhaust the operator.

use std::fmt::Debug;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use guestcluster_runtime::apply::Writer;
use guestcluster_runtime::error::Error as CallError;
use kube::api::{ListMeta, ListParams};

use crate::error::Error;

/// Timeout for all requests of one probe, since a guest could paginate forever.
const PROBE_TIMEOUT: Duration = Duration::from_secs(20);
const BASE_BYTES: usize = 1 << 20;
/// Enough for a Node with hundreds of labels.
const BYTES_PER_MACHINE: usize = 32 << 10;
const MAX_BYTES: usize = 16 << 20;

pub(crate) async fn with_probe_timeout<T>(
    probe: impl Future<Output = Result<T, Error>>,
) -> Result<T, Error> {
    let result = tokio::time::timeout(PROBE_TIMEOUT, probe).await;
    result.map_err(|_elapsed| {
        Error::Guest(CallError::Timeout {
            call: "probe the guest".to_owned(),
            limit: PROBE_TIMEOUT,
        })
    })?
}

/// Lists objects and limits the bytes retained from them.
pub(crate) struct Lister<'a> {
    calls: &'a Writer,
    remaining: AtomicUsize,
}

impl<'a> Lister<'a> {
    /// The limit grows with the guest, so that many small guests cannot claim the maximum each.
    pub(crate) fn new(calls: &'a Writer, machines: usize) -> Self {
        let remaining = BASE_BYTES
            .saturating_add(machines.saturating_mul(BYTES_PER_MACHINE))
            .min(MAX_BYTES);
        Self {
            calls,
            remaining: remaining.into(),
        }
    }

    /// Collects the items that `fetch` returns for each page. Halves the page size whenever a
    /// response is too large.
    pub(crate) async fn list_all<T: Debug, F>(
        &self,
        call: &str,
        mut params: ListParams,
        fetch: impl Fn(ListParams) -> F,
    ) -> Result<Vec<T>, Error>
    where
        F: Future<Output = kube::Result<(Vec<T>, ListMeta)>>,
    {
        let mut all = Vec::new();
        loop {
            let response = self
                .calls
                .with_timeout(call.to_owned(), Box::pin(fetch(params.clone())));
            let (items, page) = match (response.await.map_err(Error::Guest), params.limit) {
                (Err(error), Some(limit @ 2..)) if is_too_large(&error) => {
                    params.limit = Some(limit / 2);
                    continue;
                }
                (response, _) => response?,
            };
            self.count(call, &items)?;
            all.extend(items);
            params.continue_token = page.continue_.filter(|next| !next.is_empty());
            if params.continue_token.is_none() {
                return Ok(all);
            }
        }
    }

    fn count(&self, call: &str, items: &impl Debug) -> Result<(), Error> {
        // The debug text approximates the size in memory.
        let size = format!("{items:?}").len();
        let taken = self
            .remaining
            .try_update(Relaxed, Relaxed, |left| left.checked_sub(size));
        taken.map(drop).map_err(|_left| {
            Error::Guest(CallError::Kube {
                call: call.to_owned(),
                source: kube::Error::Service("list exceeds the size limit".into()),
            })
        })
    }
}

fn is_too_large(error: &Error) -> bool {
    let first: &dyn std::error::Error = error;
    std::iter::successors(Some(first), |error| error.source())
        .any(<dyn std::error::Error>::is::<http_body_util::LengthLimitError>)
}
