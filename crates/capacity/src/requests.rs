//! Resource lists, such as a Pod's requests or a host's free capacity.

use std::borrow::Cow;

use crate::Quantity;

/// Well-known Kubernetes resource names.
pub mod resource {
    /// CPUs.
    pub const CPU: &str = "cpu";
    /// Bytes of memory.
    pub const MEMORY: &str = "memory";
    /// Bytes of local ephemeral storage.
    pub const EPHEMERAL_STORAGE: &str = "ephemeral-storage";
    /// Pod slots. The scheduler counts one per Pod against the kubelet's `maxPods`.
    pub const PODS: &str = "pods";
    /// Prefix of huge page resources, which are counted in bytes.
    pub const HUGEPAGES: &str = "hugepages-";
}

/// Amounts by resource name: `cpu` in CPUs, `memory` in bytes, `hugepages-2Mi`, extended resources
/// such as `nvidia.com/gpu`, and [`pods`](resource::PODS). Missing resources are zero.
///
/// Stored as a sorted list, because there are many Pods with three or four resources each.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Requests(Vec<(Cow<'static, str>, Quantity)>);

impl Requests {
    /// Creates an empty list.
    pub const fn new() -> Self {
        Self(Vec::new())
    }

    /// Sets the amount of `resource`, replacing any previous value.
    #[must_use]
    pub fn with(mut self, resource: &str, amount: Quantity) -> Self {
        *self.entry(resource) = amount;
        self
    }

    /// Returns the amount of `resource`, or zero.
    pub fn of(&self, resource: &str) -> Quantity {
        self.find(resource)
            .map_or_else(|_| Quantity::default(), |index| self.0[index].1)
    }

    /// Iterates over the resources in name order.
    pub fn iter(&self) -> impl Iterator<Item = (&str, Quantity)> {
        self.0.iter().map(|(name, amount)| (&**name, *amount))
    }

    /// Adds `other`, per resource.
    pub fn add(&mut self, other: &Self) {
        for (name, amount) in &other.0 {
            *self.entry(name) += *amount;
        }
    }

    /// Subtracts `other`, per resource. Amounts may become negative.
    pub fn subtract(&mut self, other: &Self) {
        for (name, amount) in &other.0 {
            *self.entry(name) -= *amount;
        }
    }

    /// Raises each amount to at least that of `other`.
    pub fn raise(&mut self, other: &Self) {
        for (name, amount) in &other.0 {
            let current = self.entry(name);
            *current = (*current).max(*amount);
        }
    }

    fn find(&self, resource: &str) -> Result<usize, usize> {
        self.0.binary_search_by(|(name, _)| (**name).cmp(resource))
    }

    fn entry(&mut self, resource: &str) -> &mut Quantity {
        let index = self.find(resource).unwrap_or_else(|index| {
            self.0
                .insert(index, (intern(resource), Quantity::default()));
            index
        });
        &mut self.0[index].1
    }
}

impl<N: AsRef<str>> FromIterator<(N, Quantity)> for Requests {
    /// Sums duplicate resources.
    fn from_iter<I: IntoIterator<Item = (N, Quantity)>>(amounts: I) -> Self {
        let mut requests = Self::new();
        for (name, amount) in amounts {
            *requests.entry(name.as_ref()) += amount;
        }
        requests.0.shrink_to_fit();
        requests
    }
}

/// Avoids allocating the names that nearly every Pod uses.
fn intern(resource: &str) -> Cow<'static, str> {
    use resource::{CPU, EPHEMERAL_STORAGE, MEMORY, PODS};
    let known = [CPU, MEMORY, PODS, EPHEMERAL_STORAGE];
    known
        .into_iter()
        .find(|known| *known == resource)
        .map_or_else(|| Cow::Owned(resource.to_owned()), Cow::Borrowed)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn requests(cpu: u64, gpus: u64) -> Requests {
        Requests::new()
            .with("nvidia.com/gpu", Quantity::units(gpus))
            .with("cpu", Quantity::units(cpu))
    }

    #[test]
    fn missing_resources_are_zero() {
        assert_eq!(Requests::new().of("cpu"), Quantity::default());
        assert_eq!(requests(4, 1).of("memory"), Quantity::default());
    }

    #[test]
    fn adds_and_subtracts_per_resource() {
        let mut sum = requests(4, 1);
        sum.add(&Requests::new().with("memory", Quantity::units(7)));
        sum.add(&requests(2, 0));
        assert_eq!(sum.of("cpu"), Quantity::units(6));
        assert_eq!(sum.of("memory"), Quantity::units(7));
        sum.subtract(&requests(8, 1));
        assert_eq!(sum.of("cpu").milli(), -2000);
        assert_eq!(sum.of("nvidia.com/gpu"), Quantity::default());
    }

    #[test]
    fn raise_takes_maximum_per_resource() {
        let mut larger = requests(4, 0);
        larger.raise(&requests(2, 3));
        assert_eq!(larger, requests(4, 3));
    }

    #[test]
    fn sorts_and_merges_names() {
        let twice = [("b", Quantity::units(1)), ("a", Quantity::units(2))];
        let requests = twice.into_iter().chain(twice).collect::<Requests>();
        let names = requests.iter().map(|(name, _)| name).collect::<Vec<_>>();
        assert_eq!(names, ["a", "b"]);
        assert_eq!(requests.of("a"), Quantity::units(4));
    }
}
