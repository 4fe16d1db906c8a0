//! Predicts until when the replicas may be busy with a huge write.
//!
//! A replica applies a command or a transaction in one step, and meanwhile answers neither as a
//! replica nor as a witness. Its primary may then lose the lease although nothing has failed.

use crate::node::CRON_PERIOD;
use machine::{Instant, Span};

/// A replica may take this many times as long as its primary, because it may share a busy host.
const SLOWDOWN: u64 = 4;
/// The primary has run a script in steps, so only the size of its writes shows their time.
const NANOS_PER_BYTE: u64 = 100;
/// Less work than this costs no lease.
const MIN_WORK: Span = Span::millis(500);
const MAX_WORK: Span = Span::secs(60);
/// The time after the work in which the primary reconnects to its witnesses, and renews its lease.
const RECOVERY: Span = Span::secs(3);

/// The huge writes that the replicas may still be applying.
#[derive(Default)]
pub(crate) struct ReplicaWork {
    /// The replication offset after the last of them, until that is committed.
    end: Option<u64>,
    until: Instant,
    last_iteration: Option<Instant>,
}

impl ReplicaWork {
    /// The writes of this iteration have added these bytes, up to replication offset `end`.
    #[inline]
    pub(crate) fn add(&mut self, bytes: u64, end: u64, now: Instant) {
        // An idle server sleeps for up to one period.
        let time = self.last_iteration.map_or(0, |at| now.since(at + CRON_PERIOD).0);
        let work = Span(time * SLOWDOWN + bytes * NANOS_PER_BYTE);
        if work >= MIN_WORK && bytes > 0 {
            self.end = Some(end);
            self.until = self.until.max(now + work.min(MAX_WORK) + RECOVERY);
        }
    }

    #[inline]
    pub(crate) fn end_iteration(&mut self, now: Instant) {
        self.last_iteration = Some(now);
    }

    /// The in-sync replicas have applied everything up to this offset.
    #[inline]
    pub(crate) fn on_commit(&mut self, committed: u64, now: Instant) {
        if self.end.take_if(|end| *end <= committed).is_some() {
            self.until = self.until.min(now + RECOVERY);
        }
    }

    /// Whether these writes may explain why the replicas do not answer.
    pub(crate) fn explains_silence(&self, now: Instant) -> bool {
        now < self.until
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(millis: u64) -> Instant {
        Instant(0) + Span::millis(millis)
    }

    #[test]
    fn a_slow_write_explains_a_silence_until_soon_after_its_commit() {
        let mut work = ReplicaWork::default();
        work.add(10, 10, at(9000));
        work.end_iteration(at(9000));
        work.add(990, 1000, at(9150));
        assert!(!work.explains_silence(at(9150)));
        work.end_iteration(at(9900));
        work.add(20, 1020, at(12_000));
        work.on_commit(1000, at(12_100));
        assert!(work.explains_silence(at(22_999)) && !work.explains_silence(at(23_001)));
        work.on_commit(1020, at(12_200));
        assert!(work.explains_silence(at(15_199)) && !work.explains_silence(at(15_200)));
    }
}
