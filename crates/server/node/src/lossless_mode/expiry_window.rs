//! Keeps active expiry from running ahead of the replicas.
//!
//! A write is committed after everything before it in the replication stream. If the primary
//! deleted expired keys faster than its replicas can, every writer would wait for that queue.

/// The deletions of one round, which a replica applies in about two milliseconds.
const ROUND_BYTES: u64 = 64 << 10;

/// At most two rounds are uncommitted, so that the replicas apply one while the next is written.
#[derive(Default)]
pub(super) struct ExpiryWindow {
    /// The replication offset at which the current round has begun, and its deletions since.
    start: u64,
    bytes: u64,
    /// The batches of the last two rounds, the older first.
    batches: [u64; 2],
    is_waiting: bool,
}

impl ExpiryWindow {
    /// Whether active expiry has to wait for a commit.
    pub(super) fn is_waiting(&self) -> bool {
        self.is_waiting
    }

    /// Counts deletions of this many bytes, which end at replication offset `end`.
    pub(super) fn add(&mut self, bytes: u64, end: u64, open_batch: impl FnOnce() -> u64) {
        self.bytes += bytes;
        if self.bytes < ROUND_BYTES {
            return;
        }
        // Otherwise clients cause most of the queue, and could add keys faster than they expire.
        if 2 * self.bytes >= end.saturating_sub(self.start) {
            self.batches = [self.batches[1], open_batch()];
            self.is_waiting = true;
        }
        self.start = end;
        self.bytes = 0;
    }

    /// The batches up to this one are committed. Returns whether that ends a wait.
    pub(super) fn on_commit(&mut self, ended: u64) -> bool {
        let is_over = self.is_waiting && self.batches[0] <= ended;
        self.is_waiting &= !is_over;
        is_over
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn deletions_wait_for_the_round_before_the_last() {
        let mut window = ExpiryWindow::default();
        window.add(ROUND_BYTES, ROUND_BYTES, || 1);
        assert!(window.on_commit(0));
        window.add(ROUND_BYTES, 2 * ROUND_BYTES, || 2);
        assert!(!window.on_commit(0) && window.is_waiting());
        assert!(window.on_commit(1) && !window.is_waiting());
    }

    #[test]
    fn deletions_keep_up_with_clients_that_write_more() {
        let mut window = ExpiryWindow::default();
        for round in 1..10 {
            window.add(ROUND_BYTES, round * 3 * ROUND_BYTES, || round);
            assert!(!window.is_waiting());
        }
    }
}
