//! Computes a Pod's effective requests, as the scheduler does.

use crate::requests::resource::{CPU, PODS};
use crate::{Quantity, Requests};

/// The resource requests in a Pod spec.
///
/// Follows `PodRequests` in `k8s.io/component-helpers/resource` v0.36, and KEP 753 for sidecars.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct PodShape {
    /// Container requests.
    pub containers: Vec<Requests>,
    /// Init containers, in order.
    pub init: Vec<InitContainer>,
    /// Pod-level requests, which override the containers' sum per resource.
    pub pod_level: Requests,
    /// RuntimeClass overhead.
    pub overhead: Requests,
}

/// An init container.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct InitContainer {
    /// Container requests.
    pub requests: Requests,
    /// Whether this is a sidecar (`restartPolicy: Always`).
    pub is_sidecar: bool,
}

impl PodShape {
    /// Returns the sum of containers and sidecars, or the peak during initialization if higher,
    /// plus one [`pods`](PODS) slot. All resources but CPU are rounded up to whole units, because
    /// the API server accepts fractional bytes.
    pub fn requests(&self) -> Requests {
        let mut sum = Requests::new();
        for container in &self.containers {
            sum.add(container);
        }
        let mut sidecars = Requests::new();
        let mut peak = Requests::new();
        for container in &self.init {
            let mut current = sidecars.clone();
            current.add(&container.requests);
            peak.raise(&current);
            if container.is_sidecar {
                sum.add(&container.requests);
                sidecars = current;
            }
        }
        sum.raise(&peak);
        for (resource, amount) in self.pod_level.iter() {
            sum = sum.with(resource, amount);
        }
        sum.add(&self.overhead);
        let round_up = |(name, amount): (_, Quantity)| {
            let is_cpu = name == CPU;
            (name, if is_cpu { amount } else { amount.whole() })
        };
        let rounded = sum.iter().map(round_up).collect::<Requests>();
        rounded.with(PODS, Quantity::units(1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cpu(milli: i128) -> Requests {
        Requests::new().with("cpu", Quantity::from_milli(milli))
    }

    fn init(milli: i128, stays: bool) -> InitContainer {
        InitContainer {
            requests: cpu(milli),
            is_sidecar: stays,
        }
    }

    fn sum(shape: &PodShape) -> i128 {
        shape.requests().of("cpu").milli()
    }

    #[test]
    fn sums_containers_and_sidecars() {
        let shape = PodShape {
            containers: vec![cpu(4000), cpu(10)],
            init: vec![init(15, true)],
            ..PodShape::default()
        };
        assert_eq!(sum(&shape), 4025);
    }

    #[test]
    fn uses_init_peak_when_higher() {
        let mut shape = PodShape {
            containers: vec![cpu(100)],
            init: vec![init(500, false), init(15, true), init(300, false)],
            ..PodShape::default()
        };
        assert_eq!(sum(&shape), 500);
        shape.init.push(init(600, false));
        assert_eq!(sum(&shape), 615, "includes the running sidecar");
    }

    #[test]
    fn pod_level_requests_override_sum() {
        let shape = PodShape {
            containers: vec![cpu(100).with("memory", Quantity::units(7))],
            pod_level: cpu(250),
            overhead: cpu(5),
            ..PodShape::default()
        };
        assert_eq!(sum(&shape), 255);
        assert_eq!(shape.requests().of("memory"), Quantity::units(7));
    }

    #[test]
    fn rounds_fractional_bytes_up_per_pod() {
        let half = cpu(1).with("memory", Quantity::from_milli(500));
        let shape = |containers| PodShape {
            containers,
            ..PodShape::default()
        };
        let one = shape(vec![half.clone()]).requests();
        assert_eq!(one.of("memory"), Quantity::units(1));
        assert_eq!(one.of("cpu"), Quantity::from_milli(1));
        let two = shape(vec![half.clone(), half]).requests();
        assert_eq!(
            two.of("memory"),
            Quantity::units(1),
            "rounded after summing"
        );
    }

    #[test]
    fn pod_without_requests_takes_a_slot() {
        let requests = PodShape::default().requests();
        assert_eq!(
            requests.iter().collect::<Vec<_>>(),
            [("pods", Quantity::units(1))]
        );
    }
}
