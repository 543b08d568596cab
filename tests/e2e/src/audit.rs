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

fn denials(requests: &[Write]) -> Vec<String> {
    let denial = |(index, write): (usize, &Write)| {
        let message = &write.response_status.as_ref()?.message;
        // The log has no message for a request that asks only for metadata. A role or a policy would
        // deny the retry too.
        let succeeds = |retry: &Write| {
            retry.code() < 300
                && retry.line() == write.line()
                && retry
                    .timestamp()
                    .duration_since(write.timestamp())
                    .as_secs()
                    < 60
        };
        let is_unknown_owner = message.contains(UNKNOWN_OWNER_KIND)
            || (message.is_empty()
                && write.code() == 403
                && requests[index..].iter().any(succeeds));
        (write.code() == 403 && !is_unknown_owner).then(|| format!("{}: {message}", write.line()))
    };
    requests.iter().enumerate().filter_map(denial).collect()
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
        Ok(denials(&self.requests(env)?))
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

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::{Write, denials};

    fn patch(second: u32, code: u16) -> Write {
        let write = json!({
            "verb": "patch", "user": { "username": "operator" }, "responseStatus": { "code": code },
            "objectRef": { "resource": "networkpolicies", "namespace": "n", "name": "a" },
            "requestReceivedTimestamp": format!("2027-01-01T00:00:{second:02}Z"),
        });
        from_value(write).unwrap()
    }

    #[test]
    fn refusal_without_a_message_counts_unless_its_retry_succeeds() {
        assert_eq!(denials(&[patch(0, 403), patch(30, 201)]), [""; 0]);
        assert_eq!(
            denials(&[patch(0, 200), patch(1, 403), patch(30, 403)]).len(),
            2
        );
    }
}
