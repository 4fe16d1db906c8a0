//! Interprets the annotations of an AOF file while its commands are replayed.

use super::aof::offset_annotation;
use crate::repl_info::SavedReplInfo;
use std::ops::Range;
use store::aof::RESTORE_ANNOTATION;
use store::aof::checksum::{Section, Verdict};
use wire::number;

/// What the annotations of one file have stated so far.
#[derive(Default)]
pub(super) struct Annotations {
    /// The last `#HISTORY` annotation, and the file offset from which commands count.
    position: Option<(SavedReplInfo, u64)>,
    /// The database selected last.
    db: Option<u32>,
    /// A command other than SELECT has been read.
    has_commands: bool,
    section: Section,
    /// The file offset up to which `section` has the bytes.
    summed: u64,
    /// The verdict of the last checksum line.
    verdict: Option<Verdict>,
    /// The number of a `#RESTORE` annotation that no command follows.
    pub(super) restore: Option<u64>,
    /// The replication offset at which the file begins.
    pub(super) first_offset: Option<u64>,
    /// The length of the incremental file that was written before this file.
    pub(super) previous_len: Option<u64>,
    /// The length of the commands in all earlier files.
    pub(super) earlier_len: Option<u64>,
    /// The first range of the file that is not as it was written.
    pub(super) changed: Option<Range<u64>>,
}

impl Annotations {
    /// Takes the bytes at file offset `at`, of which some may have been passed before.
    pub(super) fn add_bytes(&mut self, at: u64, bytes: &[u8]) {
        if let Some(new) = bytes.get(self.summed.saturating_sub(at) as usize..) {
            self.section.update(new);
            self.summed = at + bytes.len() as u64;
        }
    }

    /// Takes a command. `db` is the database that it selects.
    pub(super) fn add_command(&mut self, db: Option<u32>) {
        self.has_commands |= db.is_none();
        (self.db, self.restore) = (db.or(self.db), None);
    }

    /// Takes an annotation that occupies `range` of the file. Unless it is in a transaction, the
    /// bytes before it have been added.
    pub(super) fn add_line(&mut self, words: &[&[u8]], range: Range<u64>) {
        if let Some(stated) = offset_annotation::parse(words) {
            return self.add_position(stated, range);
        }
        // The line is not part of the replication stream.
        if let Some((_, from)) = &mut self.position {
            *from += range.end - range.start;
        }
        if Section::is_ended_by(words) {
            let section = range.start.saturating_sub(self.section.size())..range.end;
            self.verdict = Some(self.section.verify(words));
            self.summed = range.end;
            if self.verdict == Some(Verdict::Changed) {
                self.changed.get_or_insert(section);
            }
        } else if let Some(len) = offset_annotation::parse_previous(words) {
            self.previous_len = Some(len);
        } else if let Some(len) = offset_annotation::parse_earlier(words) {
            self.earlier_len = self.earlier_len.max(Some(len));
        } else if let Some(id) = words[0].strip_prefix(RESTORE_ANNOTATION.as_bytes()) {
            self.restore = number::parse_u64(id);
        }
    }

    fn add_position(&mut self, stated: SavedReplInfo, range: Range<u64>) {
        // No checksum covers the last line of a file, but that line repeats what is known.
        let is_repetition = self.verdict == Some(Verdict::Intact) && self.section.size() == 0;
        let known = self.origin(range.start).map(|known| (known.id, known.offset));
        if is_repetition && known != Some((stated.id, stated.offset)) {
            self.changed.get_or_insert(range.clone());
        }
        if !self.has_commands {
            self.first_offset = self.first_offset.or(stated.offset);
        }
        self.position = Some((stated, range.end));
    }

    /// Returns the replication ID and offset at this file offset, if known.
    pub(super) fn origin(&self, at: u64) -> Option<SavedReplInfo> {
        let (origin, from) = self.position?;
        Some(origin.after(at.saturating_sub(from)).selecting(self.db))
    }

    /// Whether the last checksum line has begun a section that none has ended.
    pub(super) fn has_open_section(&self) -> bool {
        self.verdict == Some(Verdict::Unchecked)
    }
}
