//! A seeded random number generator, so that a run can be repeated.

/// The generator's state.
pub(super) struct Rng(u64);

impl Rng {
    /// Uses this seed or the time, and prints the seed.
    pub(super) fn new(seed: Option<u64>) -> Self {
        let now = || std::time::SystemTime::UNIX_EPOCH.elapsed().map_or(0, |now| now.as_secs());
        let seed = seed.unwrap_or_else(now);
        println!("seed {seed}");
        Rng(seed)
    }

    /// Returns an independent generator.
    pub(super) fn fork(&mut self) -> Self {
        Rng(self.below(u32::MAX as usize) as u64)
    }

    /// A number below the limit.
    pub(super) fn below(&mut self, limit: usize) -> usize {
        self.0 =
            self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) as usize % limit
    }
}
