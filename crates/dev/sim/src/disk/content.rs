//! File contents, both as visible to processes and as persisted.

use crate::rng::SimRng;
use std::ops::Range;

/// The visible and the persisted bytes of one file.
#[derive(Clone, Default)]
pub(crate) struct Content {
    visible: Vec<u8>,
    /// The bytes known to be on stable storage.
    persisted: Vec<u8>,
    /// `visible` begins with `kept`: nothing but appends has happened since the last sync.
    append_only: bool,
    /// The range whose writeback failed. As on Linux, it stays readable and a later fsync succeeds.
    failed_range: Option<Range<usize>>,
}

impl Content {
    /// Creates fully persisted contents.
    pub(super) fn durable(bytes: Vec<u8>) -> Self {
        Content { persisted: bytes.clone(), visible: bytes, append_only: true, failed_range: None }
    }

    /// What programs read.
    pub(crate) fn bytes(&self) -> &[u8] {
        &self.visible
    }

    /// Writes at the end.
    pub(crate) fn append(&mut self, bytes: &[u8]) {
        self.visible.extend_from_slice(bytes);
    }

    /// Overwrites bytes, which the next sync then covers again.
    pub(super) fn write_at(&mut self, offset: usize, bytes: &[u8]) {
        let end = offset + bytes.len();
        if self.visible.len() < end {
            self.visible.resize(end, 0);
        }
        self.visible[offset..end].copy_from_slice(bytes);
        self.append_only &= self.visible.starts_with(&self.persisted);
        if let Some(range) = &mut self.failed_range
            && offset <= range.start
        {
            range.start = range.start.max(end);
        }
        self.failed_range.take_if(|range| range.start >= range.end);
    }

    /// Truncates or zero-extends the file.
    pub(super) fn resize(&mut self, len: usize) {
        self.append_only &= len >= self.persisted.len();
        self.visible.resize(len, 0);
        let left = |range: Range<usize>| range.start..range.end.min(len);
        self.failed_range = self.failed_range.take().map(left).filter(|range| !range.is_empty());
    }

    /// Persists the first `len` visible bytes.
    pub(super) fn sync(&mut self, len: usize) {
        let len = len.min(self.visible.len());
        if !self.append_only {
            self.persisted.clear();
            self.append_only = true;
        }
        let from = self.persisted.len();
        if from < len {
            self.persisted.extend_from_slice(&self.visible[from..len]);
        }
        if let Some(range) = &self.failed_range {
            let end = range.end.min(self.persisted.len());
            self.persisted[range.start.min(end)..end].fill(0);
        }
    }

    /// Marks all unpersisted bytes as lost by a failed fsync.
    pub(crate) fn fail_sync(&mut self) {
        let from = if self.append_only { self.persisted.len() } else { 0 };
        let from = self.failed_range.take().map_or(from, |range| range.start.min(from));
        self.failed_range = Some(from..self.visible.len()).filter(|range| !range.is_empty());
    }

    /// The host lost power: of what was not synced some is gone and some may be torn.
    pub(super) fn crash(&mut self, rng: &mut SimRng) {
        if self.failed_range.take().is_some() {
            self.visible.clone_from(&self.persisted);
        } else if self.visible.starts_with(&self.persisted) {
            let kept = rng.between(self.persisted.len() as u64, self.visible.len() as u64 + 1);
            self.visible.truncate(kept as usize);
            let unsynced = kept as usize - self.persisted.len();
            if unsynced > 0 && rng.one_in(4) {
                // The length reached the medium, the last bytes did not.
                let torn = rng.between(1, unsynced as u64 + 1) as usize;
                let from = self.visible.len() - torn;
                self.visible[from..].fill(0);
            }
        } else if rng.one_in(2) {
            self.visible.clone_from(&self.persisted);
        }
        self.persisted.clone_from(&self.visible);
        self.append_only = true;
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
                Content { visible: content.visible.clone(), ..Content::durable(b"one".into()) };
            left.crash(&mut SimRng::new(seed));
            assert!(left.bytes().starts_with(b"one"));
            left.bytes().len()
        });
        assert!(lengths.min() == Some(3) && content.persisted == b"one");
    }

    #[test]
    fn bytes_that_are_written_again_survive_a_failed_sync() {
        let mut content = Content::durable(b"one".into());
        content.append(b"twosix");
        content.fail_sync();
        content.sync(9);
        content.write_at(0, b"onetwo");
        content.sync(9);
        content.crash(&mut SimRng::new(1));
        assert_eq!(content.bytes(), b"onetwo\0\0\0");
    }

    #[test]
    fn a_sync_after_one_that_failed_brings_nothing_back() {
        let mut content = Content::durable(b"one".into());
        content.append(b"two");
        content.fail_sync();
        content.append(b"six");
        content.sync(9);
        assert_eq!(content.bytes(), b"onetwosix");
        content.crash(&mut SimRng::new(1));
        assert_eq!(content.bytes(), b"one\0\0\0six");
    }
}
