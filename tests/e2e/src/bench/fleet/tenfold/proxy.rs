//! A loopback proxy that makes an API server slow or flaky, counts its requests, and serves the logs
//! that it has no kubelet for.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::AtomicU32;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use anyhow::Result;
use http::{Method, Request, Response};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use kube::Client;
use kube::client::Body;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::task::JoinSet;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Fault {
    /// Each answer takes 50 ms more.
    Slow,
    /// A command's first request is throttled, and then every 50th.
    Flaky,
    /// A webhook fails every 300th write.
    Webhook,
}

pub(super) struct Proxy {
    address: SocketAddr,
    state: Arc<State>,
    _task: JoinSet<()>,
}

struct State {
    upstream: Client,
    fault: Fault,
    log: String,
    requests: AtomicU32,
    lists: AtomicU32,
    writes: AtomicU32,
}

impl Proxy {
    pub async fn start(upstream: Client, fault: Fault, log_lines: u32) -> Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let line = |number| format!("[ {number}.5] systemd: reached step {number}\n");
        let state = Arc::new(State {
            upstream,
            fault,
            log: (0..log_lines).map(line).collect(),
            requests: AtomicU32::default(),
            lists: AtomicU32::default(),
            writes: AtomicU32::default(),
        });
        let (address, shared, mut task) =
            (listener.local_addr()?, Arc::clone(&state), JoinSet::new());
        task.spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let state = Arc::clone(&shared);
                let service = service_fn(move |request| Arc::clone(&state).answer(request));
                tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service));
            }
        });
        Ok(Self {
            address,
            state,
            _task: task,
        })
    }

    pub fn client(&self) -> Result<Client> {
        Ok(kube::Config::new(format!("http://{}", self.address).parse()?).try_into()?)
    }

    pub fn kubeconfig(&self) -> Value {
        json!({
            "current-context": "c",
            "clusters": [{ "name": "c", "cluster": { "server": format!("http://{}", self.address) } }],
            "contexts": [{ "name": "c", "context": { "cluster": "c" } }],
        })
    }

    /// Returns the requests since the last call, and how many of them began a list.
    pub fn take_counts(&self) -> (u32, u32) {
        let State {
            requests, lists, ..
        } = &*self.state;
        (requests.swap(0, Relaxed), lists.swap(0, Relaxed))
    }
}

impl State {
    async fn answer(self: Arc<Self>, request: Request<Incoming>) -> Result<Response<Body>> {
        let (mut head, body) = request.into_parts();
        head.headers.remove(http::header::HOST);
        let query = head.uri.query().unwrap_or_default();
        let begins_list = query.contains("limit=") && !query.contains("continue=");
        self.lists.fetch_add(begins_list.into(), Relaxed);
        let number = self.requests.fetch_add(1, Relaxed);
        match self.fault {
            Fault::Slow => tokio::time::sleep(Duration::from_millis(50)).await,
            Fault::Flaky if number.is_multiple_of(50) => {
                let response = Response::builder().status(429).header("Retry-After", "1");
                return Ok(response.body(Body::empty())?);
            }
            Fault::Webhook
                if head.method != Method::GET && self.writes.fetch_add(1, Relaxed) % 300 == 299 =>
            {
                let status =
                    json!({ "kind": "Status", "code": 500, "message": "failed calling webhook" });
                return Ok(Response::builder()
                    .status(500)
                    .body(status.to_string().into_bytes().into())?);
            }
            Fault::Flaky | Fault::Webhook => {}
        }
        if head.uri.path().ends_with("/log") {
            return Ok(Response::new(self.log.clone().into_bytes().into()));
        }
        let body = body.collect().await?.to_bytes().to_vec();
        let request = Request::from_parts(head, body.into());
        Ok(self.upstream.send(request).await?)
    }
}
