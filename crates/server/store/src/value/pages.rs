//! Long strings in pages.

use std::sync::Arc;

/// Page size of long strings that are modified in place.
///
/// With its reference counts a page exactly fills an allocator size class.
pub const PAGE: usize = 64 * 1024 - COUNTS;

/// Size of the reference counts of an `Arc`.
const COUNTS: usize = 2 * size_of::<usize>();

/// A long string in copy-on-write pages: a write copies one page and a snapshot one pointer per
/// page.
#[derive(Clone, Debug, Default)]
pub struct Pages {
    pages: Vec<Page>,
    len: usize,
    /// Bytes that writes have copied because they were shared.
    pub(super) copied: usize,
}

/// A range of a shared allocation.
#[derive(Clone, Debug)]
pub struct Page {
    /// The allocation.
    pub bytes: Arc<[u8]>,
    /// First byte.
    pub start: usize,
    /// Number of bytes.
    pub len: usize,
}

impl Page {
    /// Its bytes.
    pub fn as_slice(&self) -> &[u8] {
        &self.bytes[self.start..self.start + self.len]
    }
}

impl Pages {
    /// Splits a shared allocation into pages without copying it.
    pub fn of(bytes: &Arc<[u8]>) -> Self {
        let pages = (0..bytes.len())
            .step_by(PAGE)
            .map(|start| Page {
                bytes: Arc::clone(bytes),
                start,
                len: PAGE.min(bytes.len() - start),
            })
            .collect();
        Pages { pages, len: bytes.len(), copied: 0 }
    }

    /// Length in bytes.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Whether it holds nothing.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// The pages in order; all but the last are [`PAGE`] bytes long.
    pub fn pages(&self) -> &[Page] {
        &self.pages
    }

    /// Writes `bytes` at `at`, growing the string with zeros where needed.
    pub fn write(&mut self, mut at: usize, mut bytes: &[u8]) {
        self.grow(at + bytes.len());
        while !bytes.is_empty() {
            let (index, within) = (at / PAGE, at % PAGE);
            let n = bytes.len().min(PAGE - within);
            let page = &mut self.pages[index];
            self.copied += if page.is_shared() { page.len } else { 0 };
            let page = page.own();
            page[within..within + n].copy_from_slice(&bytes[..n]);
            bytes = &bytes[n..];
            at += n;
        }
    }

    /// Returns the first page for writing.
    pub(super) fn first_mut(&mut self) -> &mut [u8] {
        self.pages.first_mut().map_or(&mut [], Page::own)
    }

    /// Adds `bytes` at the end.
    pub fn append(&mut self, bytes: &[u8]) {
        self.write(self.len, bytes);
    }

    /// The bytes of `range`, which must lie inside.
    pub fn copy(&self, range: std::ops::Range<usize>, mut each: impl FnMut(&[u8])) {
        let (mut at, end) = (range.start, range.end);
        while at < end {
            let page = self.pages[at / PAGE].as_slice();
            let within = at % PAGE;
            let n = (end - at).min(page.len() - within);
            each(&page[within..within + n]);
            at += n;
        }
    }

    /// Shortens the string to `len`, which must not exceed its length.
    pub(super) fn truncate(&mut self, len: usize) {
        self.pages.truncate(len.div_ceil(PAGE));
        let in_full_pages = self.pages.len().saturating_sub(1) * PAGE;
        if let Some(last) = self.pages.last_mut() {
            last.len = len - in_full_pages;
        }
        self.len = len;
    }

    fn grow(&mut self, len: usize) {
        while self.len < len {
            match self.pages.last_mut() {
                Some(last) if last.len < PAGE => {
                    let n = (PAGE - last.len).min(len - self.len);
                    last.extend(n);
                    self.len += n;
                }
                _ => self.pages.push(Page { bytes: Arc::from([]), start: 0, len: 0 }),
            }
        }
    }
}

impl Page {
    fn is_shared(&self) -> bool {
        // Reading the count is cheaper than `get_mut`, which takes a lock.
        self.start != 0 || Arc::strong_count(&self.bytes) > 1
    }

    /// Returns the bytes for writing, copying them first if shared.
    fn own(&mut self) -> &mut [u8] {
        if self.is_shared() {
            self.bytes = Arc::from(self.as_slice());
            self.start = 0;
        }
        // The line above made it the only owner.
        &mut Arc::get_mut(&mut self.bytes).expect("a page just copied is not shared")[..self.len]
    }

    /// Appends `n` zero bytes. A new page is sized exactly, since it may never grow; later growth
    /// doubles up to the page size.
    fn extend(&mut self, n: usize) {
        let len = self.len + n;
        let fits = self.start + len <= self.bytes.len() && Arc::get_mut(&mut self.bytes).is_some();
        if !fits {
            let doubled = (len + COUNTS).next_power_of_two() - COUNTS;
            let room = if self.len == 0 { len } else { doubled.clamp(48, PAGE) };
            let mut bytes = vec![0; room];
            bytes[..self.len].copy_from_slice(self.as_slice());
            *self = Page { bytes: Arc::from(bytes), start: 0, len: self.len };
        }
        let (from, to) = (self.start + self.len, self.start + len);
        if let Some(bytes) = Arc::get_mut(&mut self.bytes) {
            bytes[from..to].fill(0);
        }
        self.len = len;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(pages: &Pages) -> Vec<u8> {
        let mut out = vec![];
        pages.copy(0..pages.len(), |run| out.extend_from_slice(run));
        out
    }

    #[test]
    fn pages_behave_as_one_string_and_leave_shared_bytes_alone() {
        let original: Vec<u8> = (0..200_000u32).map(|i| i as u8).collect();
        let shared: Arc<[u8]> = Arc::from(&original[..]);
        let mut pages = Pages::of(&shared);
        let frozen = pages.clone();
        let mut model = original.clone();
        let edits: [(usize, usize); 6] =
            [(0, 3), (65_530, 20), (199_999, 5), (300_000, 70_000), (131_072, 1), (370_000, 9)];
        for (at, len) in edits {
            let bytes = vec![0xEE; len];
            pages.write(at, &bytes);
            model.resize(model.len().max(at + len), 0);
            model[at..at + len].copy_from_slice(&bytes);
            assert!(text(&pages) == model, "after a write of {len} at {at}");
        }
        for _ in 0..10_000 {
            pages.append(b"tail");
            model.extend_from_slice(b"tail");
        }
        assert!(text(&pages) == model);
        assert!(text(&frozen) == original);
        assert!(pages.pages().iter().rev().skip(1).all(|p| p.len == PAGE));
    }
}
