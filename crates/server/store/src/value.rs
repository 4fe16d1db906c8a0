//! Value types and their in-memory representations.
//!
//! A small value is stored inline in its entry: an integer, a short string or a packed collection.
//! Larger values are heap-allocated and shared with snapshots: [`BigString`] for strings, [`Large`]
//! for collections.

mod copy;
mod extension;
mod large;
mod pages;

pub(crate) use copy::EntryCopy;
pub(crate) use extension::Tracking;
pub use extension::{Extension, Extensions};
pub use large::{Large, Packing};
pub use pages::{PAGE, Page, Pages};

use crate::hash::PackedExpiring;
use crate::module::ModuleValue;
use std::sync::Arc;

/// Strings up to this length live inside their entry; longer ones in an allocation of their own.
pub const INLINE_MAX: usize = 4096;

/// Collections up to this many bytes can be packed inside their entry, whatever the settings say.
pub const PACKED_MAX: usize = u16::MAX as usize;

/// The type of a value, numbered as in Redis's object header.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[repr(u8)]
pub enum Kind {
    /// A string.
    String = 0,
    /// A list.
    List = 1,
    /// A set.
    Set = 2,
    /// A sorted set.
    Zset = 3,
    /// A hash.
    Hash = 4,
    /// A type that Redis implements as a module.
    Module = 5,
    /// A stream.
    Stream = 6,
}

/// A heap-allocated string.
#[derive(Clone, Debug)]
pub enum BigString {
    /// One shared allocation.
    Shared(Arc<[u8]>),
    /// A string that was changed in place, in shared pages.
    Paged(Pages),
}

impl BigString {
    /// Length of the string in bytes.
    pub fn len(&self) -> usize {
        match self {
            BigString::Shared(bytes) => bytes.len(),
            BigString::Paged(pages) => pages.len(),
        }
    }

    /// Whether the string is empty.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Bytes of memory it accounts for, shared or not.
    pub fn footprint(&self) -> usize {
        match self {
            BigString::Shared(bytes) => bytes.len() + 16,
            BigString::Paged(pages) => pages.len() + size_of_val(pages.pages()),
        }
    }

    /// Writes `bytes` at `at`, growing the string with zeros where needed. A shared allocation is
    /// first split into pages, so that only the affected ones are copied.
    #[inline]
    pub fn write(&mut self, at: usize, bytes: &[u8]) {
        if let BigString::Shared(whole) = self {
            match Arc::get_mut(whole).and_then(|whole| whole.get_mut(at..at + bytes.len())) {
                Some(part) => return part.copy_from_slice(bytes),
                None => *self = BigString::Paged(Pages::of(whole)),
            }
        }
        if let BigString::Paged(pages) = self {
            pages.write(at, bytes);
        }
    }

    /// Undoes the growth that a [`BigString::write`] has caused, which leaves the string in pages.
    pub(crate) fn truncate(&mut self, len: usize) {
        if let BigString::Paged(pages) = self {
            pages.truncate(len);
        }
    }

    /// Copies a range, which must lie inside.
    pub(crate) fn copy_range(&self, range: std::ops::Range<usize>) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(range.len());
        match self {
            BigString::Shared(whole) => bytes.extend_from_slice(&whole[range]),
            BigString::Paged(pages) => pages.copy(range, |run| bytes.extend_from_slice(run)),
        }
        bytes
    }

    /// Returns the first contiguous byte range for writing, copying it first if it is shared.
    pub fn first_run_mut(&mut self) -> &mut [u8] {
        match self {
            BigString::Shared(bytes) => Arc::make_mut(bytes),
            BigString::Paged(pages) => pages.first_mut(),
        }
    }

    /// Whether a snapshot treats it like a large collection: it is written in parts, and counts as
    /// retained memory only as far as writes copy or remove it.
    #[inline]
    pub(crate) fn is_huge(&self) -> bool {
        self.len() >= 8 << 20
    }

    /// The part that a snapshot writes next, from a multiple of [`PAGE`], and where the one after
    /// it begins.
    pub(crate) fn part_at(&self, at: u64) -> (Page, Option<u64>) {
        let start = at as usize;
        let page = match self {
            BigString::Shared(bytes) => {
                Page { bytes: Arc::clone(bytes), start, len: (bytes.len() - start).min(16 * PAGE) }
            }
            BigString::Paged(pages) => pages.pages()[start / PAGE].clone(),
        };
        let end = start + page.len;
        (page, (end < self.len()).then_some(end as u64))
    }

    /// The bytes that dropping it frees.
    pub(crate) fn unshared_len(&self) -> usize {
        let own = |bytes: &Arc<[u8]>| if Arc::strong_count(bytes) == 1 { bytes.len() } else { 0 };
        match self {
            BigString::Shared(bytes) => own(bytes),
            BigString::Paged(pages) => pages.pages().iter().map(|page| own(&page.bytes)).sum(),
        }
    }

    /// Bytes that were copied since the last call because they were shared.
    pub(crate) fn take_copied(&mut self) -> usize {
        if let BigString::Paged(pages) = self { std::mem::take(&mut pages.copied) } else { 0 }
    }

    /// Returns the string's contiguous byte ranges.
    pub fn runs(&self) -> Vec<Page> {
        match self {
            BigString::Shared(bytes) => {
                vec![Page { bytes: Arc::clone(bytes), start: 0, len: bytes.len() }]
            }
            BigString::Paged(pages) => pages.pages().to_vec(),
        }
    }
}

/// A read-only view of a value, borrowed from its entry.
#[derive(Clone, Copy, Debug)]
pub enum View<'a> {
    /// A string that is a canonical 64-bit integer.
    Int(i64),
    /// A short string.
    Bytes(&'a [u8]),
    /// A long string.
    Big(&'a BigString),
    /// A small collection.
    Packed(Packing, &'a [u8]),
    /// A large collection.
    Large(&'a Large),
}

impl<'a> View<'a> {
    /// Its type.
    #[inline]
    pub fn kind(self) -> Kind {
        match self {
            View::Int(_) | View::Bytes(_) | View::Big(_) => Kind::String,
            View::Packed(packing, _) => packing.kind(),
            View::Large(large) => large.kind(),
        }
    }

    /// Returns the name that TYPE replies with.
    pub fn type_name(self) -> &'static str {
        match (self, self.kind()) {
            (View::Large(Large::Module(value)), _) => value.module_type().name,
            (_, Kind::String) => "string",
            (_, Kind::List) => "list",
            (_, Kind::Set) => "set",
            (_, Kind::Zset) => "zset",
            (_, Kind::Hash) => "hash",
            (_, Kind::Module) => "module",
            (_, Kind::Stream) => "stream",
        }
    }

    /// Returns the value if it has this module type.
    pub fn module<T: ModuleValue>(self) -> Option<&'a T> {
        if let View::Large(Large::Module(value)) = self { value.downcast() } else { None }
    }

    /// What the table records about the value, if it has an extension.
    #[inline]
    pub(crate) fn tracking(self) -> Option<Tracking> {
        match self {
            View::Large(large) => large.tracking(),
            View::Packed(Packing::ExpiringHash, bytes) => {
                let due = PackedExpiring::new(bytes).next_expiry();
                Some(Tracking { extension: Extension::FieldExpiry, due })
            }
            _ => None,
        }
    }

    /// Length of the string in bytes. A collection counts as the empty string here.
    pub fn string_len(self) -> usize {
        match self {
            View::Packed(..) | View::Large(_) => 0,
            View::Int(n) => itoa::Buffer::new().format(n).len(),
            View::Bytes(bytes) => bytes.len(),
            View::Big(big) => big.len(),
        }
    }

    /// Appends the string to `out`. Does nothing for a collection.
    pub fn append_to(self, out: &mut Vec<u8>) {
        match self {
            View::Packed(..) | View::Large(_) => {}
            View::Int(n) => out.extend_from_slice(itoa::Buffer::new().format(n).as_bytes()),
            View::Bytes(bytes) => out.extend_from_slice(bytes),
            View::Big(BigString::Shared(bytes)) => out.extend_from_slice(bytes),
            View::Big(BigString::Paged(pages)) => {
                pages.copy(0..pages.len(), |run| out.extend_from_slice(run));
            }
        }
    }

    /// Copies the string into a vector.
    pub fn to_vec(self) -> Vec<u8> {
        let mut out = Vec::with_capacity(self.string_len());
        self.append_to(&mut out);
        out
    }
}

/// A value about to be stored.
#[derive(Clone, Debug)]
pub enum NewEntryValue<'a> {
    /// A string that is a canonical 64-bit integer.
    Int(i64),
    /// A string of at most [`INLINE_MAX`] bytes.
    Bytes(&'a [u8]),
    /// The same, as APPEND and SETRANGE leave it; OBJECT ENCODING names it differently.
    Raw(&'a [u8]),
    /// A heap-allocated string.
    Big(BigString),
    /// A collection of at most [`PACKED_MAX`] bytes.
    Packed(Packing, &'a [u8]),
    /// A heap-allocated collection.
    Large(Large),
}

impl<'a> NewEntryValue<'a> {
    /// The smallest form of a string.
    pub fn string(bytes: &'a [u8]) -> Self {
        if bytes.len() <= 20
            && let Some(n) = wire::number::parse_i64(bytes)
        {
            return NewEntryValue::Int(n);
        }
        NewEntryValue::raw(bytes)
    }

    /// A string that stays bytes even where it looks like a number.
    pub fn raw(bytes: &'a [u8]) -> Self {
        if bytes.len() <= INLINE_MAX {
            NewEntryValue::Bytes(bytes)
        } else {
            NewEntryValue::Big(BigString::Shared(Arc::from(bytes)))
        }
    }
}
