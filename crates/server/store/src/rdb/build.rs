//! Builds collections from decoded elements or RDB blobs.
//!
//! Collections are built directly in their in-memory encoding. Input is untrusted: duplicates are
//! detected, and declared counts only select the initial encoding.

mod hash;
mod large;
mod list;
mod set;
mod zset;

use super::error::ErrorKind;
use super::format::{code, type_name};
use super::reader::{Loaded, Settings};
use super::ziplist::{Ziplist, Zipmap};
use crate::pack::{self, Element, Pack, PackMut};
use crate::table::Hasher;
use crate::value::Packing;
use hash::HashBuilder;
use list::ListBuilder;
use set::SetBuilder;
use zset::ZsetBuilder;
pub(super) use zset::is_before;

/// Leaves room in the count of a pack for an insertion before a list chunk splits.
const MAX_ENTRIES: u64 = 32_000;

/// Why a collection in RDB data cannot be loaded.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum CollectionError {
    /// Its encoding is corrupt.
    Encoding,
    /// A member or field is duplicated.
    Duplicate,
    /// The last pair is incomplete.
    Odd,
    /// A score is not a number.
    Score,
    /// A quicklist node has an unknown container type.
    Node,
    /// It has no elements.
    Empty,
    /// The expiry of a hash field is not a time.
    Expiry,
    /// A stream's idempotent IDs or their limits are invalid.
    Idempotency,
    /// A hash template is invalid, or does not fit the hash.
    Template,
    /// A stream's length or last ID is not that of its entries.
    Summary,
    /// A group and its consumers do not agree on what is pending.
    Pending,
}

impl CollectionError {
    /// Converts to an error for this RDB type; the key is filled in later.
    pub(super) fn of_type(self, code: u8) -> ErrorKind {
        let type_name = type_name(code).unwrap_or_default();
        ErrorKind::BadCollection { type_name, fault: self, key: Vec::new() }
    }
}

/// A collection under construction.
#[derive(Debug)]
pub(super) enum Builder {
    List(ListBuilder),
    Set(SetBuilder),
    Zset(ZsetBuilder),
    Hash(HashBuilder),
}

impl Builder {
    /// Creates a builder for an RDB type and declared size; `None` for other types.
    pub(super) fn new(number: u8, announced: u64, settings: &Settings) -> Option<Self> {
        Some(match number {
            code::LIST | code::LIST_ZIPLIST | code::LIST_QUICKLIST | code::LIST_QUICKLIST_2 => {
                Builder::List(ListBuilder::default())
            }
            code::SET | code::SET_INTSET | code::SET_LISTPACK => {
                Builder::Set(SetBuilder::new(announced, settings))
            }
            code::ZSET | code::ZSET_2 | code::ZSET_ZIPLIST | code::ZSET_LISTPACK => {
                Builder::Zset(ZsetBuilder::new(announced, settings))
            }
            code::HASH | code::HASH_ZIPMAP | code::HASH_ZIPLIST | code::HASH_LISTPACK => {
                Builder::Hash(HashBuilder::new(announced, settings))
            }
            _ => return None,
        })
    }

    /// Adds an element of a list or a set.
    pub(super) fn add(&mut self, text: &[u8], settings: &Settings) -> Result<(), CollectionError> {
        match self {
            Builder::List(lists) => {
                lists.add(text, settings);
                Ok(())
            }
            Builder::Set(sets) => sets.add(text, settings),
            _ => Err(CollectionError::Encoding),
        }
    }

    /// Adds a field of a hash.
    pub(super) fn add_pair(
        &mut self,
        field: &[u8],
        value: &[u8],
        settings: &Settings,
    ) -> Result<(), CollectionError> {
        match self {
            Builder::Hash(hashes) => hashes.add(field, value, settings),
            _ => Err(CollectionError::Encoding),
        }
    }

    /// Adds a member of a sorted set.
    pub(super) fn add_scored(
        &mut self,
        member: &[u8],
        score: f64,
        settings: &Settings,
    ) -> Result<(), CollectionError> {
        match self {
            Builder::Zset(zsets) => zsets.add(member, score, settings),
            _ => Err(CollectionError::Encoding),
        }
    }

    /// Adds all elements of a listpack, ziplist, zipmap or intset.
    pub(super) fn take(
        &mut self,
        number: u8,
        bytes: &[u8],
        settings: &Settings,
    ) -> Result<(), CollectionError> {
        if let (Builder::Set(sets), code::SET_INTSET) = (&mut *self, number) {
            return sets.take_integers(bytes, settings);
        }
        let packed = Packed::new(number, bytes).ok_or(CollectionError::Encoding)?;
        match self {
            Builder::List(lists) => lists.take(packed, settings),
            Builder::Set(sets) => sets.take(packed, settings),
            Builder::Zset(zsets) => zsets.take(packed, settings),
            Builder::Hash(hashes) => hashes.take(packed, settings),
        }
    }

    /// Returns the finished value.
    pub(super) fn finish(self, settings: &Settings) -> Result<Loaded, CollectionError> {
        match self {
            Builder::List(lists) => Ok(lists.finish(settings)),
            Builder::Set(sets) => sets.finish(settings),
            Builder::Zset(zsets) => zsets.finish(settings),
            Builder::Hash(hashes) => hashes.finish(settings),
        }
    }

    /// Returns the approximate memory usage in bytes.
    pub(super) fn held(&self) -> usize {
        match self {
            Builder::List(lists) => lists.held(),
            Builder::Set(sets) => sets.held(),
            Builder::Zset(zsets) => zsets.held(),
            Builder::Hash(hashes) => hashes.held(),
        }
    }
}

/// A validated listpack, ziplist or zipmap.
#[derive(Clone, Copy, Debug)]
enum Packed<'a> {
    Listpack { entries: &'a [u8], len: usize },
    Ziplist(Ziplist<'a>),
    Zipmap(Zipmap<'a>),
}

impl<'a> Packed<'a> {
    fn new(number: u8, bytes: &'a [u8]) -> Option<Self> {
        match number {
            code::HASH_LISTPACK
            | code::ZSET_LISTPACK
            | code::SET_LISTPACK
            | code::LIST_QUICKLIST_2 => {
                let (entries, len) = pack::from_listpack(bytes)?;
                Some(Packed::Listpack { entries, len })
            }
            code::HASH_ZIPMAP => Zipmap::new(bytes).map(Packed::Zipmap),
            _ => Ziplist::new(bytes).map(Packed::Ziplist),
        }
    }

    /// A pack as it would be saved.
    fn of(pack: Pack<'a>) -> Self {
        Packed::Listpack { entries: pack.entries(), len: pack.len() }
    }

    /// How many elements it has.
    fn len(self) -> usize {
        match self {
            Packed::Listpack { len, .. } => len,
            Packed::Ziplist(list) => list.len(),
            Packed::Zipmap(map) => 2 * map.len(),
        }
    }

    fn each(
        self,
        mut each: impl FnMut(Element<'a>) -> Result<(), CollectionError>,
    ) -> Result<(), CollectionError> {
        match self {
            Packed::Listpack { entries, .. } => pack::iter_entries(entries).try_for_each(&mut each),
            Packed::Ziplist(list) => list.iter().try_for_each(&mut each),
            Packed::Zipmap(map) => map.iter().try_for_each(&mut each),
        }
    }

    /// The same with two elements at a time.
    fn pairs(
        self,
        mut each: impl FnMut(Element<'a>, Element<'a>) -> Result<(), CollectionError>,
    ) -> Result<(), CollectionError> {
        let mut first = None;
        self.each(|element| match first.take() {
            Some(first) => each(first, element),
            None => {
                first = Some(element);
                Ok(())
            }
        })?;
        if first.is_none() { Ok(()) } else { Err(CollectionError::Odd) }
    }

    /// Converts to a pack if it fits in `most` elements and `bytes` bytes.
    fn to_pack(self, most: u64, bytes: usize) -> Option<Vec<u8>> {
        if self.len() as u64 > most.min(MAX_ENTRIES) {
            return None;
        }
        if let Packed::Listpack { entries, len } = self {
            let fits = pack::EMPTY.len() + entries.len() <= bytes;
            return fits.then(|| [&(len as u16).to_le_bytes(), entries].concat());
        }
        let mut new = pack::EMPTY.to_vec();
        let mut pack = PackMut::new(&mut new);
        let _ = self.each(|element| {
            element.with(|text| pack.push_back(text));
            Ok(())
        });
        (new.len() <= bytes).then_some(new)
    }
}

/// Whether a pack of so many members or fields has room for another, of `more` bytes.
fn has_room(pack: Pack<'_>, items: usize, is_long: bool, more: usize) -> bool {
    pack::can_hold(is_long || pack.is_oversized(), items + 1, pack.bytes().len() + more)
}

/// Returns the value of a finished pack of a set, sorted set or hash, unless it has duplicates.
fn finish_pack(
    packing: Packing,
    bytes: Vec<u8>,
    hasher: Hasher,
) -> Result<Loaded, CollectionError> {
    let pack = Pack::new(&bytes);
    if pack.is_empty() {
        return Ok(Loaded::Empty(packing.kind()));
    }
    // A score follows each member of a sorted set, and a value each field of a hash.
    let step = if matches!(packing, Packing::Set) { 1 } else { 2 };
    if !are_different(pack.iter().step_by(step), hasher) {
        return Err(CollectionError::Duplicate);
    }
    Ok(Loaded::Packed(packing, bytes))
}

/// Whether no two elements are the same.
pub(super) fn are_different<'a>(
    mut elements: impl Iterator<Item = Element<'a>>,
    hasher: Hasher,
) -> bool {
    /// Up to this many elements are compared pairwise.
    const FEW: usize = 8;
    let mut seen = [Element::Int(0); FEW];
    for len in 0..FEW {
        let Some(element) = elements.next() else { return true };
        if seen[..len].iter().any(|seen| are_same(*seen, element)) {
            return false;
        }
        seen[len] = element;
    }
    let hashed = |element: Element<'a>| (element.with(|text| hasher.hash(text).0), element);
    let mut elements: Vec<(u64, Element<'_>)> =
        seen.into_iter().chain(elements).map(hashed).collect();
    elements.sort_unstable_by_key(|(hash, _)| *hash);
    elements.windows(2).all(|pair| {
        let [(one, first), (other, second)] = pair else { return true };
        one != other || !are_same(*first, *second)
    })
}

fn are_same(one: Element<'_>, other: Element<'_>) -> bool {
    match (one, other) {
        (Element::Int(one), Element::Int(other)) => one == other,
        (Element::Bytes(one), Element::Bytes(other)) => one == other,
        // External data may encode an integer as a string.
        _ => one.with(|one| other.with(|other| one == other)),
    }
}
