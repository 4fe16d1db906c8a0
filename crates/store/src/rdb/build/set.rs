//! Builds sets from RDB data.

use super::{Fault, Packed, are_different, has_room, put_new};
use crate::intset::{self, Intset};
use crate::map::Map;
use crate::pack::{self, Pack, PackMut, size_of_entry};
use crate::rdb::reader::{Loaded, Settings};
use crate::value::{Kind, Large, PACKED_MAX, Packing};
use wire::number::parse_i64;

/// A set under construction.
#[derive(Debug)]
pub(in crate::rdb) enum Sets {
    Integers(Vec<u8>),
    Small(Vec<u8>),
    Large(Map),
}

/// Bytes of the widest integer.
const WIDEST: usize = 8;

/// The text of no integer is longer.
const INTEGER_TEXT: usize = 20;

impl Sets {
    /// Starts as an intset unless the declared size is too large.
    pub(super) fn new(announced: u64, settings: &Settings) -> Self {
        if announced > settings.thresholds.intset_entries {
            Sets::Large(Map::default())
        } else {
            Sets::Integers(intset::EMPTY.to_vec())
        }
    }

    pub(super) fn add(&mut self, text: &[u8], settings: &Settings) -> Result<(), Fault> {
        if let Sets::Integers(bytes) = self {
            let set = Intset::new(bytes);
            let room = (set.len() + 1) * WIDEST < PACKED_MAX;
            match parse_i64(text).filter(|_| text.len() <= INTEGER_TEXT && room) {
                Some(n) if intset::insert(bytes, n) => return Ok(()),
                Some(_) => return Err(Fault::Twice),
                None => self.mix(settings)?,
            }
        }
        if let Sets::Small(bytes) = self {
            let few = (Pack::new(bytes).len() as u64) < settings.thresholds.set_entries;
            let short = text.len() as u64 <= settings.thresholds.set_value;
            if few && short && has_room(bytes, size_of_entry(text)) {
                PackMut::new(bytes).push_back(text);
                return Ok(());
            }
        }
        put_new(self.large(settings)?, text, &[], settings.hasher)
    }

    /// Converts the intset so that it can hold a non-integer.
    fn mix(&mut self, settings: &Settings) -> Result<(), Fault> {
        let Sets::Integers(bytes) = self else { return Ok(()) };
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
        *self = Sets::Small(small);
        Ok(())
    }

    pub(super) fn take(&mut self, packed: Packed<'_>, settings: &Settings) -> Result<(), Fault> {
        if let Some(bytes) = packed.to_pack(settings.thresholds.set_entries, PACKED_MAX) {
            *self = Sets::Small(bytes);
            return Ok(());
        }
        let map = self.large(settings)?;
        packed.each(|member| member.with(|member| put_new(map, member, &[], settings.hasher)))
    }

    pub(super) fn take_integers(&mut self, bytes: &[u8], settings: &Settings) -> Result<(), Fault> {
        let set = intset::from_rdb(bytes).ok_or(Fault::Form)?;
        let few = Intset::new(&set).len() as u64 <= settings.thresholds.intset_entries;
        let small = few && set.len() <= PACKED_MAX;
        *self = Sets::Integers(set);
        if small { Ok(()) } else { self.large(settings).map(|_| ()) }
    }

    /// Returns the large encoding, converting first if needed.
    fn large(&mut self, settings: &Settings) -> Result<&mut Map, Fault> {
        let mut map = Map::default();
        match self {
            Sets::Large(_) => {}
            Sets::Integers(bytes) => {
                let mut digits = itoa::Buffer::new();
                for n in Intset::new(bytes).iter() {
                    put_new(&mut map, digits.format(n).as_bytes(), &[], settings.hasher)?;
                }
                *self = Sets::Large(map);
            }
            Sets::Small(bytes) => {
                for member in Pack::new(bytes).iter() {
                    member.with(|text| put_new(&mut map, text, &[], settings.hasher))?;
                }
                *self = Sets::Large(map);
            }
        }
        match self {
            Sets::Large(map) => Ok(map),
            _ => Err(Fault::Form),
        }
    }

    pub(super) fn finish(self, settings: &Settings) -> Result<Loaded, Fault> {
        Ok(match self {
            Sets::Large(map) if map.is_empty() => Loaded::Empty(Kind::Set),
            Sets::Large(map) => Loaded::Large(Large::Set(map)),
            Sets::Integers(bytes) if Intset::new(&bytes).is_empty() => Loaded::Empty(Kind::Set),
            Sets::Integers(bytes) => Loaded::Packed(Packing::Integers, bytes),
            Sets::Small(bytes) => {
                let pack = Pack::new(&bytes);
                if pack.is_empty() {
                    return Ok(Loaded::Empty(Kind::Set));
                }
                if !are_different(pack.iter(), settings.hasher) {
                    return Err(Fault::Twice);
                }
                Loaded::Packed(Packing::Set, bytes)
            }
        })
    }

    pub(super) fn held(&self) -> usize {
        match self {
            Sets::Integers(bytes) | Sets::Small(bytes) => bytes.capacity(),
            Sets::Large(map) => map.footprint(),
        }
    }
}
