//! File contents, both as visible to processes and as persisted.

use crate::chance::Chance;
use std::ops::Range;

/// The visible and the persisted bytes of one file.
#[derive(Default)]
pub(super) struct Content {
    seen: Vec<u8>,
    /// The bytes known to be on stable storage.
    kept: Vec<u8>,
    /// `seen` begins with `kept`: nothing but appends has happened since the last sync.
    grows: bool,
    /// The range whose writeback failed. As on Linux, it stays readable and a later fsync succeeds.
    given_up: Option<Range<usize>>,
}

impl Content {
    /// Creates fully persisted contents.
    pub(super) fn durable(bytes: Vec<u8>) -> Self {
        Content { kept: bytes.clone(), seen: bytes, grows: true, given_up: None }
    }

    /// What programs read.
    pub(super) fn bytes(&self) -> &[u8] {
        &self.seen
    }

    /// Writes at the end.
    pub(super) fn append(&mut self, bytes: &[u8]) {
        self.seen.extend_from_slice(bytes);
    }

    /// Truncates or zero-extends the file.
    pub(super) fn resize(&mut self, len: usize) {
        self.grows &= len >= self.kept.len();
        self.seen.resize(len, 0);
        let left = |range: Range<usize>| range.start..range.end.min(len);
        self.given_up = self.given_up.take().map(left).filter(|range| !range.is_empty());
    }

    /// Persists the first `len` visible bytes.
    pub(super) fn sync(&mut self, len: usize) {
        let len = len.min(self.seen.len());
        if !self.grows {
            self.kept.clear();
            self.grows = true;
        }
        let from = self.kept.len();
        if from < len {
            self.kept.extend_from_slice(&self.seen[from..len]);
        }
        if let Some(range) = &self.given_up {
            let end = range.end.min(self.kept.len());
            self.kept[range.start.min(end)..end].fill(0);
        }
    }

    /// Marks all unpersisted bytes as lost by a failed fsync.
    pub(super) fn fail_sync(&mut self) {
        let from = if self.grows { self.kept.len() } else { 0 };
        let from = self.given_up.take().map_or(from, |range| range.start.min(from));
        self.given_up = Some(from..self.seen.len()).filter(|range| !range.is_empty());
    }

    /// The host lost power: of what was not synced some is gone and some may be torn.
    pub(super) fn crash(&mut self, chance: &mut Chance) {
        if self.given_up.take().is_some() {
            self.seen.clone_from(&self.kept);
        } else if self.seen.starts_with(&self.kept) {
            let kept = chance.between(self.kept.len() as u64, self.seen.len() as u64 + 1);
            self.seen.truncate(kept as usize);
            let unsynced = kept as usize - self.kept.len();
            if unsynced > 0 && chance.one_in(4) {
                // The length reached the medium, the last bytes did not.
                let torn = chance.between(1, unsynced as u64 + 1) as usize;
                let from = self.seen.len() - torn;
                self.seen[from..].fill(0);
            }
        } else if chance.one_in(2) {
            self.seen.clone_from(&self.kept);
        }
        self.kept.clone_from(&self.seen);
        self.grows = true;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sync_keeps_what_was_there_when_it_began() {
        let mut content = Content::default();
        content.append(b"one");
        let began = content.bytes().len();
        content.append(b"two");
        content.sync(began);
        let lengths = (0..50).map(|seed| {
            let mut left =
                Content { seen: content.seen.clone(), ..Content::durable(b"one".into()) };
            left.crash(&mut Chance::new(seed));
            assert!(left.bytes().starts_with(b"one"));
            left.bytes().len()
        });
        assert!(lengths.min() == Some(3) && content.kept == b"one");
    }

    #[test]
    fn a_sync_after_one_that_failed_brings_nothing_back() {
        let mut content = Content::durable(b"one".into());
        content.append(b"two");
        content.fail_sync();
        content.append(b"six");
        content.sync(9);
        assert_eq!(content.bytes(), b"onetwosix");
        content.crash(&mut Chance::new(1));
        assert_eq!(content.bytes(), b"one\0\0\0six");
    }
}
