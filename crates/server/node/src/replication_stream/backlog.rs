//! The life of the backlog: its creation, its size, its readers and its expiry.

use super::ReplicationStream;
use crate::pubsub_ranges::PubsubRanges;
use machine::{Instant, Span};
use replication::{Backlog, Replicas, ReplicationId};

impl ReplicationStream {
    /// Creates the backlog if there is none. Returns whether it did.
    pub(crate) fn create_backlog(&mut self, limit: u64) -> bool {
        let new = self.backlog.is_none();
        if new {
            self.backlog = Some(Backlog::new(self.offset, limit));
        }
        new
    }

    /// Sets the backlog size in bytes.
    pub(crate) fn set_limit(&mut self, limit: u64) {
        if let Some(backlog) = &mut self.backlog {
            backlog.set_limit(limit);
        }
    }

    /// Sets what the backlog keeps beyond its size.
    pub(crate) fn extend_backlog(&mut self, extension: replication::Extension, now: Instant) {
        if let Some(backlog) = &mut self.backlog {
            backlog.extend(extension, now);
        }
    }

    /// Sends pending bytes to the replicas and trims the backlog.
    pub(crate) fn feed(&mut self, replicas: &mut Replicas, out: &mut machine::Out) {
        if let Some(backlog) = &mut self.backlog {
            replicas.feed(backlog, out);
            backlog.trim(replicas.min_needed_offset());
            self.pubsub_ranges.trim(backlog.start());
        }
    }

    /// Trims the backlog to its size, without regard to readers.
    pub(crate) fn trim(&mut self) {
        if let Some(backlog) = &mut self.backlog {
            backlog.trim(None);
        }
    }

    /// Returns whether the backlog has been unused for `ttl` seconds. 0 keeps it forever.
    pub(crate) fn is_backlog_expired(&mut self, wanted: bool, ttl: u64, now: Instant) -> bool {
        if wanted {
            self.unused_since = None;
            return false;
        }
        let since = *self.unused_since.get_or_insert(now);
        let over = now.since(since) > Span::secs(ttl.min(u64::from(u32::MAX)));
        ttl > 0 && over && self.has_backlog()
    }

    /// Starts the `repl-backlog-ttl` timer.
    pub(crate) fn set_unused_since(&mut self, now: Instant) {
        self.unused_since = Some(now);
    }

    /// Frees the backlog. Later writes do not advance the offset, so the replication ID must
    /// change.
    pub(crate) fn free_backlog(&mut self, id: ReplicationId) {
        self.offset = self.end();
        self.backlog = None;
        self.pubsub_ranges = PubsubRanges::default();
        self.mark_unsynced();
        self.begin(id);
    }
}
