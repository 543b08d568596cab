//! Client setup, paginated lists and error hints.

use std::fmt::Debug;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, anyhow};
use clap::Args;
use guestcluster_shell::error::is_absent;
use k8s_openapi::api::core::v1::Pod;
use kube::api::{ApiResource, DynamicObject, GroupVersionKind, ListParams, LogParams};
use kube::config::{KubeConfigOptions, Kubeconfig};
use kube::{Api, Client, Config, Resource};
use serde::de::DeserializeOwned;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const READ_TIMEOUT: Duration = Duration::from_secs(30);
const PAGE_SIZE: u32 = 500;

/// Flags that select the infrastructure cluster.
#[derive(Args)]
pub struct Connection {
    /// Kubeconfig of the infrastructure cluster; default: $KUBECONFIG, or ~/.kube/config.
    #[arg(long, value_name = "FILE", global = true)]
    pub kubeconfig: Option<PathBuf>,
    /// Kubeconfig context; default: the current context.
    #[arg(long, value_name = "NAME", global = true)]
    pub context: Option<String>,
    /// User or ServiceAccount to impersonate in the infrastructure cluster.
    #[arg(long = "as", value_name = "USER", global = true)]
    pub as_user: Option<String>,
    /// Group to impersonate; can be repeated, and needs --as.
    #[arg(long, value_name = "GROUP", global = true)]
    pub as_group: Vec<String>,
}

impl Connection {
    /// Returns the kubeconfig files that kubectl reads, in order. They need not exist.
    #[allow(
        clippy::disallowed_methods,
        reason = "$KUBECONFIG is a list, unlike the flag"
    )]
    pub fn files(&self) -> Vec<PathBuf> {
        if let Some(file) = &self.kubeconfig {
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
    pub fn read(&self) -> anyhow::Result<Kubeconfig> {
        let mut files = self
            .files()
            .into_iter()
            .filter(|file| self.kubeconfig.is_some() || file.exists());
        Ok(files.try_fold(Kubeconfig::default(), |all, file| {
            all.merge(Kubeconfig::read_from(file)?)
        })?)
    }

    /// Returns a client and the context's namespace.
    pub async fn open(&self) -> anyhow::Result<(Client, String)> {
        let config = self.config().await?;
        let namespace = config.default_namespace.clone();
        Ok((interactive_client(config)?, namespace))
    }

    /// Reads the configuration of the selected context.
    pub async fn config(&self) -> anyhow::Result<Config> {
        anyhow::ensure!(
            self.as_user.is_some() || self.as_group.is_empty(),
            "--as-group needs --as"
        );
        let options = KubeConfigOptions {
            context: self.context.clone(),
            ..KubeConfigOptions::default()
        };
        let config = Config::from_custom_kubeconfig(self.read()?, &options).await;
        let mut config =
            config.context("no cluster is configured: set --kubeconfig or $KUBECONFIG")?;
        if let Some(user) = &self.as_user {
            config.auth_info.impersonate = Some(user.clone());
            config.auth_info.impersonate_groups = Some(self.as_group.clone());
        }
        Ok(config)
    }
}

/// Builds a client that fails fast, with short timeouts and no retries.
pub fn interactive_client(mut config: Config) -> Result<Client, kube::Error> {
    config.connect_timeout = Some(CONNECT_TIMEOUT);
    config.read_timeout = Some(READ_TIMEOUT);
    config.default_retry = false;
    Client::try_from(config)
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
                "listing {kind} is forbidden: request RBAC permission, or select another namespace with -n"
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
