//! The index of a TAG attribute: a set of documents for each tag.

use std::borrow::Cow;
use std::collections::BTreeMap;

use roaring::RoaringBitmap;

use crate::definition::TagOptions;
use crate::words;

/// A tag's entry in the tree and the allocations of a small set.
const TAG_OVERHEAD_BYTES: usize = 224;
/// Between the bit that a member of a dense set takes and the container of a sparse one.
const MEMBER_BYTES: usize = 4;

/// The documents of each tag.
pub(crate) struct TagIndex {
    pub(crate) documents: BTreeMap<Box<[u8]>, RoaringBitmap>,
    options: TagOptions,
    indexes_empty: bool,
    bytes: usize,
}

impl TagIndex {
    pub(super) fn new(options: TagOptions, indexes_empty: bool) -> TagIndex {
        TagIndex { documents: BTreeMap::new(), options, indexes_empty, bytes: 0 }
    }

    /// Replaces the values of a document, and returns the number of tags that it looked up.
    pub(super) fn update(&mut self, id: u32, old: &[&[u8]], new: &[&[u8]]) -> usize {
        let (old, new) = (self.tags(old), self.tags(new));
        for tag in old.iter().filter(|tag| new.binary_search(tag).is_err()) {
            let documents = self.documents.get_mut(&**tag).expect("the tag was indexed");
            documents.remove(id);
            self.bytes -= MEMBER_BYTES;
            if documents.is_empty() {
                self.documents.remove(&**tag);
                self.bytes -= TAG_OVERHEAD_BYTES + tag.len();
            }
        }
        for tag in new.iter().filter(|tag| old.binary_search(tag).is_err()) {
            self.bytes += MEMBER_BYTES;
            if let Some(documents) = self.documents.get_mut(&**tag) {
                documents.insert(id);
            } else {
                self.documents.insert(Box::from(&**tag), RoaringBitmap::from([id]));
                self.bytes += TAG_OVERHEAD_BYTES + tag.len();
            }
        }
        old.len() + new.len()
    }

    pub(super) fn footprint(&self) -> usize {
        self.bytes
    }

    /// Returns the distinct tags of the values, in ascending order.
    fn tags<'v>(&self, values: &[&'v [u8]]) -> Vec<Cow<'v, [u8]>> {
        let separator = self.options.separator;
        let pieces = values.iter().flat_map(|value| value.split(|&byte| Some(byte) == separator));
        let mut tags: Vec<_> =
            pieces
                .map(<[u8]>::trim_ascii)
                .filter(|tag| self.indexes_empty || !tag.is_empty())
                .map(|tag| {
                    if self.options.is_case_sensitive { tag.into() } else { words::lowercase(tag) }
                })
                .collect();
        tags.sort_unstable();
        tags.dedup();
        tags
    }
}
