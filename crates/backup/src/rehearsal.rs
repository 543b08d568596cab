//! Proves a backup by restoring it: [`fetch`], then etcd's own restore, then [`verify`].

use std::fs::{self, File};
use std::io::{self, Read};
use std::path::Path;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use guestcluster_api::names::secrets;
use guestcluster_external_apis::etcd::integer;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::archive::{self, Header, SNAPSHOT};
use crate::etcd::Member;
use crate::restore::{saved_cluster, saved_spec};
use crate::{Error, Keys, failed, read_text};

const EXPECTED: &str = "expected.json";
/// Every API server publishes its client CA here when it starts.
const CA_CONFIG_MAP: &str = "/registry/configmaps/kube-system/extension-apiserver-authentication";
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Ten minutes: etcd indexes the whole database before it serves.
const MAX_POLLS: usize = 2400;

/// What the restored etcd must contain.
#[derive(Serialize, Deserialize)]
struct Expected {
    revision: i64,
    ca: String,
}

/// Verifies a backup and writes its snapshot to `dir/snapshot.db`. Private keys are not written.
pub fn fetch(input: impl Read, keys: &Keys, sha256: &str, dir: &Path) -> Result<(), Error> {
    let mut snapshot =
        File::create(dir.join(SNAPSHOT)).map_err(failed("create the scratch file"))?;
    let header = archive::extract(input, keys, Some(sha256), &mut snapshot)?.header;
    let expected = Expected {
        revision: header.manifest.revision,
        ca: saved_ca(&header)?,
    };
    Ok(fs::write(dir.join(EXPECTED), json!(expected).to_string())?)
}

/// Returns the base64 body of the Kubernetes CA, if all Secrets that a restore needs are there.
fn saved_ca(header: &Header) -> Result<String, Error> {
    let name = &header.manifest.cluster;
    let find = |kind: &str, name: &str| {
        header
            .object(kind, name)
            .ok_or_else(|| Error::Damaged(format!("{kind} {name} is missing")))
    };
    find("GuestCluster", name)?;
    if saved_cluster(header).is_ok_and(|saved| saved_spec(&saved).encrypts_at_rest()) {
        find("Secret", &secrets::encryption(name))?;
    }
    for secret in [secrets::etcd, secrets::proxy, secrets::service_account] {
        find("Secret", &secret(name))?;
    }
    let pem = decode_compact(&find("Secret", &secrets::ca(name))?["data"]["tls.crt"]);
    let body = pem.split("-----").nth(2).filter(|body| !body.is_empty());
    body.map(str::to_owned)
        .ok_or_else(|| Error::Damaged("the saved CA is not PEM".to_owned()))
}

/// Decodes base64 and drops whitespace, because PEM can be wrapped differently.
fn decode_compact(value: &Value) -> String {
    let bytes = STANDARD
        .decode(value.as_str().unwrap_or_default())
        .unwrap_or_default();
    String::from_utf8_lossy(&bytes).split_whitespace().collect()
}

/// Waits for the restored etcd at `url`, reads it and returns a summary.
pub fn verify(url: &str, dir: &Path) -> Result<String, Error> {
    let expected: Expected =
        serde_json::from_str(&read_text(&dir.join(EXPECTED))?).map_err(io::Error::from)?;
    let etcd = Member::new(url, None)?;
    for _ in (0..MAX_POLLS).take_while(|_| etcd.healthy_status().is_err()) {
        std::thread::sleep(POLL_INTERVAL);
    }
    let revision = etcd.healthy_status()?.revision;
    if revision < expected.revision {
        return Err(Error::Damaged(format!(
            "it restores to revision {revision}, not {}",
            expected.revision
        )));
    }
    // Hashing makes etcd read every value.
    etcd.call("/v3/maintenance/hash", &json!({}))?;
    let published = etcd.call(
        "/v3/kv/range",
        &json!({ "key": STANDARD.encode(CA_CONFIG_MAP) }),
    )?;
    let published = decode_compact(&published["kvs"][0]["value"]);
    // A custom encryption configuration may cover ConfigMaps.
    if !published.contains(&expected.ca) && !published.starts_with("k8s:enc:") {
        return Err(Error::Damaged(
            "the restored cluster does not trust the saved CA".to_owned(),
        ));
    }
    let [from, to] = ["/registry/", "/registry0"].map(|key| STANDARD.encode(key));
    let all = etcd.call(
        "/v3/kv/range",
        &json!({ "key": from, "range_end": to, "count_only": true }),
    )?;
    Ok(format!(
        "Restored {} objects at revision {revision}",
        integer(&all["count"]).unwrap_or_default()
    ))
}
