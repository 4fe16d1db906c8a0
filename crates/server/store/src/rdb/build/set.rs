//! Builds sets from RDB data.

use super::large::LargeBuilder;
use super::{CollectionError, Packed, finish_pack, has_room};
use crate::intset::{self, Intset};
use crate::map::Map;
use crate::pack::{self, Pack, PackMut, size_of_entry};
use crate::rdb::reader::{Loaded, Settings};
use crate::value::{Kind, Large, PACKED_MAX, Packing};
use wire::number::parse_i64;

/// A set under construction.
#[derive(Debug)]
pub(in crate::rdb) enum SetBuilder {
    Integers(Vec<u8>),
    Small(Vec<u8>),
    Large(LargeBuilder<Map>),
}

/// Bytes of the widest integer.
const WIDEST: usize = 8;

/// The text of no integer is longer.
const INTEGER_TEXT: usize = 20;

impl SetBuilder {
    /// Starts as an intset unless the declared size is too large.
    pub(super) fn new(announced: u64, settings: &Settings) -> Self {
        if announced > settings.thresholds.intset_entries {
            SetBuilder::Large(LargeBuilder::default())
        } else {
            SetBuilder::Integers(intset::EMPTY.to_vec())
        }
    }

    pub(super) fn add(&mut self, text: &[u8], settings: &Settings) -> Result<(), CollectionError> {
        if let SetBuilder::Integers(bytes) = self {
            let set = Intset::new(bytes);
            let room = (set.len() + 1) * WIDEST < PACKED_MAX;
            match parse_i64(text).filter(|_| text.len() <= INTEGER_TEXT && room) {
                Some(n) if intset::insert(bytes, n) => return Ok(()),
                Some(_) => return Err(CollectionError::Duplicate),
                None => self.mix(settings)?,
            }
        }
        if let SetBuilder::Small(bytes) = self {
            let pack = Pack::new(bytes);
            let few = (pack.len() as u64) < settings.thresholds.set_entries;
            let is_long = text.len() as u64 > settings.thresholds.set_value;
            if few && has_room(pack, pack.len(), is_long, size_of_entry(text)) {
                PackMut::new(bytes).mark_if(is_long).push_back(text);
                return Ok(());
            }
        }
        self.large(settings)?.add(text, &[], settings.hasher)
    }

    /// Converts the intset so that it can hold a non-integer.
    fn mix(&mut self, settings: &Settings) -> Result<(), CollectionError> {
        let SetBuilder::Integers(bytes) = self else { return Ok(()) };
        let set = Intset::new(bytes);
        let longest = set.iter().map(|n| pack::Element::Int(n).len() as u64).max().unwrap_or(0);
        let few = (set.len() as u64) < settings.thresholds.set_entries;
        if !few || longest > settings.thresholds.set_value {
            return self.large(settings).map(|_| ());
        }
        let mut small = pack::EMPTY.to_vec();
        for n in set.iter() {
            let mut digits = itoa::Buffer::new();
            PackMut::new(&mut small).push_back(digits.format(n).as_bytes());
        }
        *self = SetBuilder::Small(small);
        Ok(())
    }

    pub(super) fn take(
        &mut self,
        packed: Packed<'_>,
        settings: &Settings,
    ) -> Result<(), CollectionError> {
        if let Some(bytes) = packed.to_pack(settings.thresholds.set_entries, PACKED_MAX) {
            *self = SetBuilder::Small(bytes);
            return Ok(());
        }
        let map = self.large(settings)?;
        packed.each(|member| member.with(|member| map.add(member, &[], settings.hasher)))
    }

    pub(super) fn take_integers(
        &mut self,
        bytes: &[u8],
        settings: &Settings,
    ) -> Result<(), CollectionError> {
        let set = intset::from_rdb(bytes).ok_or(CollectionError::Encoding)?;
        let few = Intset::new(&set).len() as u64 <= settings.thresholds.intset_entries;
        let small = few && set.len() <= PACKED_MAX;
        *self = SetBuilder::Integers(set);
        if small { Ok(()) } else { self.large(settings).map(|_| ()) }
    }

    /// Returns the large encoding, converting first if needed.
    fn large(&mut self, settings: &Settings) -> Result<&mut LargeBuilder<Map>, CollectionError> {
        let mut map = LargeBuilder::default();
        match self {
            SetBuilder::Large(_) => {}
            SetBuilder::Integers(bytes) => {
                let mut digits = itoa::Buffer::new();
                for n in Intset::new(bytes).iter() {
                    map.add(digits.format(n).as_bytes(), &[], settings.hasher)?;
                }
                *self = SetBuilder::Large(map);
            }
            SetBuilder::Small(bytes) => {
                for member in Pack::new(bytes).iter() {
                    member.with(|text| map.add(text, &[], settings.hasher))?;
                }
                *self = SetBuilder::Large(map);
            }
        }
        match self {
            SetBuilder::Large(map) => Ok(map),
            _ => Err(CollectionError::Encoding),
        }
    }

    pub(super) fn finish(self, settings: &Settings) -> Result<Loaded, CollectionError> {
        Ok(match self {
            SetBuilder::Large(map) if map.is_empty() => Loaded::Empty(Kind::Set),
            SetBuilder::Large(map) => Loaded::Large(Large::Set(map.finish(settings.hasher)?)),
            SetBuilder::Integers(bytes) if Intset::new(&bytes).is_empty() => {
                Loaded::Empty(Kind::Set)
            }
            SetBuilder::Integers(bytes) => Loaded::Packed(Packing::Integers, bytes),
            SetBuilder::Small(bytes) => finish_pack(Packing::Set, bytes, settings.hasher)?,
        })
    }

    pub(super) fn held(&self) -> usize {
        match self {
            SetBuilder::Integers(bytes) | SetBuilder::Small(bytes) => bytes.capacity(),
            SetBuilder::Large(map) => map.held(),
        }
    }
}
