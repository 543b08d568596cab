//! Client for a guest's etcd, using the JSON gateway.
//!
//! Members serve the gateway on their client port over mutual TLS (`enable-grpc-gateway`, on by
//! default). They are dialled at their machine's Service IP, which is a SAN in their certificates.
//!
//! # Guarantees
//! - The member list is a quorum read, so a partitioned member cannot serve it.
//! - A member is healthy only if it responded, has a leader and is not corrupt.

mod maintenance;
mod metrics;
#[cfg(test)]
mod real_tests;
mod status;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use guestcluster_external_apis::etcd::{STATUS_PATH, Status, integer};
use guestcluster_planner::model::observed::{AlarmKind, Etcd, EtcdAlarm, EtcdMember, Probe};
use guestcluster_runtime::apply::Writer;
use guestcluster_runtime::error::Error as CallError;
use http::Request;
use kube::Client;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tokio::time::timeout;

use crate::error::Error;
use crate::guest::client_cache::{ClientCache, ClientKey};

/// The etcd client port.
pub const CLIENT_PORT: u16 = 2379;
/// The guest controls the list, and each member costs memory and metric series.
const MAX_MEMBERS: usize = 32;

/// A client for one guest's etcd cluster.
#[derive(Debug)]
pub struct EtcdClient<'a> {
    clients: &'a ClientCache,
    /// Applies a timeout to each call.
    calls: &'a Writer,
    /// Member endpoints by machine name.
    members: &'a BTreeMap<String, MemberEndpoint>,
}

/// How to reach one etcd member.
#[derive(Clone, Debug)]
pub struct MemberEndpoint {
    /// Address and CA.
    pub key: ClientKey,
    /// Timeout for the status request.
    pub timeout: Duration,
}

#[derive(Debug, Deserialize)]
struct MemberList {
    #[serde(default)]
    members: Vec<Member>,
}

#[derive(Debug, Deserialize)]
struct Member {
    #[serde(rename = "ID", deserialize_with = "integer")]
    id: u64,
    #[serde(default)]
    name: String,
    #[serde(default, rename = "peerURLs")]
    peer_urls: Vec<String>,
    #[serde(default, rename = "isLearner")]
    learner: bool,
}

#[derive(Debug, Deserialize)]
struct Removed {}

#[derive(Debug, Deserialize)]
struct Moved {}

impl<'a> EtcdClient<'a> {
    pub(crate) const fn new(
        clients: &'a ClientCache,
        calls: &'a Writer,
        members: &'a BTreeMap<String, MemberEndpoint>,
    ) -> Self {
        Self {
            clients,
            calls,
            members,
        }
    }

    /// Returns the members with their health, and whether quorum is lost: members respond, but none
    /// has a leader.
    pub async fn observe(&self) -> (Probe<Etcd>, bool) {
        if self.members.is_empty() {
            return (Probe::NotProbed, false);
        }
        let mut statuses = self.statuses().await;
        self.fill_quotas(&mut statuses).await;
        let mut reason = "no etcd member is reachable".to_owned();
        for machine in query_order(&statuses) {
            // Otherwise the member returns its local view.
            let body = json!({ "linearizable": true });
            match self
                .post::<MemberList>(machine, "/v3/cluster/member/list", &body)
                .await
            {
                Ok(list) if list.members.len() > MAX_MEMBERS => {
                    reason = format!("etcd lists more than {MAX_MEMBERS} members");
                }
                Ok(list) => return (Probe::Known(assemble(list, &statuses)), false),
                Err(error) => reason = error.explain(),
            }
        }
        let is_lost = !statuses.is_empty() && statuses.values().all(|s| s.leader.is_none());
        (Probe::Unreachable(reason), is_lost)
    }

    /// Removes a member. Succeeds if it is already removed.
    pub async fn remove(&self, id: u64, machine: &str) -> Result<(), Error> {
        let statuses = self.statuses().await;
        let mut last_error = Error::Gone("no etcd member is reachable".to_owned());
        for via in query_order(&statuses).filter(|via| *via != machine) {
            let body = json!({"ID": id.to_string()});
            match self
                .post::<Removed>(via, "/v3/cluster/member/remove", &body)
                .await
            {
                Ok(Removed {}) => return Ok(()),
                Err(error) if is_not_found(&error) => return Ok(()),
                Err(error) => last_error = error,
            }
        }
        Err(last_error)
    }

    /// Transfers leadership. Does nothing if `from` is not the leader.
    pub async fn move_leader(&self, from: &str, to: u64) -> Result<(), Error> {
        let status = self.status(from).await?;
        if status.leader.is_none() || status.leader != status.header.member_id {
            return Ok(());
        }
        let body = json!({ "targetID": to.to_string() });
        let path = "/v3/maintenance/transfer-leadership";
        self.post::<Moved>(from, path, &body).await.map(drop)
    }

    async fn status(&self, machine: &str) -> Result<Status, Error> {
        self.post(machine, STATUS_PATH, &json!({})).await
    }

    /// Queries all members concurrently.
    async fn statuses(&self) -> BTreeMap<String, Status> {
        let probe = |(machine, member): (&String, &MemberEndpoint)| {
            let (machine, limit) = (machine.clone(), member.timeout);
            async move {
                // This may read the CA from the infrastructure, which is not the member's delay.
                self.clients.get(self.target(&machine).ok()?).await.ok()?;
                let response = timeout(limit, self.status(&machine)).await;
                let status = response.ok()?.ok()?;
                Some((machine, status))
            }
        };
        futures::future::join_all(self.members.iter().map(probe))
            .await
            .into_iter()
            .flatten()
            .collect()
    }

    fn target(&self, machine: &str) -> Result<&ClientKey, Error> {
        let target = self.members.get(machine).map(|member| &member.key);
        target.ok_or_else(|| Error::Gone(format!("{machine} has no address")))
    }

    async fn post<T: DeserializeOwned>(
        &self,
        machine: &str,
        path: &str,
        body: &Value,
    ) -> Result<T, Error> {
        let client: Client = self.clients.get(self.target(machine)?).await?;
        let request = post_request(path, body)?;
        let call = format!("POST {path} on {machine}");
        self.calls
            .with_timeout(call, client.request(request))
            .await
            .map_err(Error::Etcd)
    }
}

fn post_request(path: &str, body: &Value) -> Result<Request<Vec<u8>>, Error> {
    Request::post(path)
        .header(http::header::CONTENT_TYPE, "application/json")
        .body(body.to_string().into_bytes())
        .map_err(|error| Error::Malformed(error.to_string()))
}

/// Lists the responding machines. Those with a leader come first: only they serve quorum reads.
fn query_order(statuses: &BTreeMap<String, Status>) -> impl Iterator<Item = &str> {
    let with_leader = statuses
        .iter()
        .filter(|(_, status)| status.leader.is_some());
    let leaderless = statuses
        .iter()
        .filter(|(_, status)| status.leader.is_none());
    with_leader
        .chain(leaderless)
        .map(|(machine, _)| machine.as_str())
}

fn assemble(list: MemberList, statuses: &BTreeMap<String, Status>) -> Etcd {
    // A member without a leader may have missed that an alarm was disarmed.
    let current = || statuses.values().filter(|status| status.leader.is_some());
    let alarms: BTreeSet<_> = current().flat_map(status::alarms).collect();
    let is_healthy = |member: &Member| {
        let corrupt = EtcdAlarm {
            member: member.id,
            kind: AlarmKind::Corrupt,
        };
        let status = statuses.get(&member.name);
        status.is_some_and(|status| status.leader.is_some()) && !alarms.contains(&corrupt)
    };
    let members = list.members.into_iter().map(|member| EtcdMember {
        healthy: is_healthy(&member),
        disconnected: false,
        database: statuses.get(&member.name).and_then(status::database),
        version: statuses.get(&member.name).and_then(status::version),
        id: member.id,
        name: member.name,
        peer_urls: member.peer_urls,
        learner: member.learner,
    });
    Etcd {
        members: members.collect(),
        leader: statuses.values().find_map(|status| status.leader),
        alarms: alarms.into_iter().collect(),
        revision: current()
            .filter_map(|status| status.header.revision)
            .min()
            .unwrap_or_default(),
    }
}

/// gRPC NotFound, sent as `code` in the body of a 404. A 404 without it comes from another server,
/// or from an etcd without the gateway.
const NOT_FOUND: u16 = 5;

fn is_not_found(error: &Error) -> bool {
    match error {
        Error::Etcd(CallError::Kube {
            source: kube::Error::Api(status),
            ..
        }) => status.code == NOT_FOUND,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use rstest::rstest;

    use super::*;

    fn list(text: &str) -> MemberList {
        serde_json::from_str(text).unwrap()
    }

    fn status(text: &str) -> Status {
        serde_json::from_str(text).unwrap()
    }

    #[test]
    fn parses_string_ids_and_defaults() {
        let list = list(
            r#"{"header": {"cluster_id": "1"}, "members": [
                {"ID": "15833178455043582144", "name": "a-cp-1",
                 "peerURLs": ["https://10.98.0.11:2380"],
                 "clientURLs": ["https://10.98.0.11:2379"]},
                {"ID": "2", "peerURLs": ["https://10.98.0.12:2380"], "isLearner": true}]}"#,
        );
        let statuses = BTreeMap::from([(
            "a-cp-1".to_owned(),
            status(r#"{"version": "3.6.8", "leader": "15833178455043582144", "raftTerm": "2"}"#),
        )]);
        let etcd = assemble(list, &statuses);
        assert_eq!(etcd.leader, Some(15_833_178_455_043_582_144));
        assert_eq!(
            etcd.members,
            [
                EtcdMember {
                    id: 15_833_178_455_043_582_144,
                    name: "a-cp-1".to_owned(),
                    peer_urls: vec!["https://10.98.0.11:2380".to_owned()],
                    learner: false,
                    healthy: true,
                    version: Some("3.6.8".to_owned()),
                    ..EtcdMember::default()
                },
                EtcdMember {
                    id: 2,
                    name: String::new(),
                    peer_urls: vec!["https://10.98.0.12:2380".to_owned()],
                    learner: true,
                    healthy: false,
                    ..EtcdMember::default()
                },
            ]
        );
    }

    #[test]
    fn leaderless_member_is_unhealthy_and_queried_last() {
        let statuses = BTreeMap::from([
            ("a-cp-1".to_owned(), status(r#"{"leader": "0"}"#)),
            ("a-cp-2".to_owned(), status(r#"{"leader": "7"}"#)),
            ("a-cp-3".to_owned(), status("{}")),
        ]);
        assert_eq!(
            query_order(&statuses).collect::<Vec<_>>(),
            ["a-cp-2", "a-cp-1", "a-cp-3"]
        );
        let members = list(r#"{"members": [{"ID": "1", "name": "a-cp-1"}]}"#);
        assert!(!assemble(members, &statuses).members[0].healthy);
    }

    #[rstest]
    #[case::member_not_found(
        r#"{"code": 5, "message": "etcdserver: member not found", "details": []}"#,
        true
    )]
    #[case::unhealthy_cluster(
        r#"{"code": 9, "message": "etcdserver: unhealthy cluster", "details": []}"#,
        false
    )]
    #[case::no_gateway("404 page not found", false)]
    #[tokio::test]
    async fn only_grpc_not_found_means_removed(#[case] body: &'static str, #[case] gone: bool) {
        let service = tower::service_fn(move |_: Request<kube::client::Body>| async move {
            let body = kube::client::Body::from(body.as_bytes().to_vec());
            let response = http::Response::builder().status(404).body(body).unwrap();
            Ok::<_, std::convert::Infallible>(response)
        });
        let client = Client::new(service, "default");
        let request = Request::post("/v3/cluster/member/remove").body(Vec::new());
        let source = client.request::<Removed>(request.unwrap()).await;
        let source = source.unwrap_err();
        let call = "ask".to_owned();
        let error = Error::Etcd(CallError::Kube { call, source });
        assert_eq!(is_not_found(&error), gone);
    }

    #[test]
    fn rejects_non_numeric_id() {
        assert!(serde_json::from_str::<MemberList>(r#"{"members": [{"ID": "x"}]}"#).is_err());
    }
}
