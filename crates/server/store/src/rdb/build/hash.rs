//! Builds hashes from RDB data.

use super::large::LargeBuilder;
use super::{CollectionError, Packed, finish_pack, has_room};
use crate::map::Map;
use crate::pack::{self, Element, Pack, PackMut, size_of_entry};
use crate::rdb::reader::{Loaded, Settings};
use crate::value::{Kind, Large, PACKED_MAX, Packing};

/// A hash under construction.
#[derive(Debug)]
pub(in crate::rdb) enum HashBuilder {
    Small(Vec<u8>),
    Large(LargeBuilder<Map>),
}

impl HashBuilder {
    pub(super) fn new(announced: u64, settings: &Settings) -> Self {
        if announced > settings.thresholds.hash_entries {
            HashBuilder::Large(LargeBuilder::default())
        } else {
            HashBuilder::Small(pack::EMPTY.to_vec())
        }
    }

    pub(super) fn add(
        &mut self,
        field: &[u8],
        value: &[u8],
        settings: &Settings,
    ) -> Result<(), CollectionError> {
        if let HashBuilder::Small(bytes) = self {
            let is_long = field.len().max(value.len()) as u64 > settings.thresholds.hash_value;
            let (pack, size) = (Pack::new(bytes), size_of_entry(field) + size_of_entry(value));
            let few = pack.len() as u64 / 2 < settings.thresholds.hash_entries;
            if few && has_room(pack, pack.len() / 2, is_long, size) {
                PackMut::new(bytes).mark_if(is_long).push_back_pair(field, value);
                return Ok(());
            }
        }
        self.large(settings)?.add(field, value, settings.hasher)
    }

    pub(super) fn take(
        &mut self,
        packed: Packed<'_>,
        settings: &Settings,
    ) -> Result<(), CollectionError> {
        let most = settings.thresholds.hash_entries.saturating_mul(2);
        // Redis checks element lengths against the limit only for zipmaps.
        let longest = match packed {
            Packed::Zipmap(map) => map.iter().map(Element::len).max().unwrap_or(0),
            _ => 0,
        };
        let short = longest as u64 <= settings.thresholds.hash_value;
        if let Some(bytes) = packed.to_pack(most, PACKED_MAX).filter(|_| short) {
            if !packed.len().is_multiple_of(2) {
                return Err(CollectionError::Odd);
            }
            *self = HashBuilder::Small(bytes);
            return Ok(());
        }
        let map = self.large(settings)?;
        packed.pairs(|field, value| {
            field.with(|field| value.with(|value| map.add(field, value, settings.hasher)))
        })
    }

    /// Returns the large encoding, converting first if needed.
    fn large(&mut self, settings: &Settings) -> Result<&mut LargeBuilder<Map>, CollectionError> {
        if let HashBuilder::Small(bytes) = self {
            let mut map = LargeBuilder::default();
            Packed::of(Pack::new(bytes)).pairs(|field, value| {
                let hasher = settings.hasher;
                field.with(|field| value.with(|value| map.add(field, value, hasher)))
            })?;
            *self = HashBuilder::Large(map);
        }
        match self {
            HashBuilder::Large(map) => Ok(map),
            HashBuilder::Small(_) => Err(CollectionError::Encoding),
        }
    }

    pub(super) fn finish(self, settings: &Settings) -> Result<Loaded, CollectionError> {
        Ok(match self {
            HashBuilder::Large(map) if map.is_empty() => Loaded::Empty(Kind::Hash),
            HashBuilder::Large(map) => Loaded::Large(Large::Hash(map.finish(settings.hasher)?)),
            HashBuilder::Small(bytes) => finish_pack(Packing::Hash, bytes, settings.hasher)?,
        })
    }

    pub(super) fn held(&self) -> usize {
        match self {
            HashBuilder::Small(bytes) => bytes.capacity(),
            HashBuilder::Large(map) => map.held(),
        }
    }
}
