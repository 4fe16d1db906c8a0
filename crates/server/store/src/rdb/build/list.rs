//! Builds lists from RDB data.

use super::{CollectionError, Packed};
use crate::list::{ChunkLimit, List, ListChunk, NewElement, Side};
use crate::pack::Pack;
use crate::rdb::reader::{Loaded, Settings};
use crate::value::{Kind, Large, Packing};

/// A list under construction. It is converted to a pack at the end if small.
#[derive(Debug, Default)]
pub(in crate::rdb) struct ListBuilder(List);

/// Nodes up to this size are kept as they are; slightly above Redis's maximum.
const PART: usize = 80 * 1024;

impl ListBuilder {
    pub(super) fn add(&mut self, text: &[u8], settings: &Settings) {
        let limit = ChunkLimit::new(settings.thresholds.list_size);
        let limit = limit.with_depth(settings.thresholds.list_nodes.compress_depth);
        self.0.push(Side::Right, NewElement::new(text), limit);
    }

    /// Adds all elements of a packed form.
    pub(super) fn take(
        &mut self,
        packed: Packed<'_>,
        settings: &Settings,
    ) -> Result<(), CollectionError> {
        match packed.to_pack(u64::MAX, PART) {
            Some(bytes) => {
                self.0.push_part(ListChunk::Pack(bytes.into()));
                let depth = settings.thresholds.list_nodes.compress_depth as usize;
                self.0.compress_behind(Side::Right, depth);
                Ok(())
            }
            None => packed.each(|element| {
                element.with(|text| self.add(text, settings));
                Ok(())
            }),
        }
    }

    pub(super) fn finish(self, settings: &Settings) -> Loaded {
        let limit = ChunkLimit::new(settings.thresholds.list_size);
        let mut parts = self.0.parts();
        match (parts.next(), parts.next()) {
            (None, _) => Loaded::Empty(Kind::List),
            (Some(ListChunk::Pack(bytes)), None) if limit.stays_packed(Pack::new(bytes), &[]) => {
                Loaded::Packed(Packing::List, bytes.to_vec())
            }
            _ => Loaded::Large(Large::List(self.0)),
        }
    }

    pub(super) fn held(&self) -> usize {
        self.0.footprint()
    }
}
