//! Serializes `#cloud-config` user-data.

use std::collections::BTreeMap;
use std::fmt;

use base64::{Engine, engine::general_purpose::STANDARD};
use guestcluster_pki::SecretData;
use serde::Serialize;
use serde_json::Value;
use zeroize::Zeroizing;

use crate::{Error, NodeFile};

/// The Secret key from which KubeVirt reads user-data.
pub const USER_DATA_KEY: &str = "userdata";

/// Rendered user-data. It may hold secrets, so it is zeroized on drop and redacted in `Debug`.
#[derive(Clone)]
pub struct UserData(Zeroizing<String>);

impl fmt::Debug for UserData {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "UserData(<{} bytes>)", self.0.len())
    }
}

impl UserData {
    /// Returns the text, including secrets.
    pub fn expose(&self) -> &str {
        &self.0
    }

    /// Returns the `data` of the user-data Secret.
    pub fn to_secret(&self) -> SecretData {
        SecretData::from_iter([(USER_DATA_KEY, self.expose())])
    }
}

/// A file that cloud-init writes.
#[derive(Clone, Serialize)]
pub(crate) struct File {
    pub(crate) path: String,
    pub(crate) owner: &'static str,
    pub(crate) permissions: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    encoding: Option<&'static str>,
    pub(crate) content: Zeroizing<String>,
}

const SECRET_MODE: &str = "0600";
const PUBLIC_MODE: &str = "0644";

impl File {
    pub(crate) fn public(path: &str, content: &str) -> Self {
        Self {
            path: path.to_owned(),
            owner: "root:root",
            permissions: PUBLIC_MODE.to_owned(),
            encoding: None,
            content: Zeroizing::new(content.to_owned()),
        }
    }

    /// Base64 keeps YAML from interpreting any of the bytes.
    pub(crate) fn encoded(file: &NodeFile) -> Self {
        Self {
            permissions: file.permissions.clone(),
            encoding: Some("b64"),
            content: Zeroizing::new(STANDARD.encode(file.content.as_slice())),
            ..Self::public(&file.path, "")
        }
    }

    pub(crate) fn secret(path: &str, content: &str) -> Self {
        Self {
            permissions: SECRET_MODE.to_owned(),
            ..Self::public(path, content)
        }
    }
}

/// The cloud-init configuration, applied at first boot only.
#[derive(Serialize)]
pub(crate) struct CloudConfig<'a> {
    hostname: &'a str,
    /// Some distributions prefer the FQDN, which would not match the Node name.
    prefer_fqdn_over_hostname: bool,
    preserve_hostname: bool,
    /// Resolves the hostname without DNS. The kubelet looks it up at each registration and stalls
    /// for seconds if DNS is unreachable.
    manage_etc_hosts: &'static str,
    write_files: Vec<File>,
    runcmd: Vec<Vec<&'a str>>,
    #[serde(flatten)]
    modules: BTreeMap<&'static str, Value>,
}

impl<'a> CloudConfig<'a> {
    pub(crate) fn new(hostname: &'a str, write_files: Vec<File>, command: Vec<&'a str>) -> Self {
        Self {
            hostname,
            prefer_fqdn_over_hostname: false,
            preserve_hostname: false,
            manage_etc_hosts: "localhost",
            write_files,
            runcmd: vec![command],
            modules: BTreeMap::new(),
        }
    }

    pub(crate) fn with(self, modules: BTreeMap<&'static str, Value>) -> Self {
        Self { modules, ..self }
    }

    /// Serializes as JSON, which quotes every string.
    pub(crate) fn to_user_data(&self) -> Result<UserData, Error> {
        let json = serde_json::to_string_pretty(self)
            .map(Zeroizing::new)
            .map_err(|error| Error::Unwritable(error.to_string()))?;
        let yaml = Zeroizing::new(guestcluster_yaml::from_json(&json).into_owned());
        let text = Zeroizing::new(["#cloud-config\n", &yaml, "\n"].concat());
        Ok(UserData(text))
    }
}
