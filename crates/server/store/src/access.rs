//! Per-key access bits for LRU and LFU eviction.
//!
//! LRU stores a 24-bit clock in seconds. LFU stores, as in Redis, 16 bits of minutes and an 8-bit
//! logarithmic counter that decays over time. A flag above the 24 bits identifies the format, so
//! bits written under one policy are converted on read after `maxmemory-policy` changes.

use crate::random::Random;
use crate::table::EntryRef;

/// Flag that marks the 24 bits as LFU data.
const LFU: u32 = 1 << 31;
const BITS: u32 = 0x00FF_FFFF;
/// Initial LFU counter, so that a new key is not evicted first.
const LFU_INIT_VAL: u32 = 5;
/// An access time up to a day in the future counts as now: the clock was set back, or a snapshot
/// captured the key after its start time.
const AHEAD_SECS: u32 = 86_400;

/// The current time as access bits, in the format of the active policy.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct AccessClock(
    /// Low half: the active format. High half: the same time in the other format. A single word
    /// avoids a store-forwarding stall when the value is copied right after it is written.
    u64,
);

impl AccessClock {
    /// Creates the clock for a Unix time in milliseconds.
    pub fn new(millis: u64, lfu: bool) -> Self {
        let lru = (millis / 1000) as u32 & BITS;
        let counted = LFU | ((millis / 60_000) as u32 & 0xFFFF) << 8 | LFU_INIT_VAL;
        let (now, other) = if lfu { (counted, lru) } else { (lru, counted) };
        AccessClock(u64::from(other) << 32 | u64::from(now))
    }

    /// Whether an LFU policy is active.
    #[inline]
    pub fn is_lfu(self) -> bool {
        self.bits() & LFU != 0
    }

    /// The bits of a new entry.
    #[inline]
    pub fn bits(self) -> u32 {
        self.0 as u32
    }

    /// Returns the idle time in seconds of an entry with these bits.
    pub fn idle(self, access: u32) -> u32 {
        let [lru, lfu] = self.both();
        if access & LFU != 0 {
            return minutes_between(access, lfu) * 60;
        }
        let idle = lru.wrapping_sub(access) & BITS;
        if idle > BITS - AHEAD_SECS { 0 } else { idle }
    }

    /// Returns the LFU counter, decremented once per `decay` minutes. A key with LRU bits counts as
    /// created at its last access.
    pub fn frequency(self, access: u32, decay: u32) -> u8 {
        let [_, lfu] = self.both();
        let (counter, minutes) = match access & LFU {
            0 => (LFU_INIT_VAL, self.idle(access) / 60),
            _ => (access & 0xFF, minutes_between(access, lfu)),
        };
        let steps = minutes.checked_div(decay).unwrap_or(0);
        counter.saturating_sub(steps) as u8
    }

    /// This moment for LRU, and for LFU.
    fn both(self) -> [u32; 2] {
        let (now, other) = (self.bits(), (self.0 >> 32) as u32);
        if self.is_lfu() { [other, now] } else { [now, other] }
    }

    /// Returns access bits for an idle time or frequency from RESTORE or an RDB file. The value
    /// that the policy does not track is ignored.
    pub fn restored_bits(self, idle: Option<u64>, frequency: Option<u8>) -> u32 {
        match (self.is_lfu(), idle, frequency) {
            (true, _, Some(frequency)) => self.bits() & !0xFF | u32::from(frequency),
            // Clamp to half the clock range so that the result is not read as a future time.
            (false, Some(idle), _) => {
                self.bits().wrapping_sub(idle.min(u64::from(BITS / 2)) as u32) & BITS
            }
            _ => self.bits(),
        }
    }
}

/// Returns the minutes between two LFU timestamps.
fn minutes_between(earlier: u32, later: u32) -> u32 {
    let minutes = (later >> 8).wrapping_sub(earlier >> 8) & 0xFFFF;
    if minutes > 0xFFFF - AHEAD_SECS / 60 { 0 } else { minutes }
}

/// LFU settings and the RNG for counter increments.
#[derive(Clone, Debug)]
pub struct LfuPolicy {
    /// `lfu-log-factor`: larger values need more accesses per increment.
    pub log_factor: u32,
    /// `lfu-decay-time`: minutes per decrement; 0 disables decay.
    pub decay: u32,
    random: Random,
}

impl Default for LfuPolicy {
    fn default() -> Self {
        LfuPolicy { log_factor: 10, decay: 1, random: Random::new(0) }
    }
}

impl LfuPolicy {
    /// Creates Redis's default settings with a seeded RNG.
    pub fn new(seed: u64) -> Self {
        LfuPolicy { random: Random::new(seed), ..LfuPolicy::default() }
    }

    /// Records an access to an entry.
    #[inline]
    pub(crate) fn touch(&mut self, stamp: AccessClock, entry: EntryRef<'_>) {
        let access = entry.access();
        // A key that is used twice within a second. LFU counts each use.
        if stamp.bits() == access && !stamp.is_lfu() {
            return;
        }
        if !stamp.is_lfu() {
            return entry.set_access(stamp.bits());
        }
        let counter = u32::from(stamp.frequency(access, self.decay));
        let counter = counter + u32::from(self.should_increment(counter));
        entry.set_access(stamp.bits() & !0xFF | counter);
    }

    /// Decides whether to increment the counter; higher counters are less likely to grow.
    fn should_increment(&mut self, counter: u32) -> bool {
        let uses = u64::from(counter.saturating_sub(LFU_INIT_VAL)) * u64::from(self.log_factor) + 1;
        counter < 255 && self.random.below(uses) == 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE: u64 = 60_000;

    #[test]
    fn seconds_wrap_after_24_bits() {
        let before = AccessClock::new(1_700_000_000_000, false);
        let later = AccessClock::new(1_700_000_007_000, false);
        assert_eq!(later.idle(before.bits()), 7);
        let wrapped = AccessClock::new(((1 << 24) + 2) * 1000, false);
        assert_eq!(wrapped.idle(BITS - 1), 4);
        assert_eq!(later.idle(later.restored_bits(Some(100), Some(9))), 100);
        assert!(later.idle(later.restored_bits(Some(u64::MAX), None)) >= BITS / 2);
        assert_eq!(before.idle(later.bits()), 0, "a key used after a snapshot's start");
    }

    #[test]
    fn a_counter_falls_by_one_each_decay_time() {
        let at = |minutes: u64| AccessClock::new(1_700_000_040_000 + minutes * MINUTE, true);
        let access = at(0).restored_bits(None, Some(200));
        assert_eq!(at(0).frequency(access, 1), 200);
        assert_eq!(at(3).frequency(access, 1), 197);
        assert_eq!(at(7).frequency(access, 3), 198);
        assert_eq!(at(900).frequency(access, 1), 0);
        assert_eq!(at(900).frequency(access, 0), 200);
        assert_eq!(at(0).restored_bits(Some(9), None), at(0).bits());
        assert_eq!(at(0).frequency(at(5).restored_bits(None, Some(7)), 1), 7);
    }

    #[test]
    fn bits_of_the_other_kind_are_converted() {
        let at = |minutes: u64, lfu| AccessClock::new(1_700_000_040_000 + minutes * MINUTE, lfu);
        let (used, old) = (at(90, false).bits(), at(0, false).bits());
        assert_eq!(at(91, true).frequency(used, 1), 4, "a key in use stays before one that is not");
        assert_eq!(at(91, true).frequency(old, 1), 0);
        assert_eq!(at(91, true).idle(old), 91 * 60);
        let counted = at(3, true).restored_bits(None, Some(200));
        assert_eq!(at(5, false).idle(counted), 120);
        assert_eq!(at(5, false).frequency(counted, 1), 198);
        // Ten years on, the two clocks have wrapped at different times.
        assert_eq!(at(5_256_007, true).idle(at(5_256_000, false).bits()), 420);
    }

    #[test]
    fn a_counter_grows_with_the_logarithm_of_the_uses() {
        // Redis's documentation: 100 uses make about 10, 1000 about 18, 100,000 about 142.
        let mut frequency = LfuPolicy::new(7);
        let mut counter = LFU_INIT_VAL;
        let mut seen = Vec::new();
        for uses in 1..=100_000u32 {
            counter += u32::from(frequency.should_increment(counter));
            if [100, 1000, 100_000].contains(&uses) {
                seen.push(counter);
            }
        }
        assert!((8..=12).contains(&seen[0]), "{seen:?}");
        assert!((14..=23).contains(&seen[1]), "{seen:?}");
        assert!((125..=160).contains(&seen[2]), "{seen:?}");
    }
}
