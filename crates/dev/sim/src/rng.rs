//! The simulator's seeded RNG: xoshiro256++, identical on every platform and in every version.

/// A deterministic random number generator.
#[derive(Clone, Debug)]
pub struct SimRng([u64; 4]);

impl SimRng {
    /// Creates a generator from a seed.
    pub fn new(seed: u64) -> Self {
        // SplitMix64, as the authors of xoshiro advise, spreads the seed.
        let mut seeds = machine::Rng::new(seed);
        SimRng(std::array::from_fn(|_| seeds.next_u64()))
    }

    /// The next 64 bits.
    pub fn next_u64(&mut self) -> u64 {
        let s = &mut self.0;
        let result = s[0].wrapping_add(s[3]).rotate_left(23).wrapping_add(s[0]);
        let t = s[1] << 17;
        s[2] ^= s[0];
        s[3] ^= s[1];
        s[1] ^= s[2];
        s[0] ^= s[3];
        s[2] ^= t;
        s[3] = s[3].rotate_left(45);
        result
    }

    /// Returns a number in `from..to`, which must not be empty.
    pub fn between(&mut self, from: u64, to: u64) -> u64 {
        assert!(from < to, "an empty range");
        let wide = u128::from(self.next_u64()) * u128::from(to - from);
        from + (wide >> 64) as u64
    }

    /// Returns a number in `0..count`, which must not be empty.
    pub fn below(&mut self, count: usize) -> usize {
        self.between(0, count as u64) as usize
    }

    /// Returns one of `choices`, which must not be empty.
    pub fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.below(choices.len())]
    }

    /// Returns true with probability 1/`n`.
    pub fn one_in(&mut self, n: u64) -> bool {
        self.between(0, n) == 0
    }
}
