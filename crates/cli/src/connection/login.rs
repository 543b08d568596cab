//! Runs a kubeconfig's exec plugin as client-go does.
//!
//! kube runs it three times for each client, gives it a piped stdin to consume, and never renews a
//! certificate.

use std::collections::BTreeMap;
use std::io::{ErrorKind, IsTerminal as _};
use std::process::Stdio;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Context as _, Result, bail, ensure};
use guestcluster_runtime::clock::now;
use k8s_openapi::jiff::Timestamp;
use kube::config::{ExecConfig, ExecInteractiveMode};
use serde::Deserialize;
use serde_json::json;
use tokio::process::Command;
use tokio::sync::Mutex;

/// Shared by all clients, and locked during a login, so that the user is asked once.
static CREDENTIALS: Mutex<BTreeMap<String, Credential>> = Mutex::const_new(BTreeMap::new());
static IS_SILENT: AtomicBool = AtomicBool::new(false);

/// The status of an ExecCredential.
#[derive(Clone, Default, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Credential {
    pub token: Option<String>,
    pub client_certificate_data: Option<String>,
    pub client_key_data: Option<String>,
    pub expiration_timestamp: Option<Timestamp>,
}

#[derive(Deserialize)]
struct Output {
    status: Credential,
}

/// Keeps exec plugins off the terminal from now on, for lookups that the user did not ask for.
pub fn forbid_prompts() {
    IS_SILENT.store(true, Ordering::Relaxed);
}

fn cache_key(plugin: &ExecConfig) -> String {
    json!([plugin.command, plugin.args, plugin.env, plugin.cluster]).to_string()
}

/// Returns the cached credential until it expires.
pub(super) async fn credential(plugin: &ExecConfig) -> Result<Credential> {
    let plugin = plugin.clone();
    // A request's timeout must not end a login that the user is typing.
    let login = tokio::spawn(async move {
        let (mut cache, key) = (CREDENTIALS.lock().await, cache_key(&plugin));
        let is_valid =
            |known: &&Credential| known.expiration_timestamp.is_none_or(|at| now() <= at);
        if let Some(known) = cache.get(&key).filter(is_valid) {
            return Ok(known.clone());
        }
        let name = plugin.command.as_deref().unwrap_or_default();
        let new = run(name, &plugin).await;
        let new = new.with_context(|| format!("cannot log in with {name}"))?;
        cache.insert(key, new.clone());
        Ok(new)
    });
    login.await?
}

/// Makes the next request log in again, unless another already has.
pub(super) async fn forget(plugin: &ExecConfig, rejected: &Credential) {
    let (mut cache, key) = (CREDENTIALS.lock().await, cache_key(plugin));
    if cache.get(&key) == Some(rejected) {
        cache.remove(&key);
    }
}

async fn run(name: &str, plugin: &ExecConfig) -> Result<Credential> {
    let is_silent = IS_SILENT.load(Ordering::Relaxed);
    let is_terminal = std::io::stdin().is_terminal();
    let is_interactive = match plugin.interactive_mode {
        _ if is_silent => false,
        Some(ExecInteractiveMode::Never) => false,
        Some(ExecInteractiveMode::Always) if !is_terminal => {
            bail!("its interactiveMode is Always, but standard input is not a terminal")
        }
        Some(ExecInteractiveMode::Always | ExecInteractiveMode::IfAvailable) | None => is_terminal,
    };
    let mut info = json!({
        "apiVersion": plugin.api_version, "kind": "ExecCredential",
        "spec": { "interactive": is_interactive },
    });
    if let Some(cluster) = &plugin.cluster {
        info["spec"]["cluster"] = json!(cluster);
    }
    let variables = plugin.env.iter().flatten().filter_map(|variable| {
        let value = variable.get("value").map_or("", String::as_str);
        Some((variable.get("name")?, value))
    });
    let inherit_if = |inherits| {
        if inherits {
            Stdio::inherit()
        } else {
            Stdio::null()
        }
    };
    let child = Command::new(name)
        .args(plugin.args.iter().flatten())
        .envs(variables)
        .env("KUBERNETES_EXEC_INFO", info.to_string())
        .stdin(inherit_if(is_interactive))
        .stderr(inherit_if(!is_silent))
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn();
    let output = match child {
        Err(error) if error.kind() == ErrorKind::NotFound => {
            let hint = plugin.install_hint.as_deref().unwrap_or("Install it.");
            let hint = hint.replace(|c: char| c.is_control() && !c.is_whitespace(), "");
            bail!("the executable was not found. {hint}")
        }
        child => child?.wait_with_output().await?,
    };
    ensure!(output.status.success(), "it failed ({})", output.status);
    parse(&output.stdout).context("it printed no ExecCredential with a token or a certificate")
}

/// A parser's error would quote the credential.
fn parse(stdout: &[u8]) -> Option<Credential> {
    let mut new = serde_saphyr::from_slice::<Output>(stdout).ok()?.status;
    for field in [
        &mut new.token,
        &mut new.client_certificate_data,
        &mut new.client_key_data,
    ] {
        field.take_if(|text| text.is_empty());
    }
    (new.token.is_some() || new.client_certificate_data.is_some()).then_some(new)
}
