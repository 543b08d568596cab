//! A fake etcd JSON gateway. As in protobuf JSON, 64-bit integers are strings and zero values are
//! omitted.

use std::time::Duration;

use serde_json::{Map, Value, json};

use crate::etcd::{
    Environment, Etcd, GrpcError, Member, TIMED_OUT, UNSUPPORTED_FOR_LEARNER, is_running,
};
use crate::reply::Reply;

/// How long etcd waits for a leader.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(7);

/// Handles a request to the member `local`. An added member gets `new_id`.
pub fn handle(
    etcd: &mut Etcd,
    local: &Member,
    env: Environment<'_>,
    path: &str,
    body: &Value,
    new_id: u64,
) -> Reply {
    if path == "/v3/maintenance/status" {
        return Reply::Json(200, status(etcd, local));
    }
    if path == "/metrics" {
        return Reply::Text(200, crate::metrics::etcd(peer_metrics(etcd, local, env)));
    }
    let outcome = if local.learner {
        Err(UNSUPPORTED_FOR_LEARNER)
    } else {
        dispatch(etcd, local.id, env, path, body, new_id)
    };
    match outcome {
        Ok(Some(mut response)) => {
            response["header"] = header(etcd, local);
            Reply::Json(200, response)
        }
        Ok(None) => Reply::Text(404, "Not Found\n".to_owned()),
        Err(error) if error == TIMED_OUT => {
            Reply::Delayed(REQUEST_TIMEOUT, Box::new(error_reply(error)))
        }
        Err(error) => error_reply(error),
    }
}

fn dispatch(
    etcd: &mut Etcd,
    via: u64,
    env: Environment<'_>,
    path: &str,
    body: &Value,
    new_id: u64,
) -> Result<Option<Value>, GrpcError> {
    let number = |key: &str| id(body.get(key).unwrap_or(&Value::Null));
    match path {
        "/v3/cluster/member/list" => {
            etcd.leader.ok_or(TIMED_OUT)?;
            Ok(Some(members(etcd)))
        }
        // A backup reads a missing key, to wait until the member has caught up. No key is stored,
        // so nothing is left to compact.
        "/v3/kv/range" | "/v3/kv/compaction" => {
            etcd.leader.map(|_| Some(json!({}))).ok_or(TIMED_OUT)
        }
        "/v3/maintenance/defragment" => Ok(Some(json!({}))),
        "/v3/cluster/member/add" => {
            let url = body["peerURLs"][0].as_str().unwrap_or_default();
            let member = Member {
                id: new_id,
                machine: String::new(),
                peer_url: url.to_owned(),
                learner: body["isLearner"] == true,
                started: None,
            };
            let fields = member_json(&member);
            etcd.add(member, via, env)?;
            let mut response = members(etcd);
            response["member"] = fields;
            Ok(Some(response))
        }
        "/v3/cluster/member/promote" => {
            etcd.promote(number("ID"), env)?;
            Ok(Some(members(etcd)))
        }
        "/v3/cluster/member/remove" => {
            etcd.remove(number("ID"), via, env)?;
            Ok(Some(members(etcd)))
        }
        "/v3/maintenance/transfer-leadership" => {
            etcd.transfer(via, number("targetID"), env)?;
            Ok(Some(json!({})))
        }
        _ => Ok(None),
    }
}

fn header(etcd: &Etcd, local: &Member) -> Value {
    json!({
        "cluster_id": etcd.cluster_id.to_string(),
        "member_id": local.id.to_string(),
        "raft_term": etcd.term.to_string(),
    })
}

fn status(etcd: &Etcd, local: &Member) -> Value {
    let mut status = json!({
        "header": header(etcd, local),
        "version": "3.6.15",
        "dbSize": "4194304",
        "dbSizeInUse": "3145728",
        "dbSizeQuota": "2147483648",
        "raftIndex": "100",
        "raftTerm": etcd.term.to_string(),
        "raftAppliedIndex": "100",
    });
    if let Some(leader) = etcd.leader {
        status["leader"] = json!(leader.to_string());
    } else {
        status["errors"] = json!(["etcdserver: no leader"]);
    }
    if local.learner {
        status["isLearner"] = json!(true);
    }
    status
}

/// The operator reads these when a host stops responding.
fn peer_metrics(etcd: &Etcd, local: &Member, env: Environment<'_>) -> String {
    let line = |peer: &Member| {
        let since = peer.started.filter(|_| is_running(peer, env.connectivity));
        let bytes = since.map_or(0, |since| {
            env.now.saturating_duration_since(since).as_millis()
        });
        format!(
            "etcd_network_peer_received_bytes_total{{From=\"{:x}\"}} {bytes}\n",
            peer.id
        )
    };
    let peers = etcd.members.iter().filter(|peer| peer.id != local.id);
    peers.map(line).collect()
}

fn members(etcd: &Etcd) -> Value {
    let members: Vec<Value> = etcd.members.iter().map(member_json).collect();
    json!({ "members": members })
}

fn member_json(member: &Member) -> Value {
    let mut fields = Map::new();
    fields.insert("ID".to_owned(), json!(member.id.to_string()));
    fields.insert("peerURLs".to_owned(), json!([member.peer_url]));
    if let Some(url) = member.client_url() {
        fields.insert("name".to_owned(), json!(member.machine));
        fields.insert("clientURLs".to_owned(), json!([url]));
    }
    if member.learner {
        fields.insert("isLearner".to_owned(), json!(true));
    }
    Value::Object(fields)
}

fn error_reply(error: GrpcError) -> Reply {
    let body = json!({ "code": error.code, "message": error.message });
    Reply::Json(error.http_status(), body)
}

/// The gateway accepts numbers and strings.
fn id(value: &Value) -> u64 {
    let text = value.as_str().and_then(|text| text.parse().ok());
    text.or_else(|| value.as_u64()).unwrap_or_default()
}
