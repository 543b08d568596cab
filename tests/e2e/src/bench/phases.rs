//! Prints when each new machine reached each phase.
//!
//! It reads the objects' own timestamps afterwards, which costs the measured run no CPU time. They are
//! whole seconds.

use k8s_openapi::api::core::v1::Node;
use k8s_openapi::jiff::Timestamp;
use serde_json::{Value, json};

use crate::env::TestEnv;

const PHASES: [&str; 5] = ["VM", "disk", "running", "Node", "Ready"];

/// Prints the seconds from `started` to each phase, for the machines that were created since.
pub(crate) async fn print(
    env: &TestEnv,
    namespace: &str,
    nodes: impl IntoIterator<Item = Node>,
    started: Timestamp,
) -> anyhow::Result<()> {
    let list = ["get", "vm,dv,vmi", "-n", namespace, "-o", "json"];
    let objects: Value = serde_json::from_str(&env.kubectl(&list).await?)?;
    let objects = || objects["items"].as_array().into_iter().flatten();
    let seconds = |time: &Value| {
        let time: Timestamp = time.as_str()?.parse().ok()?;
        Some(time.as_second() - started.as_second())
    };
    let mut rows = Vec::new();
    for node in nodes {
        let name = node.metadata.name.clone().unwrap_or_default();
        let find = |kind: &str, name: &str| {
            let is_it = |one: &&Value| one["kind"] == kind && one["metadata"]["name"] == name;
            objects().find(is_it).unwrap_or(&Value::Null)
        };
        let (node, disk) = (json!(node), find("DataVolume", &format!("{name}-root")));
        let transitions =
            &find("VirtualMachineInstance", &name)["status"]["phaseTransitionTimestamps"];
        let times = [
            &find("VirtualMachine", &name)["metadata"]["creationTimestamp"],
            &entry(&disk["status"]["conditions"], "type", "Ready")["lastTransitionTime"],
            &entry(transitions, "phase", "Running")["phaseTransitionTimestamp"],
            &node["metadata"]["creationTimestamp"],
            &entry(&node["status"]["conditions"], "type", "Ready")["lastTransitionTime"],
        ];
        rows.push((times.map(seconds), name));
    }
    rows.retain(|([created, ..], _)| created.is_some_and(|created| created >= 0));
    rows.sort_by_key(|([.., ready], _)| *ready);
    println!("  {}", PHASES.map(|phase| format!("{phase:>8}")).concat());
    for (times, name) in rows {
        let cell =
            |time: Option<i64>| format!("{:>8}", time.map_or("-".to_owned(), |t| t.to_string()));
        println!("  {}  {name}", times.map(cell).concat());
    }
    Ok(())
}

fn entry<'a>(list: &'a Value, key: &str, value: &str) -> &'a Value {
    let mut entries = list.as_array().into_iter().flatten();
    entries
        .find(|entry| entry[key] == value)
        .unwrap_or(&Value::Null)
}
