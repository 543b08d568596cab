//! A pool has its own node image.

#![cfg(test)]

use serde_json::json;

use super::spec::{merge, run};
use super::{prod, settled};

#[test]
fn pool_image_replaces_only_that_pool() {
    let mut world = settled(prod().build());
    let pool =
        json!({ "name": "general", "replicas": 1, "image": { "registry": "example.com/gpu:1" } });
    world.edit(|cluster| merge(cluster, &json!({ "workers": [pool] })));
    let disks = run(&mut world, "DataVolume");
    let [image, root] = &disks[..] else {
        panic!("{disks:?}");
    };
    assert_eq!(
        image["spec"]["source"]["registry"]["url"],
        "docker://example.com/gpu:1"
    );
    assert_eq!(
        root["spec"]["source"]["pvc"]["name"],
        image["metadata"]["name"]
    );
    assert_eq!(
        world.running(),
        ["prod-cp-1", "prod-cp-2", "prod-cp-3", "prod-general-2"]
    );
}
