//! Reads writes from the audit log of the infrastructure API server.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Seek, SeekFrom};

use anyhow::Context as _;
use k8s_openapi::jiff::Timestamp;
use serde::Deserialize;

use crate::env::{RELEASE, SYSTEM, TestEnv};

/// A mutating request.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Write {
    /// The API verb.
    pub verb: String,
    user: User,
    request_received_timestamp: Timestamp,
    object_ref: Option<ObjectRef>,
    response_status: Option<ResponseStatus>,
}

#[derive(Clone, Debug, Deserialize)]
struct User {
    username: String,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct ObjectRef {
    resource: String,
    subresource: String,
    namespace: String,
    name: String,
}

#[derive(Clone, Debug, Deserialize)]
struct ResponseStatus {
    code: Option<u16>,
    #[serde(default)]
    message: String,
}

/// An API server that checks owner references learns of a new CRD only every 30 s, and answers 403
/// with this until then, whatever the roles allow.
const UNKNOWN_OWNER_KIND: &str = "cannot find RESTMapping for APIVersion guestcluster.dev/";

const WRITE_VERBS: [&str; 5] = ["create", "update", "patch", "delete", "deletecollection"];

impl Write {
    /// Formats the request as `verb resource[/subresource] namespace/name`.
    pub fn line(&self) -> String {
        let object = self.object_ref.clone().unwrap_or_default();
        let sub = if object.subresource.is_empty() {
            ""
        } else {
            "/"
        };
        format!(
            "{} {}{sub}{} {}/{}",
            self.verb, object.resource, object.subresource, object.namespace, object.name
        )
    }

    /// The resource, without subresource.
    pub fn resource(&self) -> &str {
        self.object_ref
            .as_ref()
            .map_or("", |object| &object.resource)
    }

    /// The namespace of the object.
    pub fn namespace(&self) -> &str {
        self.object_ref
            .as_ref()
            .map_or("", |object| &object.namespace)
    }

    /// The name of the object, or empty if the server generated it.
    pub fn name(&self) -> &str {
        self.object_ref.as_ref().map_or("", |object| &object.name)
    }

    /// The user who sent the request.
    pub fn user(&self) -> &str {
        &self.user.username
    }

    /// When the API server received the request.
    pub const fn timestamp(&self) -> Timestamp {
        self.request_received_timestamp
    }

    fn code(&self) -> u16 {
        self.response_status
            .as_ref()
            .and_then(|status| status.code)
            .unwrap_or_default()
    }

    fn is_from_operator(&self) -> bool {
        self.user.username == format!("system:serviceaccount:{SYSTEM}:{RELEASE}")
    }

    /// Leases and Events are not counted.
    fn is_counted(&self) -> bool {
        WRITE_VERBS.contains(&self.verb.as_str())
            && !["leases", "events"].contains(&self.resource())
    }
}

/// A position in the audit log.
#[derive(Clone, Copy, Debug)]
pub struct Mark {
    offset: u64,
    /// A request is logged after it completes, which can be after a test has seen its effect.
    time: Timestamp,
}

impl Mark {
    /// The beginning of the log.
    pub const START: Self = Self {
        offset: 0,
        time: Timestamp::MIN,
    };

    /// Returns the current end of the log.
    pub fn now(env: &TestEnv) -> anyhow::Result<Self> {
        let file = env.infra()?.run_dir().audit_log();
        let offset = std::fs::metadata(&file)
            .with_context(|| format!("{}", file.display()))?
            .len();
        let time = Timestamp::now();
        Ok(Self { offset, time })
    }

    /// Returns the operator's successful writes since the mark.
    pub fn writes(self, env: &TestEnv) -> anyhow::Result<Vec<Write>> {
        Ok(self
            .requests(env)?
            .into_iter()
            .filter(|write| write.code() < 300)
            .collect())
    }

    /// Returns all users' successful writes since the mark.
    pub fn all_writes(self, env: &TestEnv) -> anyhow::Result<Vec<Write>> {
        let mut writes = self.all_requests(env)?;
        writes.retain(|write| write.code() < 300);
        Ok(writes)
    }

    /// Counts successful writes per user since the mark.
    pub fn writes_by_user(self, env: &TestEnv) -> anyhow::Result<BTreeMap<String, usize>> {
        let mut counts = BTreeMap::new();
        for write in self.all_writes(env)? {
            *counts.entry(write.user.username).or_default() += 1;
        }
        Ok(counts)
    }

    /// Describes the operator's writes that a role or a policy denied, each with the reason.
    pub fn denied(self, env: &TestEnv) -> anyhow::Result<Vec<String>> {
        let denial = |write: &Write| {
            let message = &write.response_status.as_ref()?.message;
            (write.code() == 403 && !message.contains(UNKNOWN_OWNER_KIND))
                .then(|| format!("{}: {message}", write.line()))
        };
        Ok(self.requests(env)?.iter().filter_map(denial).collect())
    }

    /// Returns the operator's writes, including failed ones.
    pub fn requests(self, env: &TestEnv) -> anyhow::Result<Vec<Write>> {
        let mut requests = self.all_requests(env)?;
        requests.retain(Write::is_from_operator);
        Ok(requests)
    }

    fn all_requests(self, env: &TestEnv) -> anyhow::Result<Vec<Write>> {
        let mut file = std::fs::File::open(env.infra()?.run_dir().audit_log())?;
        file.seek(SeekFrom::Start(self.offset))?;
        let mut writes = Vec::new();
        for line in BufReader::new(file).lines() {
            // The last line may be half written.
            if let Ok(write) = serde_json::from_str::<Write>(&line?)
                && write.is_counted()
                && write.timestamp() >= self.time
            {
                writes.push(write);
            }
        }
        Ok(writes)
    }
}
