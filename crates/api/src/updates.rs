//! What setting, changing or removing each spec field does to a running guest.
//!
//! The reference page is generated from these lists. `crates/operator/tests/spec_updates.rs` checks
//! them against every field of the CRD.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use crate::spec::GuestClusterSpec;
use crate::status::{GuestClusterStatus, Revision};

/// The effect of an edit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Objects are updated, and no machine is replaced.
    InPlace,
    /// Later decisions follow the new value.
    Policy,
    /// Machines are replaced.
    Rollout,
    /// The field requests an operation.
    Request,
    /// One direction is allowed: see [`is_forward`].
    OneWay,
    /// The API server rejects the edit.
    Immutable,
}

impl Effect {
    /// All effects, in the order of the reference page.
    pub const ALL: [Self; 6] = [
        Self::InPlace,
        Self::Policy,
        Self::Rollout,
        Self::Request,
        Self::OneWay,
        Self::Immutable,
    ];

    /// Returns the effect for a path below `spec`, such as `workers[].machine.cpu`.
    pub fn of(path: &str) -> Option<Self> {
        let covers = |field: &&str| {
            let rest = path.strip_prefix(field);
            rest.is_some_and(|rest| rest.is_empty() || rest.starts_with(['.', '[']))
        };
        Self::ALL
            .into_iter()
            .find(|effect| effect.fields().iter().any(covers))
    }

    /// Returns the description for the reference page.
    pub const fn meaning(self) -> &'static str {
        match self {
            Self::InPlace => "applied in place",
            Self::Policy => "applied in place: governs what the operator does from then on",
            Self::Rollout => "replaces the affected machines, and waits with them",
            Self::Request => "requests an operation that replaces machines; see the field",
            Self::OneWay => "can change in one direction",
            Self::Immutable => "refused",
        }
    }

    /// Returns the fields with this effect. Each includes its descendants.
    pub const fn fields(self) -> &'static [&'static str] {
        match self {
            Self::InPlace => IN_PLACE,
            Self::Policy => POLICY,
            Self::Rollout => ROLLOUT,
            Self::Request => &["credentials.rotation", "restore", "rolloutAfter"],
            Self::OneWay => ONE_WAY,
            Self::Immutable => IMMUTABLE,
        }
    }
}

/// Immutable fields that can keep a guest from getting its first machine. They can be corrected while
/// [`GuestClusterStatus::awaits_first_machine`] holds.
pub const CORRECTABLE: &[&str] = &[
    "controlPlane.endpoint.gateway",
    "controlPlane.endpoint.port",
    ENDPOINT_TYPE,
    "controlPlane.endpoint.vip",
    "network.overlayPort",
    "network.podCIDR",
    "network.serviceCIDR",
];

impl GuestClusterStatus {
    /// Returns whether no machine, existing or reserved, and no restored data depends on the spec.
    pub fn awaits_first_machine(&self) -> bool {
        !self.initialised
            && self.original_uid.is_none()
            && self.restore.is_none()
            && self.control_plane.machines.is_empty()
            && self.workers.iter().all(|pool| pool.machines.is_empty())
    }
}

/// The same in CEL. Without a status, an edit is like creating the object with the new value.
pub(crate) const AWAITS_FIRST_MACHINE: &str = "!has(oldSelf.status) || (!oldSelf.status.initialised \
    && !has(oldSelf.status.originalUID) && !has(oldSelf.status.restore) \
    && size(oldSelf.status.controlPlane.machines) == 0 \
    && oldSelf.status.workers.all(w, size(w.machines) == 0))";

/// Returns the rule for the [`CORRECTABLE`] fields of `parent`. Only a rule at the root sees status.
pub(crate) fn fixed_by_first_machine(parent: &str, message: &str) -> kube::core::Rule {
    let unchanged = |path: &&str| {
        let (new, old) = (format!("self.spec.{path}"), format!("oldSelf.spec.{path}"));
        format!("(has({new}) ? has({old}) && {new} == {old} : !has({old}))")
    };
    let fields = CORRECTABLE.iter().filter(|path| path.starts_with(parent));
    let fields = fields.filter(|path| IMMUTABLE.contains(path));
    let unchanged = fields.map(unchanged).collect::<Vec<_>>().join(" && ");
    kube::core::Rule::new(format!("({unchanged}) || {AWAITS_FIRST_MACHINE}"))
        .message(message)
        .field_path(format!(".spec.{parent}"))
}

const IN_PLACE: &[&str] = &[
    "addons.flannelImage",
    "addons.manifests[].configMap",
    "addons.manifests[].name",
    "addons.manifests[].prune",
    "addons.manifests[].secret",
    "controlPlane.endpoint.annotations",
    "controlPlane.endpoint.sourceRanges",
    "controlPlane.replicas",
    "credentials.kubeconfigGeneration",
    "hibernated",
    "image.caConfigMap",
    "image.pullMethod",
    "image.pullSecret",
    "workers[].image.caConfigMap",
    "workers[].image.pullMethod",
    "workers[].image.pullSecret",
    "maintenance.migration",
    "network.isolation",
    "security.groupBindings",
    "volumes.enabled",
    "workers[].autoscaling",
    "workers[].labels",
    "workers[].replicas",
    "workers[].taints",
];

const POLICY: &[&str] = &[
    "addons.cni",
    "addons.manifests[].afterUpgrade",
    "addons.metricsServer",
    "addons.metricsServerImage",
    "addons.networkPoliciesImage",
    "backup",
    "capacityPolicy",
    "capacityScope",
    "controlPlane.drainTimeoutSeconds",
    "deletion",
    "kubeadmTimeoutSeconds",
    "network.mtu.verify",
    "loadBalancers",
    "maintenance.frozenUntil",
    "maintenance.latencyTimeoutSeconds",
    "maintenance.timeZone",
    "maintenance.windows",
    "paused",
    "repair",
    "security.networkPolicies",
    "volumes.snapshots",
    "volumes.storageClasses",
    "workers[].drainTimeoutSeconds",
    "workers[].rollout",
];

const ROLLOUT: &[&str] = &[
    "classRef",
    "controlPlane.apiServer",
    "controlPlane.audit",
    "controlPlane.auditWebhook",
    "controlPlane.certificateValidityPeriod",
    "controlPlane.controllerManager",
    "controlPlane.endpoint.certSANs",
    "controlPlane.endpoint.host",
    "controlPlane.etcd",
    "controlPlane.machine",
    "controlPlane.node",
    "controlPlane.oidc",
    "controlPlane.placement",
    "controlPlane.scheduler",
    "image.dataSource",
    "image.http",
    "image.pvc",
    "image.registry",
    "imageRepository",
    "maxPerHostPolicy",
    "network.mtu.machine",
    "node",
    "profile",
    "security.hardened",
    "security.kubeletCertificates",
    "version",
    "workers[].devices",
    "workers[].image.dataSource",
    "workers[].image.http",
    "workers[].image.pvc",
    "workers[].image.registry",
    "workers[].machine",
    "workers[].maxPerHost",
    "workers[].name",
    "workers[].node",
    "workers[].placement",
    "workers[].size",
];

/// A one-way field that is left out of a guest's record unless it is set.
pub const ISSUER: &str = "security.serviceAccountIssuer";
/// A one-way field that `security.hardened` sets too.
pub const ENCRYPTION: &str = "controlPlane.encryptionAtRest";
/// A one-way field.
pub const ENDPOINT_TYPE: &str = "controlPlane.endpoint.type";
/// A one-way field that changes only with [`ENDPOINT_TYPE`].
const ENDPOINT_CLASS: &str = "controlPlane.endpoint.loadBalancerClass";
/// The only one-way field that replaces no machine.
pub const KUBE_PROXY: &str = "addons.kubeProxy";

const ONE_WAY: &[&str] = &[
    KUBE_PROXY,
    ENCRYPTION,
    ENDPOINT_CLASS,
    ENDPOINT_TYPE,
    ISSUER,
];

const IMMUTABLE: &[&str] = &[
    "controlPlane.endpoint.gateway",
    "controlPlane.endpoint.port",
    "controlPlane.endpoint.vip",
    "network.dnsDomain",
    "network.machine",
    "network.overlayPort",
    "network.podCIDR",
    "network.serviceCIDR",
    "tenant",
    "topology",
];

/// The value of each immutable and one-way field, by path.
pub type FixedValues = BTreeMap<&'static str, Value>;

/// Returns the values of a spec. The default tenant is the `namespace`.
pub fn immutable_values(spec: &GuestClusterSpec, namespace: &str) -> FixedValues {
    let mut all = json!(spec);
    all["tenant"] = json!(spec.tenant.as_deref().unwrap_or(namespace));
    all["addons"]["kubeProxy"] = json!(spec.addons.kube_proxy != Some(false));
    all["controlPlane"]["encryptionAtRest"] = json!(spec.encrypts_at_rest());
    all["topology"] = json!(spec.topology);
    let value = |path: &str| path.split('.').fold(&all, |value, key| &value[key]).clone();
    let paths = IMMUTABLE.iter().chain(ONE_WAY);
    paths.map(|path| (*path, value(path))).collect()
}

/// Returns whether a running guest can take this change of one of the [`immutable_values`].
pub fn is_forward(path: &str, old: &FixedValues, new: &FixedValues) -> bool {
    match path {
        KUBE_PROXY => new[path] == false,
        ENCRYPTION => new[path] == true,
        ISSUER => old[path].is_null(),
        ENDPOINT_TYPE | ENDPOINT_CLASS => {
            matches!(old[ENDPOINT_TYPE].as_str(), Some("NodePort" | "ClusterIP"))
                && new[ENDPOINT_TYPE] == "LoadBalancer"
        }
        _ => false,
    }
}

/// Returns the first field whose change admission refuses. An edit can be withdrawn while it waits.
pub fn refused(
    old: &FixedValues,
    new: &FixedValues,
    status: &GuestClusterStatus,
) -> Option<&'static str> {
    let is_allowed = |path: &str| {
        let is_possible = |revision: &Revision| {
            is_forward(path, old, new) || revision.waiting.iter().any(|own| own == path)
        };
        old[path] == new[path]
            || (CORRECTABLE.contains(&path) && status.awaits_first_machine())
            || (path == KUBE_PROXY && status.keeps_kube_proxy)
            || status.revision.as_deref().is_some_and(is_possible)
    };
    old.keys().copied().find(|path| !is_allowed(path))
}

/// The same in CEL, for one field. `value` reads it from `self` or `oldSelf`. A failed restore could
/// not revert the edit, so the two must not come together.
pub(crate) fn one_way(path: &str, value: impl Fn(&str) -> String, is_forward: &str) -> String {
    let (new, old, revision) = (value("self"), value("oldSelf"), "oldSelf.status.revision");
    let restores = "has(self.spec.restore) && \
        (!has(oldSelf.spec.restore) || self.spec.restore.id != oldSelf.spec.restore.id)";
    format!(
        "({new}) == ({old}) || (has(oldSelf.status) && has({revision}) && ((({is_forward}) && !({restores})) \
         || (has({revision}.waiting) && '{path}' in {revision}.waiting)))"
    )
}

/// Returns what a message about one of the [`immutable_values`] must add.
pub fn hint(path: &str) -> &'static str {
    if path == ENCRYPTION {
        " (spec.security.hardened includes it)"
    } else {
        ""
    }
}

/// Returns the change of a one-way field that a running guest takes, in Markdown.
pub fn forward_change(path: &str) -> Option<&'static str> {
    Some(match path {
        KUBE_PROXY => "[off, and on again](../addons.md#turn-kube-proxy-off)",
        ENCRYPTION => {
            "[on](../guest-security.md#secure-a-running-guest), also through `security.hardened`"
        }
        ISSUER => "[a first one](../guest-security.md#secure-a-running-guest)",
        ENDPOINT_TYPE => {
            "[from `NodePort` or `ClusterIP` to `LoadBalancer`](../networking.md#move-to-a-load-balancer)"
        }
        ENDPOINT_CLASS => "only with the type",
        _ => return None,
    })
}

/// Immutable fields that a backup's data depends on.
pub const FIXED_BY_DATA: [&str; 3] = [
    "network.podCIDR",
    "network.serviceCIDR",
    "network.dnsDomain",
];

/// Completes the refusal of an edit that a guest can get when it is recreated from a backup.
pub const RECREATE: &str =
    "To keep the guest's data, see \"Change an immutable field\" in docs/disaster-recovery.md";
