//! Lists the settings that an export cannot express, with reasons and workarounds.

mod reasons;

use std::collections::BTreeMap;
use std::fmt;

use guestcluster_api::spec::{Binding, EndpointType, GuestClusterSpec, Profile, Topology};
use guestcluster_planner::model::desired::Desired;
use serde_json::{Value, json};

use super::ApiVersion;
use super::node::Node;
use crate::spec_diff::{self, Path, SavedField};
use reasons::{Caveat, REASONS};

/// The default of protection depends on the profile, and `false` loses nothing.
const PROTECTION: &str = "/deletion/protected";

/// A GuestCluster setting without an equivalent in Cluster API or CAPK.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unmapped {
    /// The field, such as `spec.deletion.disks`.
    pub field: String,
    /// Why it is not exported.
    pub why: String,
    /// The workaround.
    pub instead: String,
    /// How the export handles it.
    pub fate: Handling,
}

/// How an export handles an unmapped setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Handling {
    /// Kept in an annotation for a later import; Cluster API ignores it.
    Annotation,
    /// The exported cluster behaves differently.
    Otherwise,
}

impl fmt::Display for Unmapped {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}; instead: {}", self.field, self.why, self.instead)?;
        match self.fate {
            Handling::Annotation => {
                f.write_str(" (kept only as an annotation, which Cluster API ignores)")
            }
            Handling::Otherwise => Ok(()),
        }
    }
}

/// Lists all unmapped settings. `issues_new_cas` means the guest has CAs that are not exported.
pub(super) fn list(
    desired: &Desired,
    kept: &BTreeMap<Path, SavedField>,
    version: ApiVersion,
    issues_new_cas: bool,
) -> Vec<Unmapped> {
    let mut list: Vec<_> = kept
        .iter()
        .filter(|(path, _)| {
            !spec_diff::is_translated(path) && (desired.protected || *path != PROTECTION)
        })
        .map(|(path, kept)| unmapped_field(path, kept))
        .collect();
    if desired.protected && !kept.contains_key(PROTECTION) {
        let by_default = SavedField {
            is: json!(true),
            read: Value::Null,
        };
        list.push(Unmapped {
            fate: Handling::Otherwise,
            ..unmapped_field(PROTECTION, &by_default)
        });
    }
    for pool in &desired.pools {
        for (path, instead) in Node::new(desired, pool).secrets {
            let reason = "the content is not in the manifests, and machines wait for its Secret";
            let note = note((&format!("file {path}"), reason, &instead));
            if !list.contains(&note) {
                list.push(note);
            }
        }
    }
    let mut add_if = |applies: bool, caveat: Caveat<'_>| list.extend(applies.then(|| note(caveat)));
    for caveat in ALWAYS {
        add_if(true, *caveat);
    }
    add_if(issues_new_cas, NEW_CAS);
    let endpoint = desired.endpoint();
    let is_load_balancer = endpoint.type_ == EndpointType::LoadBalancer;
    add_if(is_load_balancer && endpoint.host.is_none(), LOAD_BALANCER);
    add_if(endpoint.host.is_some(), ADDRESS);
    add_if(endpoint.type_ == EndpointType::External, EXTERNAL);
    add_if(desired.is_masqueraded(), MASQUERADE);
    add_if(desired.network.machine.binding == Binding::Bridge, BRIDGE);
    let image = &desired.image;
    add_if(image.registry.is_some() || image.http.is_some(), IMAGE);
    add_if(
        image.pull_secret.is_some() || image.ca_config_map.is_some(),
        IMAGE_CREDENTIALS,
    );
    add_if(
        image
            .namespace()
            .is_some_and(|other| other != desired.identity.namespace),
        SHARED_IMAGE,
    );
    add_if(image.data_source.is_some(), DATA_SOURCE);
    let mut disks = desired.pools.iter().flat_map(|pool| pool.machine.disks());
    add_if(disks.any(|disk| disk.access_mode.is_none()), ACCESS_MODE);
    add_if(version == ApiVersion::V1Beta1, API_TIMEOUT);
    add_if(desired.topology == Topology::Converged, CONVERGED);
    add_if(desired.profile == Profile::Lab, LAB);
    list
}

/// Returns whether a switch is off, and would be if it were omitted. Then nothing is lost.
pub(super) fn is_off_by_default(spec: &GuestClusterSpec, path: &str, field: &SavedField) -> bool {
    if field.is != json!(false) || !field.read.is_null() {
        return false;
    }
    let removal = SavedField {
        is: Value::Null,
        read: field.is.clone(),
    };
    let without = spec_diff::restore(json!(spec), &[(path.to_owned(), removal)].into());
    serde_json::from_value::<GuestClusterSpec>(without).is_ok_and(|without| without == *spec)
}

pub(super) fn note((field, reason, instead): Caveat<'_>) -> Unmapped {
    Unmapped {
        field: field.to_owned(),
        why: reason.to_owned(),
        instead: instead.to_owned(),
        fate: Handling::Otherwise,
    }
}

const ALWAYS: &[Caveat<'_>] = &[
    (
        "the running guest",
        "the manifests create new machines with an empty etcd; no data is migrated",
        "restore a backup of the guest into the new cluster, then delete the GuestCluster",
    ),
    (
        "metadata.namespace",
        "a namespace labelled guestcluster.dev/guests only admits GuestCluster VMs",
        "export to another namespace, and copy the PVCs and Secrets that the manifests reference",
    ),
    (
        "spec.controlPlane.machine.rootDisk",
        "CAPK uses dataVolumeTemplates, so deleting a VirtualMachine deletes its disks, including etcd data",
        "back up etcd, and do not delete VirtualMachines manually",
    ),
    (
        "spec.controlPlane.placement",
        "CAPK reports no failure domains, so Cluster API does not spread machines over zones",
        "rely on the template's topologySpreadConstraints, which prefer separate zones",
    ),
    (
        "bootstrap check",
        "checkStrategy is none, because the image may not run an SSH server",
        "set checkStrategy: ssh in the KubevirtMachineTemplates if it does and CAPK can reach \
         port 22 on the machines",
    ),
    (
        "first boot",
        "CAPK adds a capk user with its own SSH key and sudo access to each machine, and appends \
         its own cloud-init volume",
        "nothing; this cannot be disabled",
    ),
    (
        "spec.maintenance, spec.repair, spec.capacityPolicy",
        "Cluster API has no N+1 analysis or co-location repair, and CAPK drains two control-plane \
         machines at once if two hosts are drained at once",
        "drain one host at a time",
    ),
    (
        "user-data",
        "CAPK leaves CA keys and join tokens in the user-data Secrets",
        "restrict access to the namespace's Secrets",
    ),
    (
        "DNS search domains",
        "Pods inherit the infrastructure's search domains from KubeVirt's DHCP server",
        "point the kubelet's resolv-conf to a file without them",
    ),
];

pub(super) const TOO_LARGE: Caveat<'_> = (
    "spec.node",
    "the settings are exported but too large for the annotation, so an import returns them per pool",
    "keep the GuestCluster's manifest",
);
const IMAGE_CREDENTIALS: Caveat<'_> = (
    "spec.image",
    "pullSecret and caConfigMap are referenced, not exported",
    "copy them to the Cluster's namespace",
);
const SHARED_IMAGE: Caveat<'_> = (
    "spec.image",
    "KubeVirt clones from another namespace as the VM's ServiceAccount",
    "allow the default ServiceAccount of the Cluster's namespace to create datavolumes/source in the image's namespace",
);
const DATA_SOURCE: Caveat<'_> = (
    "spec.image.dataSource",
    "each new machine clones whatever the DataSource points to at that time",
    "use image.pvc to pin the image",
);
const ACCESS_MODE: Caveat<'_> = (
    "accessMode",
    "disks without one get no PVC if CDI's StorageProfile is empty",
    "set accessMode on every disk, or fill in the StorageProfile",
);
const API_TIMEOUT: Caveat<'_> = (
    "kubeadm timeouts",
    "v1beta1 has no field for them, so kubeadm init waits only one minute for the API server",
    "export v1beta2 for slow hosts",
);
const NEW_CAS: Caveat<'_> = (
    "authorities",
    "KubeadmControlPlane generates new CAs, so the running guest's kubeconfigs, ServiceAccount \
     tokens and certificates will not work in the new cluster",
    "export with --with-pki, and protect the output because it contains private keys",
);
const LOAD_BALANCER: Caveat<'_> = (
    "spec.controlPlane.endpoint.host",
    "CAPK uses a load balancer's IP, never its hostname",
    "if your load balancers only have hostnames, set endpoint.host to a name that reaches it on port 6443",
);
const ADDRESS: Caveat<'_> = (
    "spec.controlPlane.endpoint.host",
    "the address points to the running guest: new machines would contact it, and join it if they have its CAs",
    "while that guest runs, change the address in the KubevirtCluster's controlPlaneEndpoint and \
     the KubeadmControlPlane's certSANs before you apply the manifests",
);
const EXTERNAL: Caveat<'_> = (
    "spec.controlPlane.endpoint.type",
    "CAPK's endpoint Service is <cluster>-lb on port 6443, not <cluster>-api",
    "forward the host and port to <cluster>-lb",
);
/// The workaround for stable IPs under CAPK. A macro, because `concat!` only accepts literals.
macro_rules! stable_ip_workaround {
    () => {
        "attach machines to a secondary network whose DHCP provides a stable IP and the default \
         route, and list it first in the networks and interfaces of the KubevirtMachineTemplates; \
         keep the pod network second, for the endpoint Service and the readiness probe"
    };
}
const BRIDGE: Caveat<'_> = (
    "spec.network.machine.binding",
    "control-plane machines get no address Service and no peer-skip-client-san-verification in \
     etcd, so a restart changes a machine's IP and breaks its etcd member",
    stable_ip_workaround!(),
);
const MASQUERADE: Caveat<'_> = (
    "spec.network.machine.binding",
    "every machine sees itself as 10.0.2.2 and CAPK has no address Services, so etcd peering and \
     API server connections to kubelets fail with more than one machine",
    concat!("use binding Bridge, or ", stable_ip_workaround!()),
);
const IMAGE: Caveat<'_> = (
    "spec.image",
    "each machine imports the image instead of cloning a single import",
    "import it once into a PVC and set image.pvc",
);
const CONVERGED: Caveat<'_> = (
    "spec.topology",
    "kubeadm excludes control-plane Nodes from load balancers in a phase that KubeadmControlPlane needs",
    "remove the label node.kubernetes.io/exclude-from-external-load-balancers from the Nodes",
);
const LAB: Caveat<'_> = (
    "spec.profile",
    "KubeadmControlPlane never replaces its only machine",
    "run three replicas on separate hosts if the guest must survive a host failure",
);

fn unmapped_field(path: &str, kept: &SavedField) -> Unmapped {
    let (reason, instead) = REASONS
        .iter()
        .find(|(pattern, ..)| matches(pattern, path))
        .map_or(
            ("Cluster API has no field for it", "nothing"),
            |(_, reason, instead)| (reason, instead),
        );
    let value = if kept.is.is_null() {
        "not set".to_owned()
    } else {
        kept.is.to_string()
    };
    Unmapped {
        field: spec_diff::display_path(path),
        why: format!("{value} has no equivalent: {reason}"),
        instead: instead.to_owned(),
        fate: Handling::Annotation,
    }
}

/// Matches a path prefix. `*` matches one segment.
fn matches(pattern: &str, path: &str) -> bool {
    let mut segments = path.split('/');
    pattern.split('/').all(|expected| {
        segments
            .next()
            .is_some_and(|segment| expected == "*" || expected == segment)
    })
}
