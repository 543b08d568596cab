//! Notes on operating a guest after the takeover.

use guestcluster_api::labels::{self, secret_purpose};
use guestcluster_api::names;

use crate::adopt::observed::Observed;
use crate::capi;

pub(in crate::adopt) fn notes(observed: &Observed) -> Vec<String> {
    let name = &observed.name;
    vec![
        format!(
            "Machines are replaced one at a time when their spec changes or they fail. \
             Replacements are named {name}-{}-1 and so on, get operator-managed disks and, in the \
             control plane, a stable Service IP. Machines with other names are still the adopted \
             ones.",
            names::CONTROL_PLANE_POOL
        ),
        "Adopted and new etcd members run side by side. An adopted machine loses its IP with its \
         Pod, so the operator replaces it instead of restarting it, for example when its host is \
         drained. Do not restart one manually: it would be replaced too, and a single-member etcd \
         would be lost."
            .to_owned(),
        format!(
            "Service {} remains the endpoint and selects new machines by the labels {} and {}. A \
             machine is removed from the Service before it is stopped.",
            capi::endpoint_service(name),
            labels::CAPI_CLUSTER,
            labels::CAPI_ROLE
        ),
        "KubeVirt's cloud provider and CSI driver keep working, because the VM labels and Node \
         annotations they need are kept. Do not enable spec.volumes beside that driver. \
         Resources applied by ClusterResourceSets stay in the \
         guest but are no longer reapplied."
            .to_owned(),
        format!(
            "--undo works until a machine is replaced or added. Its backup contains keys, so \
             delete it when you no longer need it: kubectl -n {} delete secret -l {}={name},{}={}",
            observed.namespace,
            labels::CLUSTER,
            labels::SECRET,
            secret_purpose::ADOPTION
        ),
    ]
}
