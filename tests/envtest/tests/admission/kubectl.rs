//! The names of the CRDs, as people type them into kubectl.

use serde_json::{Value, json};

use crate::admission::cluster::{Cluster, ROOT, guest, read_yaml};

const CATEGORY: &str = "guestcluster-all";

/// One object of each kind.
fn objects() -> Vec<Value> {
    let backup = json!({
        "apiVersion": "guestcluster.dev/v1alpha1", "kind": "GuestClusterBackup", "spec": { "clusterName": "one" },
    });
    let examples = ["classes/class", "classes/rollout", "hostmaintenance"];
    let examples = examples.map(|name| {
        let text = std::fs::read_to_string(format!("{ROOT}/examples/{name}.yaml")).unwrap();
        let mut documents: Vec<Value> = serde_saphyr::from_multiple(&text).unwrap();
        documents.swap_remove(0)
    });
    let mut objects: Vec<_> = [guest("one", &json!({})), backup]
        .into_iter()
        .chain(examples)
        .collect();
    for object in &mut objects {
        object["metadata"] = json!({ "name": "one" });
    }
    objects
}

#[tokio::test]
#[ignore = "needs tools"]
async fn every_name_selects_exactly_its_kind() {
    let cluster = Cluster::start(&[]).await;
    cluster.kubectl("create --warnings-as-errors -f config/crd");
    cluster.kubectl("wait --for=condition=Established crd --all");
    for object in objects() {
        cluster.apply(&object.to_string());
    }
    let mut all = Vec::new();
    for file in std::fs::read_dir(format!("{ROOT}/config/crd")).unwrap() {
        let crd = read_yaml(file.unwrap().path());
        let names = &crd["spec"]["names"];
        // Only the Cluster Autoscaler uses these.
        if names["kind"] == "MachineSet" || names["kind"] == "Machine" {
            assert!(names["categories"].as_array().is_none_or(Vec::is_empty));
            continue;
        }
        let expected = format!(
            "{}.guestcluster.dev/one",
            names["singular"].as_str().unwrap()
        );
        let short = names["shortNames"].as_array().unwrap();
        for name in [&names["singular"], &names["plural"], &names["kind"]]
            .into_iter()
            .chain(short)
        {
            for command in [
                "get NAME",
                "get NAME one",
                "get NAME/one",
                "patch NAME one --type=merge --patch={}",
                "delete NAME --all --dry-run=server",
            ] {
                let command = command.replace("NAME", name.as_str().unwrap());
                assert_eq!(
                    cluster.kubectl(&format!("{command} -o name")).trim(),
                    expected,
                    "{command}"
                );
            }
            cluster.kubectl(&format!("describe {} one", name.as_str().unwrap()));
        }
        all.push(expected);
    }
    let listed = cluster.kubectl(&format!("get {CATEGORY} -o name"));
    let mut listed: Vec<_> = listed.lines().collect();
    listed.sort_unstable();
    all.sort_unstable();
    assert_eq!(listed, all);
}
