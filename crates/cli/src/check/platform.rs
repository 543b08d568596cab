//! Recognises the platforms that ship KubeVirt, for what their APIs do not show.

use kube::ResourceExt;

use super::finding::Outcome;
use super::snapshot::{Read, Snapshot};

pub struct Platform {
    pub name: &'static str,
    sign: Sign,
    /// What its administrator must know.
    note: &'static str,
    /// Out of the box, its load balancer allocates no addresses.
    pub lacks_allocator: bool,
}

enum Sign {
    ApiGroup(&'static str),
    NodeAnnotation(&'static str),
    OperatingSystem(&'static str),
}

/// Until a dead host is fenced, its workers' StatefulSets and volumes stay down.
pub fn fencing(cluster: &Snapshot) -> Read<Outcome> {
    Ok(if cluster.serves("remediation.medik8s.io")? {
        Outcome::pass("NodeHealthCheck is installed, and can fence a dead host")
    } else if cluster.serves("harvesterhci.io")? {
        Outcome::pass("Harvester releases the VMs of a dead host")
    } else {
        Outcome::warn(
            "no fencer was found, so StatefulSets on a dead host's workers need manual intervention",
            "install one that powers the host off and gives it the out-of-service taint, such as NodeHealthCheck",
        )
    })
}

/// A platform precedes those that it may be built on.
const PLATFORMS: [Platform; 5] = [
    Platform {
        name: "Harvester",
        sign: Sign::ApiGroup("harvesterhci.io"),
        note: "empty a host with a HostMaintenance before its maintenance mode, which would halt machines",
        lacks_allocator: true,
    },
    Platform {
        name: "OpenShift",
        sign: Sign::ApiGroup("config.openshift.io"),
        note: "change the settings of KubeVirt and CDI in the HyperConverged object",
        lacks_allocator: false,
    },
    Platform {
        name: "Cozystack",
        sign: Sign::ApiGroup("cozystack.io"),
        note: "give guests a maintenance window, because its upgrades restart their machines",
        lacks_allocator: false,
    },
    Platform {
        name: "k3s",
        sign: Sign::NodeAnnotation("k3s.io/node-args"),
        note: "for load balancers with addresses of their own, replace ServiceLB",
        lacks_allocator: false,
    },
    Platform {
        name: "Talos",
        sign: Sign::OperatingSystem("Talos"),
        note: "raise --drain-timeout of `talosctl upgrade`, because machines move one by one",
        lacks_allocator: false,
    },
];

pub fn recognise(cluster: &Snapshot) -> Read<Option<&'static Platform>> {
    for platform in &PLATFORMS {
        let matches = match platform.sign {
            Sign::ApiGroup(group) => cluster.serves(group)?,
            Sign::NodeAnnotation(key) => cluster
                .nodes
                .as_ref()?
                .iter()
                .any(|node| node.annotations().contains_key(key)),
            Sign::OperatingSystem(name) => {
                let mut infos = cluster
                    .nodes
                    .as_ref()?
                    .iter()
                    .flat_map(|node| &node.status.node_info);
                infos.any(|info| info.os_image.starts_with(name))
            }
        };
        if matches {
            return Ok(Some(platform));
        }
    }
    Ok(None)
}

pub fn check(cluster: &Snapshot) -> Read<Outcome> {
    Ok(Outcome::pass(match recognise(cluster)? {
        Some(Platform { name, note, .. }) => format!("{name}: {note}"),
        None => "none recognised".to_owned(),
    }))
}
