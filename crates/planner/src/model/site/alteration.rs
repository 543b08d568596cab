//! Finds the promises that a webhook or an edit has taken from a VM.

use guestcluster_capacity::{Quantity, Rounding, amount};
use guestcluster_external_apis::kubevirt::VirtualMachineInstanceSpec;

use crate::model::desired::Pool;

/// The settings of a VMI on which our promises rest. `None` is unknown.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Guarantees {
    cpu: Option<Quantity>,
    memory: Option<Quantity>,
    is_pinned: Option<bool>,
    delegates_eviction: Option<bool>,
}

impl Guarantees {
    /// Reads the spec of a VMI, or the template of a VM.
    pub fn of(spec: &VirtualMachineInstanceSpec) -> Self {
        let requests = &spec.domain.resources.requests;
        let [cpu, memory] = ["cpu", "memory"].map(|name| requests.get(name)?.0.parse().ok());
        Self {
            cpu,
            memory,
            is_pinned: spec
                .domain
                .cpu
                .as_ref()
                .map(|cpu| cpu.dedicated_cpu_placement),
            delegates_eviction: spec
                .eviction_strategy
                .as_ref()
                .map(|name| name == "External"),
        }
    }

    /// Describes what a machine of `pool` would have beyond these, after its name as the subject.
    pub fn shortfall(&self, pool: &Pool) -> Option<String> {
        let cpu = pool
            .overcommitted_cpu()
            .unwrap_or(Quantity::units(pool.size().cpus.into()));
        let lower = |resource: &str, has: Option<Quantity>, needs: Quantity| {
            let [has, needs] = [has.filter(|has| *has < needs)?, needs]
                .map(|quantity| amount(resource, quantity, Rounding::Down));
            Some(format!("requests {resource} {has} instead of {needs}"))
        };
        let lacks = |has: Option<bool>, text: &str| (has == Some(false)).then(|| text.to_owned());
        let all = [
            lower("cpu", self.cpu, cpu),
            lower("memory", self.memory, pool.memory()),
            lacks(
                self.is_pinned.filter(|_| pool.machine.dedicated_cpu),
                "has no dedicated CPUs",
            ),
            lacks(
                self.delegates_eviction,
                "has an evictionStrategy that bypasses the quorum checks",
            ),
        ];
        all.into_iter()
            .flatten()
            .reduce(|all, next| format!("{all}, and {next}"))
    }
}
