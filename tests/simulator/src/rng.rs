//! The simulator's source of randomness.

#[derive(Clone, Debug)]
pub(crate) enum Rng {
    /// SplitMix64. A library may change its sequence, and the stored seeds would then replay other histories.
    Seeded(u64),
    /// No random delays or failures: the caller controls the order of events.
    Disabled,
}

impl Rng {
    /// Returns true with probability `1 / odds`.
    pub(crate) const fn one_in(&mut self, odds: u64) -> bool {
        match self {
            Self::Seeded(seed) => next(seed).is_multiple_of(odds),
            Self::Disabled => false,
        }
    }
}

const fn next(seed: &mut u64) -> u64 {
    *seed = seed.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let mut bits = *seed;
    bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    bits ^ (bits >> 31)
}
