//! Reads a Node's pressure stall information from the kubelet's summary.

use serde::Deserialize;

/// The summary's `node`.
#[derive(Deserialize)]
pub(super) struct Pressure {
    cpu: Resource,
    memory: Option<Resource>,
    io: Option<Resource>,
}

#[derive(Clone, Copy, Deserialize)]
struct Resource {
    psi: Option<Psi>,
}

#[derive(Clone, Copy, Deserialize)]
struct Psi {
    some: Stall,
}

#[derive(Clone, Copy, Deserialize)]
struct Stall {
    total: u64,
    avg300: f64,
}

impl Pressure {
    /// Ignores what follows the Node, so the summary may be cut off.
    pub fn parse(mut summary: &[u8]) -> Option<Self> {
        for token in ["{", r#""node""#, ":"] {
            summary = summary.trim_ascii_start().strip_prefix(token.as_bytes())?;
        }
        let node = Self::deserialize(&mut serde_json::Deserializer::from_slice(summary)).ok()?;
        // A kubelet that cannot measure pressure may report zeros. Any real boot waits for a CPU.
        (node.cpu.psi?.some.total > 0).then_some(node)
    }

    pub fn ratios(&self) -> impl Iterator<Item = (&'static str, f64)> {
        let resources = [Some(self.cpu), self.memory, self.io];
        (["cpu", "memory", "io"].into_iter().zip(resources))
            .filter_map(|(name, resource)| Some((name, resource?.psi?.some.avg300 / 100.0)))
            .filter(|(_, ratio)| (0.0..=1.0).contains(ratio))
    }
}
