//! Pub/sub messages, which replicas receive and the AOF omits.

use super::ReplicationStream;
use std::ops::Range;
use wire::request::encode;

impl ReplicationStream {
    /// Queues a pub/sub message for subscribers on replicas.
    pub(crate) fn queue_message(&mut self, args: &[&[u8]]) {
        encode(args, &mut self.messages);
    }

    /// Whether there are messages to be emitted.
    #[inline]
    pub(crate) fn has_messages(&self) -> bool {
        !self.messages.is_empty()
    }

    /// Appends the pub/sub messages of this event-loop iteration. They follow its writes, so that a
    /// subscriber on a replica can read the data that a message refers to. For the same reason, the
    /// messages of a script that has yielded stay queued.
    #[inline]
    pub(crate) fn emit_messages(&mut self) {
        let earlier =
            self.transaction.as_mut().map(|own| std::mem::take(&mut own.earlier_messages));
        let len = earlier.unwrap_or(self.messages.len());
        if len > 0 {
            self.append_messages(len);
        }
    }

    fn append_messages(&mut self, len: usize) {
        let later = self.messages.split_off(len);
        let (messages, start) = (std::mem::replace(&mut self.messages, later), self.end());
        if self.selected.is_none() {
            // As in Redis, no command precedes the first SELECT. The AOF omits this one, so the
            // next write emits its own.
            self.append_raw(b"*2\r\n$6\r\nSELECT\r\n$1\r\n0\r\n");
        }
        self.append_raw(&messages);
        self.pubsub_ranges.add(start..self.end());
    }

    /// Marks a range that is about to be forwarded from the primary as a pub/sub message.
    pub(crate) fn note_message(&mut self, range: Range<u64>) {
        self.pubsub_ranges.add(range);
    }

    /// The offset that a data file has reached if it holds every write. An AOF omits messages.
    pub(crate) fn end_of_data(&self) -> u64 {
        let last = self.next_pubsub_range(self.end().saturating_sub(1));
        last.map_or(self.end(), |messages| messages.start)
    }

    /// Returns the first range of pub/sub messages that ends after `position`.
    pub(crate) fn next_pubsub_range(&self, position: u64) -> Option<&Range<u64>> {
        self.pubsub_ranges.after(position)
    }
}
