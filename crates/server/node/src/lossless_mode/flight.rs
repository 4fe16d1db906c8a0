//! Lets the writes of many clients share one round trip to the replicas and the disk.
//!
//! A *flight* is what the primary passes to its replicas and its AOF at once. Each flight costs a
//! packet to and from every replica and a wake-up of the AOF thread, which is far more than a write
//! costs. So under load, the next flight leaves when the last one is committed, and its size grows
//! with the load. To the protocol, that is the same as a slower network.

use machine::{Instant, Span};

/// A flight with fewer writes shows that the primary has time to spare, and delays no other.
const MIN_WRITES: u32 = 4;
/// The next flight does not wait once it has this many bytes, because it would gain little more.
const MAX_BYTES: u64 = 128 << 10;
/// Nor does it wait for a commit that takes longer than this, as with a distant or failed replica.
const MAX_COMMIT_TIME: Span = Span::millis(10);

#[derive(Default)]
pub(super) struct Flights {
    /// The last batch of the last flight, and its number of writes.
    batch: u64,
    writes: u32,
    /// The replication offset up to which everything has left.
    offset: u64,
    /// The writes of the next flight.
    next_writes: u32,
    deadline: Option<Instant>,
}

impl Flights {
    #[inline]
    pub(super) fn add_write(&mut self) {
        self.next_writes = self.next_writes.saturating_add(1);
    }

    /// Decides whether the replication stream up to `end` waits. `oldest` is the number of the
    /// oldest uncommitted batch, and when that was closed.
    pub(super) fn must_wait(
        &mut self,
        end: u64,
        oldest: Option<(u64, Instant)>,
        now: Instant,
    ) -> bool {
        let is_worthwhile =
            self.writes >= MIN_WRITES && (1..MAX_BYTES).contains(&end.saturating_sub(self.offset));
        let in_flight = oldest.filter(|(batch, _)| is_worthwhile && *batch <= self.batch);
        self.deadline =
            in_flight.map(|(_, since)| since + MAX_COMMIT_TIME).filter(|deadline| now < *deadline);
        self.deadline.is_some()
    }

    /// Everything up to this batch and replication offset has left.
    pub(super) fn on_sent(&mut self, batch: u64, offset: u64) {
        self.offset = offset;
        if self.next_writes > 0 {
            self.batch = batch;
            self.writes = std::mem::take(&mut self.next_writes);
        }
    }

    /// When the waiting flight leaves at the latest.
    #[inline]
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.deadline
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SENT: Instant = Instant(1_000_000_000);

    /// Batch 7 has left with this many writes, and ends at offset 100.
    fn after_flight_of(writes: u32) -> Flights {
        let mut flights = Flights::default();
        for _ in 0..writes {
            flights.add_write();
        }
        flights.on_sent(7, 100);
        flights
    }

    #[test]
    fn a_flight_waits_until_the_last_one_is_committed() {
        let mut flights = after_flight_of(MIN_WRITES);
        assert!(flights.must_wait(101, Some((7, SENT)), SENT));
        assert_eq!(flights.deadline(), Some(SENT + MAX_COMMIT_TIME));
        assert!(!flights.must_wait(101, Some((8, SENT)), SENT));
        assert_eq!(flights.deadline(), None);
    }

    #[test]
    fn no_flight_waits_without_load_or_if_it_is_large_or_commits_are_slow() {
        let (oldest, late) = (Some((7, SENT)), SENT + MAX_COMMIT_TIME);
        assert!(!after_flight_of(MIN_WRITES - 1).must_wait(101, oldest, SENT));
        assert!(!after_flight_of(MIN_WRITES).must_wait(100 + MAX_BYTES, oldest, SENT));
        assert!(!after_flight_of(MIN_WRITES).must_wait(101, oldest, late));
    }
}
