//! How much one chunk of a list holds: `list-max-listpack-size`.

use crate::pack::Pack;
use crate::thresholds::Thresholds;
use crate::value::PACKED_MAX;

/// Per-chunk overhead that Redis counts, in bytes.
const CHUNK_OVERHEAD: usize = 7;

/// The most that an entry takes besides its text.
const MAX_ENTRY_OVERHEAD: usize = 10;

/// Chunks that are bounded by a number of elements are bounded by this many bytes as well.
const SAFE: usize = 8192;

/// The bounds of a chunk. A list within them is one packed sequence.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ChunkLimit {
    bytes: usize,
    count: usize,
    /// Elements of at least this length get a plain chunk.
    plain: usize,
    /// `list-compress-depth`.
    pub(crate) depth: usize,
}

impl Default for ChunkLimit {
    fn default() -> Self {
        ChunkLimit::new(-2)
    }
}

impl ChunkLimit {
    /// Parses the setting: an element count or, if negative, 4 KiB for -1, doubling with each step.
    pub fn new(setting: i64) -> Self {
        let (bytes, count) = match setting {
            ..=-1 => (2048 << setting.unsigned_abs().min(5), usize::MAX),
            0.. => (SAFE, setting.clamp(1, i64::from(i16::MAX)) as usize),
        };
        ChunkLimit { bytes, count, plain: bytes + 1, depth: 0 }
    }

    /// The limit that all list settings give.
    #[inline]
    pub fn of(thresholds: &Thresholds) -> Self {
        let limit =
            ChunkLimit::new(thresholds.list_size).with_plain(thresholds.list_nodes.plain_bytes);
        limit.with_depth(thresholds.list_nodes.compress_depth)
    }

    /// Compresses all but `depth` chunks at each end of a list; 0 disables this.
    pub fn with_depth(self, depth: u32) -> Self {
        ChunkLimit { depth: depth as usize, ..self }
    }

    /// Forces elements of at least `len` bytes into plain chunks; 0 disables this.
    pub fn with_plain(self, len: u64) -> Self {
        let len = usize::try_from(len).ok().filter(|len| *len > 0).unwrap_or(usize::MAX);
        ChunkLimit { plain: len.min(self.plain), ..self }
    }

    fn allows(self, bytes: usize, count: usize) -> bool {
        bytes <= self.bytes && count <= self.count
    }

    /// Whether an element needs a plain chunk of its own.
    #[inline]
    pub(super) fn is_plain(self, text: &[u8]) -> bool {
        text.len() >= self.plain
    }

    /// Whether a pack of this many bytes may have another `entry` bytes of one more element.
    #[inline]
    pub(super) fn has_room(self, pack: Pack<'_>, entry: usize) -> bool {
        self.allows(pack.entries().len() + CHUNK_OVERHEAD + entry, pack.len() + 1)
    }

    /// Whether a pack keeps to the limit.
    #[inline]
    pub(super) fn holds(self, pack: Pack<'_>) -> bool {
        self.allows(pack.entries().len() + CHUNK_OVERHEAD, pack.len())
    }

    /// Whether a packed list stays one when it gets these elements.
    #[inline]
    pub fn stays_packed(self, pack: Pack<'_>, texts: &[&[u8]]) -> bool {
        let bytes = texts.iter().map(|text| text.len()).sum::<usize>();
        // Entries take more than their texts, and must fit whatever the limit.
        self.allows(pack.entries().len() + CHUNK_OVERHEAD + bytes, pack.len() + texts.len())
            && pack.bytes().len() + bytes + MAX_ENTRY_OVERHEAD * texts.len() <= PACKED_MAX
            && !texts.iter().any(|text| self.is_plain(text))
    }

    /// Whether a shrunken list converts back to a pack. The threshold is half the limit, for
    /// hysteresis.
    pub(super) fn packs_again(self, pack: Pack<'_>) -> bool {
        let bytes = if self.count == usize::MAX { self.bytes / 2 } else { PACKED_MAX };
        pack.entries().len() + CHUNK_OVERHEAD <= bytes && pack.len() <= self.count / 2
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_are_bytes_or_elements() {
        let bytes =
            [-1, -2, -3, -4, -5, -6, i64::MIN].map(|setting| ChunkLimit::new(setting).bytes);
        assert_eq!(bytes, [4096, 8192, 16_384, 32_768, 65_536, 65_536, 65_536]);
        let counts = [0, 1, 128, i64::MAX].map(|setting| ChunkLimit::new(setting).count);
        assert_eq!(counts, [1, 1, 128, 32_767]);
        assert_eq!(ChunkLimit::new(128).bytes, 8192);
    }
}
