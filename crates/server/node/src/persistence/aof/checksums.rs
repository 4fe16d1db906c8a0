//! The checksum lines of the current incremental file.
//!
//! They are written only after a `#HISTORY` annotation, so the file of a server that has never
//! replicated is exactly as Redis writes it.

use super::offset_annotation::Position;
use store::aof::checksum::Section;

/// A section ends at this size even without an fsync, in bytes.
const MAX_SECTION: u64 = 1 << 20;

/// What the next checksum line covers.
pub(super) struct Checksums {
    /// `None` if the file ends with bytes of another process.
    section: Option<Section>,
    /// The position that a reader computes for the end of the file.
    position: Option<Position>,
    /// The section has more than the line that follows each checksum.
    has_data: bool,
}

impl Checksums {
    /// For a file that has `size` bytes already.
    pub(super) fn new(size: u64) -> Self {
        Checksums { section: (size == 0).then(Section::default), position: None, has_data: false }
    }

    /// Returns the line that begins the first section, if the file needs one.
    pub(super) fn begin(&mut self) -> Option<String> {
        self.section.is_none().then(|| self.section.insert(Section::default()).end())
    }

    /// Takes bytes that are appended to the file.
    pub(super) fn add(&mut self, bytes: &[u8]) {
        if let Some(section) = &mut self.section {
            section.update(bytes);
            self.has_data = true;
        }
    }

    /// Returns the annotation for `position`, which the caller appends.
    pub(super) fn state(&mut self, position: Position) -> String {
        self.position.insert(position).line()
    }

    /// Counts appended bytes of the replication stream.
    pub(super) fn advance(&mut self, len: u64) {
        if let Some(position) = &mut self.position {
            position.offset += len;
        }
    }

    pub(super) fn is_section_full(&self) -> bool {
        self.section.as_ref().is_some_and(|section| section.size() >= MAX_SECTION)
    }

    /// Returns the lines that end the section, unless none are needed. They must not be passed to
    /// [`Checksums::add`]. The second line repeats the position: the loader takes a `#HISTORY` line
    /// directly after a checksum for such a repetition, and for damage if it states anything new.
    pub(super) fn end_section(&mut self) -> Option<String> {
        let position = self.position.filter(|_| self.has_data)?.line();
        let section = self.section.as_mut()?;
        let lines = section.end() + &position;
        section.update(position.as_bytes());
        self.has_data = false;
        Some(lines)
    }
}
