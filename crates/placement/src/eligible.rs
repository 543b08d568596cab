//! Checks whether a host is eligible for a machine, ignoring other Pods.

use std::collections::BTreeMap;

use guestcluster_capacity::{Host, Quantity, Rounding, Taint, amount, cpu_manager};

use crate::VolumeAffinity;

/// A machine's scheduling constraints.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Requirements {
    /// Labels that the host must have.
    pub node_selector: BTreeMap<String, String>,
    /// Tolerations of the launcher Pod.
    pub tolerations: Vec<Toleration>,
    /// CPUs are not pinned, so the host needs no CPU manager.
    pub shared_cpu: bool,
    /// Node affinities of the PVs that the machine keeps when it moves.
    pub volumes: Vec<VolumeAffinity>,
    /// Requested CPUs. Only [`refusal`] reads this; other checks use the launcher Pod's requests.
    pub cpu: Quantity,
    /// Memory in bytes, excluding huge pages. Only [`refusal`] reads this.
    pub memory: Quantity,
    /// Huge pages (in bytes) and host devices by resource name. Only [`refusal`] reads this.
    pub extended: BTreeMap<String, Quantity>,
}

/// A toleration, as in a Pod.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Toleration {
    /// Key; `None` with operator `Exists` tolerates all.
    pub key: Option<String>,
    /// Whether the operator is `Exists`, which matches any value.
    pub exists: bool,
    /// Value.
    pub value: String,
    /// Effect; `None` means all.
    pub effect: Option<String>,
}

impl Toleration {
    /// Returns whether it matches the taint.
    pub fn tolerates(&self, taint: &Taint) -> bool {
        let key = match &self.key {
            Some(key) => *key == taint.key,
            None => self.exists,
        };
        let value = self.exists || self.value == taint.value;
        let effect = self
            .effect
            .as_ref()
            .is_none_or(|effect| *effect == taint.effect);
        key && value && effect
    }
}

/// The reason that a host cannot run a machine.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The Node is not Ready.
    #[error("is not ready")]
    NotReady,
    /// The Node is cordoned.
    #[error("is cordoned (kubectl uncordon)")]
    Cordoned,
    /// A label that KubeVirt requires is not `true`.
    #[error("does not run VMs: label {0} is not true")]
    NotForVms(&'static str),
    /// The node selector does not match.
    #[error("lacks the label {0}")]
    Label(String),
    /// The node affinity of a PV excludes the host.
    #[error("cannot attach the machine's disks (PV node affinity)")]
    Volume,
    /// A taint is not tolerated.
    #[error("has the taint {0}, which placement.tolerations does not tolerate")]
    Taint(String),
    /// The request exceeds the host's allocatable.
    #[error("has {} allocatable, the machine needs {}", there(resource, *has), needed(resource, *needs))]
    TooSmall {
        /// Resource name.
        resource: String,
        /// Allocatable.
        has: Quantity,
        /// Requested.
        needs: Quantity,
    },
    /// The request exceeds the host's free capacity.
    #[error("has {} free, the machine needs {}", there(resource, *free), needed(resource, *needs))]
    Full {
        /// Resource name.
        resource: String,
        /// Allocatable minus existing requests.
        free: Quantity,
        /// Requested.
        needs: Quantity,
    },
    /// Anti-affinity with the named machine, which runs on the host.
    #[error("already runs {0}")]
    Carries(String),
    /// The free capacity is reserved for the named pending or displaced machine.
    #[error("has capacity only for {0}, which also needs a host")]
    KeptFor(String),
    /// The tenant has reached its per-host cap.
    #[error("has reached maxPerHost ({cap}) for tenant {tenant}")]
    TenantCap {
        /// The machine's tenant.
        tenant: String,
        /// Maximum number of the tenant's machines per host.
        cap: usize,
    },
}

fn there(resource: &str, quantity: Quantity) -> String {
    format!("{} {resource}", amount(resource, quantity, Rounding::Down))
}

fn needed(resource: &str, quantity: Quantity) -> String {
    amount(resource, quantity, Rounding::Up)
}

/// KubeVirt's label on hosts that run VMs.
const SCHEDULABLE: &str = "kubevirt.io/schedulable";

impl Refusal {
    /// Whether the host lacks the CPU manager that dedicated CPUs need.
    pub fn is_missing_cpu_manager(&self) -> bool {
        matches!(
            *self,
            Self::NotForVms(cpu_manager::LABEL | cpu_manager::FORMER_LABEL)
        )
    }
}

/// The scheduler treats a cordon as this taint (`NodeUnschedulable`).
const CORDON: (&str, &str) = ("node.kubernetes.io/unschedulable", "NoSchedule");

/// `NoExecute` taints that Pods tolerate for five minutes by default (`DefaultTolerationSeconds`).
/// NotReady hosts also have them as `NoSchedule`.
const TOLERATED_BY_DEFAULT: [&str; 2] = [
    "node.kubernetes.io/not-ready",
    "node.kubernetes.io/unreachable",
];

/// Returns the reason that `host` cannot run a machine with these requirements, if any.
///
/// Requests are compared with allocatable rather than free capacity, to tell whether waiting for
/// other Pods can help. A NotReady host is rejected even if its taints are tolerated: the scheduler
/// would bind the Pod, but it would never start.
pub fn refusal(host: &Host, needs: &Requirements) -> Option<Refusal> {
    unsuitable(host, needs).or_else(|| too_small(host, needs))
}

/// Like [`refusal`], but ignores capacity.
pub(crate) fn unsuitable(host: &Host, needs: &Requirements) -> Option<Refusal> {
    if !host.ready {
        return Some(Refusal::NotReady);
    }
    let (key, effect) = CORDON;
    let cordon = Taint {
        key: key.to_owned(),
        value: String::new(),
        effect: effect.to_owned(),
    };
    if host.unschedulable && repels(&cordon, &needs.tolerations) {
        return Some(Refusal::Cordoned);
    }
    let is_true = |label: &str| host.labels.get(label).is_some_and(|value| value == "true");
    if !is_true(SCHEDULABLE) {
        return Some(Refusal::NotForVms(SCHEDULABLE));
    }
    if !needs.shared_cpu && !cpu_manager::is_enabled(&host.labels) {
        return Some(Refusal::NotForVms(cpu_manager::LABEL));
    }
    if let Some((key, value)) = needs
        .node_selector
        .iter()
        .find(|(key, value)| host.labels.get(*key) != Some(value))
    {
        return Some(Refusal::Label(format!("{key}={value}")));
    }
    if !needs.volumes.iter().all(|volume| volume.matches(host)) {
        return Some(Refusal::Volume);
    }
    let mut taints = host.taints.iter();
    let taint = taints.find(|taint| repels(taint, &needs.tolerations))?;
    Some(Refusal::Taint(format!(
        "{}={}:{}",
        taint.key, taint.value, taint.effect
    )))
}

fn too_small(host: &Host, needs: &Requirements) -> Option<Refusal> {
    let extended = needs.extended.iter();
    let extended = extended.map(|(resource, needs)| (&**resource, *needs));
    [("cpu", needs.cpu), ("memory", needs.memory)]
        .into_iter()
        .chain(extended)
        .find_map(|(resource, needs)| {
            let has = host.allocatable.get(resource).copied().unwrap_or_default();
            (has < needs).then(|| Refusal::TooSmall {
                resource: resource.to_owned(),
                has,
                needs,
            })
        })
}

fn repels(taint: &Taint, tolerations: &[Toleration]) -> bool {
    let passes = match &*taint.effect {
        "PreferNoSchedule" => true,
        "NoExecute" => TOLERATED_BY_DEFAULT.contains(&&*taint.key),
        _ => false,
    };
    !passes && !tolerations.iter().any(|t| t.tolerates(taint))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn host() -> Host {
        let yes = |key: &str| (key.to_owned(), "true".to_owned());
        Host {
            name: "host-1".into(),
            labels: [
                yes("kubevirt.io/schedulable"),
                yes("kubevirt.io/cpumanager"),
            ]
            .into(),
            ready: true,
            allocatable: [
                ("cpu".to_owned(), Quantity::units(8)),
                ("memory".to_owned(), Quantity::units(16 << 30)),
            ]
            .into(),
            ..Host::default()
        }
    }

    fn needs() -> Requirements {
        Requirements {
            cpu: Quantity::units(4),
            memory: Quantity::units(8 << 30),
            ..Requirements::default()
        }
    }

    #[test]
    fn accepts_eligible_host() {
        assert_eq!(refusal(&host(), &needs()), None);
    }

    #[test]
    fn reports_each_refusal() {
        let change = |edit: fn(&mut Host)| {
            let mut host = host();
            edit(&mut host);
            refusal(&host, &needs()).map_or_default(|r| r.to_string())
        };
        assert_eq!(change(|h| h.ready = false), "is not ready");
        assert!(change(|h| h.unschedulable = true).contains("uncordon"));
        assert!(change(|h| h.labels.clear()).contains("kubevirt.io/schedulable"));
        assert!(
            change(|h| h.taints = vec![Taint {
                key: "gpu".into(),
                value: "yes".into(),
                effect: "NoSchedule".into()
            }])
            .contains("gpu=yes:NoSchedule")
        );
        let small = change(|h| {
            h.allocatable
                .insert("memory".into(), Quantity::units(4 << 30));
        });
        assert_eq!(small, "has 4Gi memory allocatable, the machine needs 8Gi");
    }

    #[test]
    fn rejects_host_with_too_few_devices() {
        let gpu = "nvidia.com/GA102GL_A10";
        let mut needs = needs();
        needs.extended.insert(gpu.into(), Quantity::units(2));
        let check = |has: Option<u64>| {
            let mut host = host();
            let has = has.map(|has| (gpu.to_owned(), Quantity::units(has)));
            host.allocatable.extend(has);
            refusal(&host, &needs).map(|refusal| refusal.to_string())
        };
        let too_small = |has| format!("has {has} {gpu} allocatable, the machine needs 2");
        assert_eq!(check(None), Some(too_small(0)));
        assert_eq!(check(Some(1)), Some(too_small(1)));
        assert_eq!(check(Some(2)), None);
    }

    fn taint(key: &str, effect: &str) -> Taint {
        Taint {
            key: key.into(),
            value: String::new(),
            effect: effect.into(),
        }
    }

    fn tolerating(key: Option<&str>) -> Requirements {
        Requirements {
            tolerations: vec![Toleration {
                key: key.map(str::to_owned),
                exists: true,
                ..Toleration::default()
            }],
            ..needs()
        }
    }

    #[test]
    fn rejects_cordoned_host_unless_tolerated() {
        let cordoned = Host {
            unschedulable: true,
            ..host()
        };
        let check = |key| refusal(&cordoned, &tolerating(key));
        assert_eq!(check(Some("gpu")), Some(Refusal::Cordoned));
        assert_eq!(check(Some("node.kubernetes.io/unschedulable")), None);
        assert_eq!(check(None), None);
    }

    #[test]
    fn applies_default_tolerations() {
        let check = |key: &str, effect: &str| {
            let mut host = host();
            host.taints.push(taint(key, effect));
            refusal(&host, &needs()).is_none()
        };
        for key in [
            "node.kubernetes.io/not-ready",
            "node.kubernetes.io/unreachable",
        ] {
            assert!(check(key, "NoExecute"));
            assert!(!check(key, "NoSchedule"));
        }
        assert!(!check("example.com/maintenance", "NoExecute"));
    }

    #[test]
    fn rejects_not_ready_host_despite_tolerations() {
        let not_ready = Host {
            ready: false,
            taints: vec![taint("node.kubernetes.io/unreachable", "NoSchedule")],
            ..host()
        };
        assert_eq!(
            refusal(&not_ready, &tolerating(None)),
            Some(Refusal::NotReady)
        );
    }

    #[test]
    fn empty_key_tolerates_all_taints() {
        let mut host = host();
        host.taints.push(taint("k", "NoExecute"));
        assert_eq!(refusal(&host, &tolerating(None)), None);
    }
}
