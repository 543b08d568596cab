//! The result of an MTU check.

use std::collections::BTreeMap;

use super::observed::Observed;

/// Bytes that VXLAN adds over IPv4. KubeVirt's bindings add none.
pub(crate) const VXLAN_OVERHEAD: u16 = 50;

/// A result of the check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Measurement {
    /// The host that the packets came from.
    pub source: String,
    /// MTU of the sending machine.
    pub machine: u16,
    /// The largest packet that reached each other host that answered.
    pub paths: BTreeMap<String, u16>,
}

impl Measurement {
    /// Parses a log line. The guest controls it, so only numbers and known machines are kept.
    pub fn parse(line: &str, observed: &Observed) -> Option<Self> {
        let host = |machine: &str| observed.vmis.get(machine)?.host.clone();
        let mut words = line.split_whitespace();
        let (source, machine) = (host(words.next()?)?, words.next()?.parse().ok()?);
        let path = |word: &str| {
            let (peer, size) = word.split_once('=')?;
            Some((
                host(peer).filter(|host| *host != source)?,
                size.parse().ok()?,
            ))
        };
        let paths = words.filter_map(path).collect();
        Some(Self {
            source,
            machine,
            paths,
        })
    }
}
