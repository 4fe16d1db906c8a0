//! Reading and modifying part of a string, whatever its representation.

use crate::table::Edit;
use crate::value::{BigString, INLINE_MAX, NewEntryValue, PAGE, Pages, View};
use std::borrow::Cow;
use std::ops::Range;

/// The maximum length of any string, whatever `proto-max-bulk-len` allows: a longer one could be
/// neither loaded nor replicated.
pub const STRING_MAX: usize = u32::MAX as usize;

/// A read-only view of a string's bytes.
#[derive(Clone)]
pub enum StringRef<'a> {
    /// A string in one piece. Only the digits of an integer are owned.
    Contiguous(Cow<'a, [u8]>),
    /// A string of several pages.
    Paged(&'a Pages),
}

impl<'a> StringRef<'a> {
    /// What a missing key reads as.
    pub const EMPTY: Self = StringRef::Contiguous(Cow::Borrowed(&[]));

    /// Returns `None` if the value has another type.
    #[inline]
    pub fn of(view: View<'a>) -> Option<Self> {
        let bytes = match view {
            View::Int(_) => return Some(StringRef::Contiguous(Cow::Owned(view.to_vec()))),
            View::Bytes(bytes) => bytes,
            View::Big(BigString::Shared(bytes)) => bytes,
            View::Big(BigString::Paged(pages)) => match pages.pages() {
                [only] => only.as_slice(),
                _ => return Some(StringRef::Paged(pages)),
            },
            View::Packed(..) | View::Large(_) => return None,
        };
        Some(StringRef::Contiguous(Cow::Borrowed(bytes)))
    }

    /// Returns the length in bytes.
    #[inline]
    pub fn len(&self) -> usize {
        match self {
            StringRef::Contiguous(bytes) => bytes.len(),
            StringRef::Paged(pages) => pages.len(),
        }
    }

    /// Whether the string is empty.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the contiguous bytes that start at `at`; none beyond the end.
    #[inline]
    pub fn run_at(&self, at: usize) -> &[u8] {
        let run = match self {
            StringRef::Contiguous(bytes) => bytes.get(at..),
            StringRef::Paged(pages) => {
                pages.pages().get(at / PAGE).and_then(|page| page.as_slice().get(at % PAGE..))
            }
        };
        run.unwrap_or_default()
    }

    /// Iterates over the contiguous parts of a range, with their offsets. The range may extend
    /// beyond the end.
    #[inline]
    pub fn runs(&self, mut range: Range<usize>) -> impl Iterator<Item = (usize, &[u8])> {
        std::iter::from_fn(move || {
            let (at, run) = (range.start, self.run_at(range.start));
            let run = &run[..run.len().min(range.len())];
            range.start += run.len();
            (!run.is_empty()).then_some((at, run))
        })
    }

    /// Returns `N` bytes from `at`, with zeros beyond the end.
    #[inline]
    pub fn read<const N: usize>(&self, at: usize) -> [u8; N] {
        if let Some(bytes) = self.run_at(at).first_chunk() {
            return *bytes;
        }
        let mut bytes = [0; N];
        for (offset, run) in self.runs(at..at + N) {
            bytes[offset - at..][..run.len()].copy_from_slice(run);
        }
        bytes
    }
}

/// Writes into the key's string in place, creating it and padding it with zeros as needed. The key
/// must not hold another type.
#[inline]
pub fn write(edit: &mut Edit<'_, '_>, at: usize, bytes: &[u8]) {
    static ZEROS: [u8; INLINE_MAX] = [0; INLINE_MAX];
    let end = at + bytes.len();
    match edit.entry().map(|entry| entry.view()) {
        Some(View::Big(_)) => edit.write_big(at, bytes),
        Some(View::Bytes(old)) if end <= INLINE_MAX => {
            let len = old.len();
            if at > len {
                edit.splice_string(len..len, &ZEROS[len..at]);
            }
            edit.splice_string(at..end.min(len.max(at)), bytes);
        }
        old => {
            let old = old.map(View::to_vec).unwrap_or_default();
            rebuild(edit, old, at, bytes);
        }
    }
}

/// Writes into a string that is new or changes its representation.
fn rebuild(edit: &mut Edit<'_, '_>, mut old: Vec<u8>, at: usize, bytes: &[u8]) {
    let end = at + bytes.len();
    if old.len().max(end) > INLINE_MAX {
        let mut pages = Pages::default();
        pages.append(&old);
        pages.write(at, bytes);
        return edit.put_keeping_expiry(NewEntryValue::Big(BigString::Paged(pages)));
    }
    old.resize(old.len().max(end), 0);
    old[at..end].copy_from_slice(bytes);
    edit.put_keeping_expiry(NewEntryValue::Raw(&old));
}

/// Replaces a range of the key's string with bytes of any length. A long string is copied if its
/// length changes.
pub fn splice(edit: &mut Edit<'_, '_>, range: Range<usize>, with: &[u8]) {
    match edit.entry().map(|entry| entry.view()) {
        Some(View::Bytes(old)) if old.len() - range.len() + with.len() <= INLINE_MAX => {
            edit.splice_string(range, with);
        }
        Some(_) if range.len() == with.len() => write(edit, range.start, with),
        old => {
            let mut bytes = old.map(View::to_vec).unwrap_or_default();
            bytes.splice(range, with.iter().copied());
            edit.put_keeping_expiry(modified(&bytes));
        }
    }
}

/// Returns the value for a computed string, which OBJECT ENCODING reports as `raw`.
pub fn modified(bytes: &[u8]) -> NewEntryValue<'_> {
    if bytes.len() <= INLINE_MAX { NewEntryValue::Raw(bytes) } else { NewEntryValue::raw(bytes) }
}
