//! A small non-cryptographic RNG for sampling.

use machine::Rng;

/// A deterministic RNG: the same seed reproduces a run.
#[derive(Clone, Debug)]
pub struct Random(Rng);

impl Random {
    /// Numbers from a seed.
    pub fn new(seed: u64) -> Self {
        Random(Rng::new(seed))
    }

    /// Seeds from the keyspace's hash secret, mixed so that no output reveals either half.
    pub(crate) fn from_secret(secret: [u8; 16]) -> Self {
        let secret = u128::from_le_bytes(secret);
        let low = Random::new(secret as u64).number();
        Random::new(low ^ (secret >> 64) as u64)
    }

    /// The next number.
    #[inline]
    pub fn number(&mut self) -> u64 {
        self.0.next_u64()
    }

    /// Returns a number below `end`, or 0 if `end` is 0.
    #[inline]
    pub fn below(&mut self, end: u64) -> u64 {
        ((u128::from(self.number()) * u128::from(end)) >> 64) as u64
    }
}
