//! Client setup, paginated lists and error hints.

mod credentials;
mod files;
mod login;

use std::fmt::Debug;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, anyhow};
use clap::Args;
use clap::builder::{OsStringValueParser, TypedValueParser as _};
use guestcluster_runtime::client::proxy;
use guestcluster_runtime::error::is_absent;
use guestcluster_runtime::kubeconfig;
use k8s_openapi::api::core::v1::Pod;
use kube::api::{ApiResource, DynamicObject, GroupVersionKind, ListParams, LogParams};
use kube::config::Kubeconfig;
use kube::{Api, Client, Config, Resource};
use serde::de::DeserializeOwned;
use tokio::sync::OnceCell;

pub use login::forbid_prompts;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const READ_TIMEOUT: Duration = Duration::from_secs(30);
const PAGE_SIZE: u32 = 500;

/// Flags that select the infrastructure cluster.
// As in kubectl, an empty value is none, and the last of several wins.
#[derive(Args, Default)]
pub struct Connection {
    /// Kubeconfig of the infrastructure cluster; default: $KUBECONFIG, or ~/.kube/config.
    #[arg(
        long,
        value_name = "FILE",
        global = true,
        overrides_with = "kubeconfig"
    )]
    #[arg(value_parser = OsStringValueParser::new().map(PathBuf::from))]
    pub kubeconfig: Option<PathBuf>,
    /// Kubeconfig context; default: the current context.
    #[arg(long, value_name = "NAME", global = true, overrides_with = "context")]
    pub context: Option<String>,
    /// User or ServiceAccount to impersonate in the infrastructure cluster.
    #[arg(
        long = "as",
        value_name = "USER",
        global = true,
        overrides_with = "as_user"
    )]
    pub as_user: Option<String>,
    /// Group to impersonate; can be repeated, and needs --as.
    #[arg(long, value_name = "GROUP", global = true)]
    pub as_group: Vec<String>,
    /// A file may be a pipe, which can be read only once.
    #[arg(skip)]
    pub merged: OnceCell<Kubeconfig>,
}

impl Connection {
    fn explicit_file(&self) -> Option<&PathBuf> {
        let file = self.kubeconfig.as_ref();
        file.filter(|file| !file.as_os_str().is_empty())
    }

    /// Returns the kubeconfig files that kubectl reads, in order. They need not exist.
    #[allow(
        clippy::disallowed_methods,
        reason = "$KUBECONFIG is a list, unlike the flag"
    )]
    pub fn files(&self) -> Vec<PathBuf> {
        if let Some(file) = self.explicit_file() {
            return vec![file.clone()];
        }
        let list = std::env::var_os("KUBECONFIG").unwrap_or_default();
        let mut files: Vec<_> = std::env::split_paths(&list)
            .filter(|file| !file.as_os_str().is_empty())
            .collect();
        if files.is_empty() {
            files.extend(std::env::home_dir().map(|home| home.join(".kube/config")));
        }
        files
    }

    /// Merges the kubeconfig files. Like kubectl, skips missing entries of `$KUBECONFIG`.
    pub async fn read(&self) -> anyhow::Result<&Kubeconfig> {
        let (files, must_exist) = (self.files(), self.explicit_file().is_some());
        let merge = || files::merge(&files, must_exist);
        self.merged.get_or_try_init(merge).await
    }

    /// Logs in, and returns a client and the context's namespace.
    pub async fn open(&self) -> anyhow::Result<(Client, String)> {
        let config = self.config().await?;
        credentials::log_in(&config).await?;
        let namespace = config.default_namespace.clone();
        Ok((interactive_client(config)?, namespace))
    }

    /// Reads the configuration of the selected context, or else that of the Pod.
    pub async fn config(&self) -> anyhow::Result<Config> {
        let merged = self.read().await?;
        let name = self.context.as_deref().filter(|name| !name.is_empty());
        let name = name.or(merged.current_context.as_deref());
        let resolved = kubeconfig::resolve(merged, name);
        let as_user = self.as_user.clone().filter(|name| !name.is_empty());
        let as_user = as_user.or_else(|| resolved.as_ref().ok()?.auth_info.impersonate.clone());
        anyhow::ensure!(
            as_user.is_some() || self.as_group.is_empty(),
            "--as-group needs --as"
        );
        let pod = pod_config();
        let mut config = match (resolved, pod.clone()) {
            (Err(kubeconfig::Error::NoServer), pod) => {
                let mut pod =
                    pod.context("no cluster is configured: set --kubeconfig or $KUBECONFIG")?;
                pod.proxy_url = proxy::select(&pod.cluster_url, None)?;
                pod
            }
            (config, _) => config.context("cannot use the kubeconfig")?,
        };
        let context = merged
            .contexts
            .iter()
            .find(|named| Some(&*named.name) == name);
        let namespace = context.and_then(|named| named.context.as_ref()?.namespace.clone());
        if let Some(namespace) = namespace.or(pod.map(|pod| pod.default_namespace)) {
            config.default_namespace = namespace;
        }
        config.auth_info.impersonate = as_user;
        if !self.as_group.is_empty() {
            config.auth_info.impersonate_groups = Some(self.as_group.clone());
        }
        Ok(config)
    }
}

/// Returns the configuration of the Pod's ServiceAccount, if the plugin runs in a Pod.
#[allow(clippy::disallowed_methods, reason = "there is no flag for it")]
fn pod_config() -> Option<Config> {
    let mut config = Config::incluster().ok()?;
    let namespace = std::env::var("POD_NAMESPACE").ok();
    let namespace = namespace.filter(|name| !name.is_empty());
    config.default_namespace = namespace.unwrap_or(config.default_namespace.trim().to_owned());
    Some(config)
}

/// Builds a client that fails fast, with short timeouts. It repeats only throttled requests.
pub fn interactive_client(mut config: Config) -> Result<Client, kube::Error> {
    config.connect_timeout = Some(CONNECT_TIMEOUT);
    config.read_timeout = Some(READ_TIMEOUT);
    // The time that a connection idled during a prompt must not count.
    config.reset_reader_on_write = true;
    config.default_retry = false;
    credentials::client(config).map(guestcluster_runtime::client::throttling::retrying)
}

/// An `apiVersion` and a kind.
pub type TypeName<'a> = (&'a str, &'a str);

/// Returns the API of a kind with all its fields, in one namespace or in all.
pub fn dynamic(
    client: &Client,
    namespace: Option<&str>,
    (version, kind): TypeName<'_>,
) -> Api<DynamicObject> {
    let (group, version) = version.split_once('/').unwrap_or(("", version));
    let resource = ApiResource::from_gvk(&GroupVersionKind::gvk(group, version, kind));
    match namespace {
        Some(namespace) => Api::namespaced_with(client.clone(), namespace, &resource),
        None => Api::all_with(client.clone(), &resource),
    }
}

/// Lists all objects that match an optional label selector.
pub async fn list<K>(api: Api<K>, label: Option<&str>) -> Result<Vec<K>, kube::Error>
where
    K: Clone + Debug + DeserializeOwned,
{
    let params = ListParams {
        label_selector: label.map(str::to_owned),
        ..ListParams::default()
    };
    list_matching(api, params).await
}

/// Lists all objects that match `params`, page by page.
pub async fn list_matching<K>(api: Api<K>, params: ListParams) -> Result<Vec<K>, kube::Error>
where
    K: Clone + Debug + DeserializeOwned,
{
    let mut params = params.limit(PAGE_SIZE);
    let mut items = Vec::new();
    loop {
        let page = api.list(&params).await?;
        items.extend(page.items);
        params.continue_token = page.metadata.continue_.filter(|token| !token.is_empty());
        if params.continue_token.is_none() {
            return Ok(items);
        }
    }
}

/// Reads a Pod's log. A console can print any bytes.
pub async fn log(pods: &Api<Pod>, name: &str, params: &LogParams) -> kube::Result<String> {
    match pods.logs(name, params).await {
        Err(kube::Error::FromUtf8(error)) => {
            Ok(String::from_utf8_lossy(error.as_bytes()).into_owned())
        }
        result => result,
    }
}

/// Adds the next step to a list error.
pub fn explain<K: Resource<DynamicType = ()>>(error: kube::Error) -> anyhow::Error {
    let kind = K::plural(&());
    match &error {
        kube::Error::Api(_) if is_absent(&error) => anyhow!(
            "the cluster does not serve {kind}: install KubeVirt, or select the infrastructure \
             cluster with --context"
        ),
        kube::Error::Api(status) if status.is_forbidden() => {
            anyhow!(
                "listing {kind} is forbidden: select another namespace with -n, or ask an administrator to run this"
            )
        }
        kube::Error::Api(_) => anyhow!("cannot list {kind}: {error}"),
        _ => anyhow!(error).context("cannot reach the cluster: see `kubectl cluster-info`"),
    }
}

/// Quotes the API server as kubectl does, for a request about a GuestCluster.
pub fn server_error(error: kube::Error) -> anyhow::Error {
    match error {
        kube::Error::Api(status)
            if status.code == 404 && status.details.as_ref().is_none_or(|d| d.name.is_empty()) =>
        {
            anyhow!(
                "the cluster does not serve GuestClusters: install the operator, or select the \
             infrastructure cluster with --context"
            )
        }
        // For an unknown field in a patch, the message first quotes the whole object.
        kube::Error::Api(status) => anyhow!(
            "{}",
            status
                .message
                .rsplit("strict decoding error: ")
                .next()
                .unwrap_or_default()
        ),
        kube::Error::SerdeError(_) => {
            anyhow!(error).context("use the plugin of the operator's release")
        }
        _ => anyhow!(error).context("cannot reach the cluster: see `kubectl cluster-info`"),
    }
}

/// Returns true for a 403 Forbidden response.
pub fn is_forbidden(error: &kube::Error) -> bool {
    matches!(error, kube::Error::Api(status) if status.is_forbidden())
}

#[cfg(test)]
pub mod fake {
    //! A fake API server.

    use std::convert::Infallible;
    use std::sync::{Arc, Mutex};

    use http::{Request, Response, StatusCode};
    use kube::Client;
    use kube::client::Body;
    use serde_json::Value;

    /// Method and URI of each request.
    pub type Requests = Arc<Mutex<Vec<String>>>;

    /// Returns a client whose requests are handled by `respond`.
    pub fn client(
        respond: impl Fn(&str) -> (StatusCode, Value) + Send + 'static,
    ) -> (Client, Requests) {
        let requests = Requests::default();
        let log = Arc::clone(&requests);
        let service = tower::service_fn(move |request: Request<Body>| {
            let line = format!("{} {}", request.method(), request.uri());
            let (status, body) = respond(&line);
            log.lock().unwrap().push(line);
            let body = Body::from(serde_json::to_vec(&body).unwrap());
            let response = Response::builder().status(status).body(body).unwrap();
            async { Ok::<_, Infallible>(response) }
        });
        (Client::new(service, "default"), requests)
    }
}
