//! A seeded random number generator, so that a run can be repeated.

/// The generator.
pub(super) struct Rng(machine::Rng);

impl Rng {
    /// Uses this seed or the time, and prints the seed.
    pub(super) fn new(seed: Option<u64>) -> Self {
        let now = || std::time::SystemTime::UNIX_EPOCH.elapsed().map_or(0, |now| now.as_secs());
        let seed = seed.unwrap_or_else(now);
        println!("seed {seed}");
        Rng(machine::Rng::new(seed))
    }

    /// Returns an independent generator.
    pub(super) fn fork(&mut self) -> Self {
        Rng(machine::Rng::new(self.0.next_u64()))
    }

    /// A number below the limit.
    pub(super) fn below(&mut self, limit: usize) -> usize {
        self.0.below(limit as u64) as usize
    }
}
