//! Stalls and disconnects the operator's watches.

use std::collections::BTreeSet;
use std::sync::{Mutex, MutexGuard, PoisonError};

use futures::stream;
use http::Uri;
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt as _, StreamBody};
use hyper::body::{Bytes, Frame};
use kube::client::Body;
use serde_json::json;
use tokio::sync::watch;

use super::proxy::BoxError;

/// All watches that pass through the proxy.
#[derive(Default)]
pub struct Watches {
    flow: watch::Sender<Flow>,
    known: Mutex<Known>,
}

/// State that the response bodies subscribe to.
#[derive(Clone, Debug, Default)]
struct Flow {
    /// Number of disconnects so far.
    cuts: usize,
    stalled: Stalled,
}

#[derive(Clone, Debug, Default)]
enum Stalled {
    #[default]
    Nothing,
    Everything,
    Path(String),
}

/// The watches requested so far.
#[derive(Debug, Default)]
struct Known {
    paths: BTreeSet<String>,
    /// Paths whose next watch fails with 410 Gone.
    expired: BTreeSet<String>,
    /// Number of stalls so far.
    turn: usize,
}

impl Watches {
    /// Whether the request is a watch.
    pub fn is_watch(uri: &Uri) -> bool {
        let query = uri.query().unwrap_or_default();
        query.split('&').any(|pair| pair == "watch=true")
    }

    /// Registers a watch. Returns a 410 event if it must not resume.
    pub fn register(&self, path: &str) -> Option<Bytes> {
        let mut known = self.known();
        known.paths.insert(path.to_owned());
        known.expired.remove(path).then(|| {
            let status = json!({
                "kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Failure",
                "message": "expired on purpose", "reason": "Expired", "code": 410,
            });
            Bytes::from(format!(
                "{}\n",
                json!({ "type": "ERROR", "object": status })
            ))
        })
    }

    /// Wraps a watch's response body so that it can be stalled or disconnected.
    pub fn wrap(&self, path: String, body: Body) -> UnsyncBoxBody<Bytes, BoxError> {
        let flow = self.flow.subscribe();
        let cuts = flow.borrow().cuts;
        let frames = stream::try_unfold(body, move |mut body| {
            let (mut flow, mut cut, path) = (flow.clone(), flow.clone(), path.clone());
            async move {
                let next = async {
                    let frame = body.frame().await;
                    // An error means that the run is over.
                    let _ = flow.wait_for(|flow| !flow.is_stalled(&path)).await;
                    frame
                };
                let frame: Option<Frame<Bytes>> = tokio::select! {
                    frame = next => frame.transpose()?,
                    _ = cut.wait_for(|flow| flow.cuts != cuts) => Err("cut on purpose")?,
                };
                Ok::<_, BoxError>(frame.map(|frame| (frame, body)))
            }
        });
        StreamBody::new(frames).boxed_unsync()
    }

    /// Stalls watches until released. Successive calls rotate between all watches and each single
    /// one.
    pub fn stall(&self) {
        let stalled = {
            let mut known = self.known();
            let turn = known.turn % (known.paths.len() + 1);
            known.turn += 1;
            let selected = turn
                .checked_sub(1)
                .and_then(|turn| known.paths.iter().nth(turn));
            selected.map_or(Stalled::Everything, |path| Stalled::Path(path.clone()))
        };
        self.flow.send_modify(|flow| flow.stalled = stalled);
    }

    /// Delivers the stalled events.
    pub fn release(&self) {
        self.flow
            .send_modify(|flow| flow.stalled = Stalled::Nothing);
    }

    /// Disconnects all watches. Every second call also forces a relist.
    pub fn cut(&self) {
        let mut known = self.known();
        if self.flow.borrow().cuts % 2 == 1 {
            let Known { paths, expired, .. } = &mut *known;
            expired.clone_from(paths);
        }
        self.flow.send_modify(|flow| flow.cuts += 1);
    }

    fn known(&self) -> MutexGuard<'_, Known> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Flow {
    fn is_stalled(&self, path: &str) -> bool {
        match &self.stalled {
            Stalled::Nothing => false,
            Stalled::Everything => true,
            Stalled::Path(stalled) => stalled == path,
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[test]
    fn detects_watch_requests() {
        let is_watch = |uri: &'static str| Watches::is_watch(&Uri::from_static(uri));
        assert!(is_watch("/api/v1/pods?&watch=true&timeoutSeconds=290"));
        assert!(!is_watch("/api/v1/pods?&limit=100"));
    }

    #[tokio::test]
    async fn release_delivers_stalled_events() {
        let watches = Watches::default();
        watches.register("/pods");
        let mut body = watches.wrap("/pods".to_owned(), Body::from(b"event".to_vec()));
        watches.stall();
        assert!(body.frame().now_or_never().is_none());
        watches.release();
        let frame = body.frame().await.unwrap().unwrap();
        assert_eq!(frame.into_data().unwrap(), "event");
    }

    #[tokio::test]
    async fn every_second_cut_forces_relist() {
        let watches = Watches::default();
        for expired in [false, true, false] {
            assert!(watches.register("/pods").is_none());
            let mut body = watches.wrap("/pods".to_owned(), Body::from(Vec::new()));
            watches.stall();
            watches.cut();
            assert!(body.frame().await.unwrap().is_err());
            assert_eq!(watches.register("/pods").is_some(), expired);
            watches.release();
        }
    }
}
