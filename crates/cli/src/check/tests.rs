//! Runs the table in `cases.yaml` against a fake API server.

use std::collections::BTreeMap;

use clap::Parser;
use http::StatusCode;
use serde::Deserialize;
use serde_json::{Value, json};

use super::*;
use crate::connection::fake;

/// Responses by the last segment of the request path.
type Resources = BTreeMap<String, Value>;

#[derive(Deserialize)]
struct Table {
    healthy: Resources,
    cases: BTreeMap<String, Case>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Case {
    args: Vec<String>,
    given: Resources,
    expect: BTreeMap<String, Vec<String>>,
}

#[derive(Parser)]
#[command(no_binary_name = true)]
struct Arguments {
    #[command(flatten)]
    guest: PlannedGuest,
}

fn table() -> Table {
    serde_saphyr::from_str(include_str!("cases.yaml")).unwrap()
}

fn respond(resource: Value) -> (StatusCode, Value) {
    let body = match resource {
        Value::Number(code) => {
            let status = code.to_string().parse::<StatusCode>().unwrap();
            let reason = status.canonical_reason().unwrap().replace(' ', "");
            return (
                status,
                json!({"status": "Failure", "code": code, "reason": reason}),
            );
        }
        Value::String(version) => json!({"gitVersion": version}),
        Value::Array(items) => json!({"metadata": {}, "items": items}),
        object => object,
    };
    (StatusCode::OK, body)
}

async fn check(given: Resources, args: &[String]) -> anyhow::Result<Vec<Finding>> {
    let mut resources = table().healthy;
    resources.extend(given);
    let (client, _) = fake::client(move |request| {
        assert!(request.starts_with("GET "), "{request}");
        let path = request.split('?').next().unwrap();
        respond(resources[path.rsplit('/').next().unwrap()].clone())
    });
    let guest = Arguments::try_parse_from(args)?.guest;
    let cluster = Snapshot::read(&client, guest.namespace.as_deref()).await?;
    Ok(evaluate(&cluster, &guest))
}

#[tokio::test]
async fn each_case_has_exactly_the_expected_findings() {
    for (name, mut case) in table().cases {
        for finding in check(case.given, &case.args).await.unwrap() {
            let expected = case.expect.remove(finding.check);
            let expected = expected.unwrap_or_else(|| vec!["pass".to_owned()]);
            let (json, text) = (json!(finding), finding::render(&[finding]));
            assert_eq!(json["status"], expected[0], "{name}: {text}");
            for part in &expected[1..] {
                assert!(text.contains(part), "{name}: no {part:?} in {text}");
            }
        }
        assert!(case.expect.is_empty(), "{name}: {:?}", case.expect);
    }
}

#[tokio::test]
async fn an_unreadable_resource_is_unknown_and_never_missing() {
    for resource in table().healthy.keys().filter(|key| *key != "version") {
        for code in [403, 500] {
            let given = [(resource.clone(), json!(code))].into();
            let mut findings = check(given, &[]).await.unwrap();
            findings.retain(|finding| finding.outcome.status != Status::Pass);
            let text = finding::render(&findings);
            assert!(text.contains(&format!("read {resource}")), "{text}");
            let mut statuses = findings.iter().map(|finding| finding.outcome.status);
            assert!(statuses.all(|status| status == Status::Unknown), "{text}");
        }
    }
}

#[tokio::test]
async fn rejected_credentials_are_an_error() {
    let given = [("version".to_owned(), json!(401))].into();
    let error = check(given, &[]).await.unwrap_err();
    assert!(error.to_string().contains("cannot query the cluster"));
}

#[test]
fn invalid_names_are_rejected() {
    for name in ["", "..", "a/b", "Tenant", "a-"] {
        assert!(object_name(name).is_err(), "{name:?}");
    }
}

#[tokio::test]
async fn advises_pod_cidrs_only_before_the_operator_is_installed() {
    let cilium =
        json!([{ "data": { "ipam": "cluster-pool", "cluster-pool-ipv4-cidr": "10.0.0.0/8" } }]);
    for is_new in [true, false] {
        let mut given = Resources::from([("configmaps".to_owned(), cilium.clone())]);
        given.extend(is_new.then(|| ("deployments".to_owned(), json!([]))));
        let text = finding::render(&check(given, &[]).await.unwrap());
        assert_eq!(
            text.contains(r#"'infra.podCIDRs=["10.0.0.0/8"]'"#),
            is_new,
            "{text}"
        );
    }
}
