//! Renders a guest's objects for a dry run against the site's admission.

use serde_json::{Value, json};

use crate::facts::priority;
use crate::manifests::{self, backup_pod};
use crate::model::desired::Desired;
use crate::model::observed::Infra;

/// Returns the endpoint Service, the objects of one machine of each pool, and a backup Pod.
pub fn sample_objects(desired: &Desired, infra: &Infra) -> Vec<Value> {
    let identity = &desired.identity;
    let mut objects = vec![manifests::with_ipv4(manifests::applied_endpoint(desired))];
    for pool in &desired.pools {
        let name = format!("{}-{}-1", identity.name, pool.name);
        if desired.has_service_address(pool.role) {
            objects.push(manifests::with_ipv4(manifests::address_service(
                desired, pool, &name,
            )));
        }
        let disks = manifests::machine_disks(desired, pool, &name).into_iter();
        objects.extend(disks.map(|disk| manifests::with_access_mode(infra, disk)));
        let mut vm = manifests::virtual_machine(desired, pool, &name, None);
        manifests::allow_bridged_migration(&mut vm, desired, pool);
        manifests::avoid_rebalancing(&mut vm, desired, pool);
        objects.push(priority::protect(vm, infra, pool));
    }
    for object in &mut objects {
        // Admission would look up the owner's CRD, which may not be installed yet.
        if let Some(owner) = object.body.pointer_mut("/metadata/ownerReferences/0") {
            owner["blockOwnerDeletion"] = json!(false);
        }
    }
    let pod = desired.settings.image.as_ref().map(|image| {
        let name = format!("{}-backup", identity.name);
        let mut pod = backup_pod::base(&identity.namespace, &name, image, &[], None);
        desired.settings.helper_pods.apply(&mut pod);
        if let Some(ids) = infra.pod_ids {
            ids.apply(&mut pod["spec"]);
        }
        pod
    });
    objects
        .into_iter()
        .map(|object| object.body)
        .chain(pod)
        .collect()
}
