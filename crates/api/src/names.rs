//! Object names, derived from cluster, pool and ordinal. Admission enforces [`MAX_CLUSTER`] and
//! [`MAX_POOL`], which keep machine names within the 63 characters of a hostname or label value.

/// Maximum length of a GuestCluster name.
pub const MAX_CLUSTER: usize = 30;
/// Maximum length of a pool name.
pub const MAX_POOL: usize = 20;
/// Reserved pool name of the control plane.
pub const CONTROL_PLANE_POOL: &str = "cp";
/// The PriorityClass that new control-plane VMs get by default, if it exists.
pub const CONTROL_PLANE_PRIORITY_CLASS: &str = "guestcluster-control-plane";

/// Returns `<cluster>-<pool>-<n>`, the name of a machine's VM, address Service, Node and etcd
/// member. Ordinals increase per pool. A guest that is recreated from a backup may reuse later ones.
pub fn machine(cluster: &str, pool: &str, ordinal: u32) -> String {
    format!("{cluster}-{pool}-{ordinal}")
}

/// Parses the ordinal from the name of a machine in this cluster and pool.
pub fn ordinal(cluster: &str, pool: &str, name: &str) -> Option<u32> {
    let rest = name.strip_prefix(cluster)?.strip_prefix('-')?;
    let digits = rest.strip_prefix(pool)?.strip_prefix('-')?;
    let canonical = digits.bytes().all(|b| b.is_ascii_digit()) && !digits.starts_with('0');
    canonical.then(|| digits.parse().ok()).flatten()
}

/// The guest API's endpoint Service.
pub fn endpoint_service(cluster: &str) -> String {
    format!("{cluster}-api")
}

/// Returns the name of the PVC that holds an uploaded backup. No disk's name has a dot.
pub fn upload_claim(cluster: &str, sha256: &str) -> String {
    format!("{cluster}.upload-{sha256:.8}")
}

/// The PVC and the key Secret of backups without a destination.
pub fn backup_storage(cluster: &str) -> String {
    format!("{cluster}.backups")
}

/// Returns whether [`upload_claim`] gives this name.
pub fn is_upload_claim(cluster: &str, name: &str) -> bool {
    name.starts_with(&upload_claim(cluster, ""))
}

/// The ConfigMap with the public documents of the guest's service account issuer.
pub fn issuer(cluster: &str) -> String {
    format!("{cluster}-issuer")
}

/// The NetworkPolicy of the guest's machines.
pub fn network_policy(cluster: &str) -> String {
    format!("{cluster}-isolation")
}

/// The guest's MigrationPolicy, which is cluster-scoped. Neither part can contain a dot, so the
/// name is unique.
pub fn migration_policy(namespace: &str, cluster: &str) -> String {
    format!("{namespace}.{cluster}")
}

/// The Pod that serves a restore's snapshot, with its Secret, Service and PVC.
pub fn snapshot_server(cluster: &str, restore: u32) -> String {
    format!("{cluster}-restore-{restore}-snapshot")
}

/// Returns whether `name` is a [`snapshot_server`] of this cluster.
pub fn is_snapshot_server(cluster: &str, name: &str) -> bool {
    name.strip_suffix("-snapshot")
        .is_some_and(|name| ordinal(cluster, "restore", name).is_some())
}

/// The autoscaler's Deployment, ServiceAccount, Role, RoleBinding and Secret. The chart's admission
/// policies rely on the suffix.
pub fn autoscaler(cluster: &str) -> String {
    format!("{cluster}-guest-autoscaler")
}

/// The MachineSet of a pool. Neither name has dots, so no other guest has this one.
pub fn machine_set(cluster: &str, pool: &str) -> String {
    format!("{cluster}.{pool}")
}

/// The CSI controller's Deployment, ServiceAccount, Role, RoleBinding and Secret. The chart's
/// admission policies derive the cluster from this name.
pub fn csi_controller(cluster: &str) -> String {
    format!("{cluster}-guest-csi")
}

/// A machine's user-data Secret.
pub fn user_data_secret(machine: &str) -> String {
    format!("{machine}-user-data")
}

/// A machine's root DataVolume and PVC.
pub fn root_disk(machine: &str) -> String {
    format!("{machine}-root")
}

/// The separate etcd disk of a control-plane machine.
pub fn etcd_disk(machine: &str) -> String {
    format!("{machine}-etcd")
}

/// An extra data disk of a machine.
pub fn data_disk(machine: &str, disk: &str) -> String {
    format!("{machine}-data-{disk}")
}

/// The golden image PVC. `digest` is the hex digest of the image source.
pub fn golden_image(digest: &str) -> String {
    format!("guest-image-{}", digest.get(..16).unwrap_or(digest))
}

/// Secrets with Cluster API's names and formats.
pub mod secrets {
    /// The Kubernetes CA.
    pub fn ca(cluster: &str) -> String {
        format!("{cluster}-ca")
    }
    /// The etcd CA.
    pub fn etcd(cluster: &str) -> String {
        format!("{cluster}-etcd")
    }
    /// The front-proxy CA.
    pub fn proxy(cluster: &str) -> String {
        format!("{cluster}-proxy")
    }
    /// Key pair that signs service-account tokens.
    pub fn service_account(cluster: &str) -> String {
        format!("{cluster}-sa")
    }
    /// Key that encrypts the guest's Secrets in etcd. Cluster API has no counterpart.
    pub fn encryption(cluster: &str) -> String {
        format!("{cluster}-encryption")
    }
    /// Administrator's kubeconfig, key `value`.
    pub fn kubeconfig(cluster: &str) -> String {
        format!("{cluster}-kubeconfig")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_ordinal_of_own_machines_only() {
        assert_eq!(ordinal("prod", "cp", &machine("prod", "cp", 12)), Some(12));
        for foreign in [
            "prod-cp-",
            "prod-cp-01",
            "prod-cp-1a",
            "prod-general-1",
            "prod2-cp-1",
            "prod-cp-+1",
        ] {
            assert_eq!(ordinal("prod", "cp", foreign), None, "{foreign}");
        }
    }

    #[test]
    fn longest_names_fit_label_value() {
        let name = machine(&"c".repeat(MAX_CLUSTER), &"p".repeat(MAX_POOL), 99_999);
        assert!(name.len() <= 63 && root_disk(&name).len() <= 63, "{name}");
    }
}
