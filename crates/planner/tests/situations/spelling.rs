//! Edits that only spell a value differently.

use rstest::rstest;
use serde_json::{Value, json};

use super::spec::{guest, merge};
use super::{MAX_TICKS, settled};

fn machine(key: &str, value: impl Into<Value>) -> Value {
    json!({ "controlPlane": { "machine": { key: value.into() } } })
}

fn node(key: &str, value: impl Into<Value>) -> Value {
    json!({ "node": { key: value.into() } })
}

#[rstest]
#[case(["4Gi", "4096Mi"].map(|size| machine("memory", size)))]
#[case(["4G", "4e9"].map(|size| machine("memory", size)))]
#[case(["20Gi", "20480Mi"].map(|size| machine("rootDisk", json!({ "size": size }))))]
#[case(["1.5Gi", "1536Mi"].map(|size| machine("etcdDisk", json!({ "size": size }))))]
#[case([["a", "b"], ["b", "a"]].map(|names| machine("dataDisks", names.map(|name| json!({ "name": name })))))]
#[case(["0.5", "500m"].map(|cpu| node("kubelet", json!({ "kubeReserved": { "cpu": cpu } }))))]
#[case(["ssh-rsa AAAAa", "ssh-rsa AAAAa\n"].map(|key| node("sshAuthorizedKeys", [key])))]
#[case([None, Some("644")].map(|mode| node("files", [json!({ "path": "/a", "content": "", "permissions": mode })])))]
#[case([None, Some("registry.k8s.io")].map(|name| json!({ "imageRepository": name })))]
#[case([None, Some("tenant-a")].map(|name| json!({ "image": { "registry": null, "pvc": { "name": "a", "namespace": name } } })))]
#[case([None, Some("Equal")].map(|operator| json!({ "controlPlane": { "placement": { "tolerations": [{ "key": "a", "operator": operator }] } } })))]
#[case(["1h", "60m"].map(|period| json!({ "controlPlane": { "certificateValidityPeriod": period } })))]
fn equal_values_replace_nothing(#[case] spellings: [Value; 2]) {
    let [a, b] = &spellings;
    for (before, after) in [(a, b), (b, a)] {
        let mut world = settled(guest(before));
        let objects = world.object_names();
        world.edit(|cluster| merge(cluster, after));
        assert!(world.run_until_settled(MAX_TICKS));
        assert_eq!(world.object_names(), objects, "{before} to {after}");
        assert!(world.is_idle(), "{before} to {after}");
    }
}

#[test]
fn alias_is_dropped_with_its_last_machine() {
    let mut world = settled(guest(&machine("memory", "4096Mi")));
    assert_eq!(world.status().template_aliases.len(), 1);
    world.edit(|cluster| merge(cluster, &machine("memory", "5Gi")));
    assert!(world.run_until_settled(MAX_TICKS));
    assert_eq!(world.running(), ["prod-cp-2"]);
    assert!(world.status().template_aliases.is_empty());
}
