//! The offsets that a replica reports with `REPLCONF ACK`.

use crate::copy_report::CopyReport;
use alloc::string::ToString;
use alloc::vec::Vec;
use wire::request::encode;

/// A replica's applied and fsynced replication offsets.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct AckOffsets {
    /// The offset up to which the stream has been applied.
    pub applied: u64,
    /// The offset fsynced to the AOF, or `None` if there is no valid AOF yet.
    pub fsynced: Option<u64>,
    /// In lossless mode, the replica's copy.
    pub copy: Option<CopyReport>,
    /// The replica's `maxmemory`.
    pub max_memory: u64,
    /// It is still computing a long write that the primary has announced.
    pub is_computing: bool,
}

impl AckOffsets {
    /// Whether a lossless copy acknowledges its latest writes only after their fsync. The primary
    /// cannot commit them before that, so an earlier ACK would only cost both servers CPU time.
    pub(crate) fn awaits_fsync(self) -> bool {
        let acknowledged = self.copy.and_then(|copy| copy.offset);
        acknowledged == self.fsynced && acknowledged.is_some_and(|offset| offset < self.applied)
    }

    /// Encodes `REPLCONF ACK`. Other servers ignore the pairs that they do not know. `max_memory`
    /// is left out if the primary has that value already.
    pub(crate) fn acknowledgement(self, known_max_memory: u64) -> Vec<u8> {
        let applied = self.applied.to_string();
        let fsynced = self.fsynced.map(|offset| offset.to_string());
        let copy = self.copy.map(|copy| copy.to_string());
        let limit = (self.max_memory != known_max_memory).then(|| self.max_memory.to_string());
        let computing = self.is_computing.then(|| "1".to_string());
        let (mut words, mut count) = ([""; 11], 3);
        words[..count].copy_from_slice(&["REPLCONF", "ACK", &applied]);
        let pairs =
            [("FACK", &fsynced), ("MAXMEMORY", &limit), ("COMPUTING", &computing), ("COPY", &copy)];
        for (name, value) in pairs {
            if let Some(value) = value {
                (words[count], words[count + 1], count) = (name, value, count + 2);
            }
        }
        let mut request = Vec::new();
        encode(&words[..count], &mut request);
        request
    }
}

/// Tracks the fsync acknowledgements due to the primary. For WAITAOF it sends GETACK only once,
/// when the fsynced offset may still be behind the applied one.
#[derive(Default, Debug)]
pub(crate) struct PendingFack {
    /// GETACK was received in this event-loop iteration.
    asked: bool,
    /// Report fsync progress until it reaches this offset.
    until: Option<u64>,
    /// The fsynced offset last reported.
    last_sent: Option<u64>,
    /// The copy last reported. The primary's replies wait for each change.
    last_copy: Option<CopyReport>,
    /// The `maxmemory` last reported.
    pub(crate) last_max_memory: u64,
    /// Whether the last report had a long write in progress, for which the primary waits.
    was_computing: bool,
}

impl PendingFack {
    /// Records a GETACK.
    pub(crate) fn on_getack(&mut self) {
        self.asked = true;
    }

    /// Whether GETACK is unanswered, or the primary is waiting for fsync progress and there is
    /// some.
    pub(crate) fn is_due(&self, reached: AckOffsets) -> bool {
        self.asked
            || self.until.is_some() && reached.fsynced > self.last_sent
            || reached.copy != self.last_copy
            || reached.max_memory != self.last_max_memory
            || reached.is_computing != self.was_computing
    }

    /// Records that an ACK was sent.
    pub(crate) fn record_sent(&mut self, reached: AckOffsets) {
        if core::mem::take(&mut self.asked) {
            self.until = Some(reached.applied);
        }
        (self.last_sent, self.last_copy) = (reached.fsynced, reached.copy);
        self.last_max_memory = reached.max_memory;
        self.was_computing = reached.is_computing;
        self.until = self.until.filter(|until| reached.fsynced < Some(*until));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(applied: u64, synced: u64) -> AckOffsets {
        AckOffsets { applied, fsynced: Some(synced), ..AckOffsets::default() }
    }

    #[test]
    fn an_ack_has_no_fack_without_an_aof() {
        let bytes = AckOffsets { applied: 12, ..AckOffsets::default() }.acknowledgement(0);
        assert_eq!(bytes, b"*3\r\n$8\r\nREPLCONF\r\n$3\r\nACK\r\n$2\r\n12\r\n");
        let bytes = at(12, 7).acknowledgement(0);
        assert!(bytes.ends_with(b"$2\r\n12\r\n$4\r\nFACK\r\n$1\r\n7\r\n"), "{bytes:?}");
    }

    #[test]
    fn only_a_copy_that_acknowledges_its_fsynced_offset_waits_for_the_fsync() {
        let awaits_fsync = |offset, fsynced| {
            let copy =
                Some(CopyReport { id: 1, offset, node_id: None, priority: 100, process: None });
            AckOffsets { copy, ..at(20, fsynced) }.awaits_fsync()
        };
        assert!(awaits_fsync(Some(10), 10));
        assert!(!awaits_fsync(Some(20), 20) && !awaits_fsync(Some(20), 10));
        assert!(!awaits_fsync(None, 10) && !at(20, 10).awaits_fsync());
    }

    #[test]
    fn getack_causes_acks_until_its_offset_is_fsynced() {
        let mut owed = PendingFack::default();
        owed.record_sent(at(10, 0));
        assert!(!owed.is_due(at(10, 10)), "nobody has asked");
        owed.on_getack();
        assert!(owed.is_due(at(20, 10)));
        owed.record_sent(at(20, 10));
        assert!(!owed.is_due(at(30, 10)), "there is no news");
        assert!(owed.is_due(at(30, 15)));
        owed.record_sent(at(30, 15));
        owed.record_sent(at(30, 20));
        assert!(!owed.is_due(at(30, 30)), "it has heard what it wanted to");
    }
}
