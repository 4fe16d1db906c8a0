//! A byte buffer that moves to a temporary file when it grows large.
#![allow(unsafe_code)]

use memmap2::MmapMut;
use rustix::fs::{FallocateFlags, fallocate};
use std::fs::File;
use std::io::{self, Write};
use std::ops::Deref;

/// The most bytes that a buffer keeps on the heap.
const HEAP_LIMIT: usize = 16 << 20;

/// Like a `Vec<u8>`, but the kernel can reclaim the memory of a large one, because it is a mapped
/// file in `TMPDIR`. If there is no room for that file, the bytes stay on the heap.
#[derive(Default)]
pub struct SpillBuffer {
    heap: Vec<u8>,
    mapped: Option<Box<Mapped>>,
}

struct Mapped {
    file: File,
    map: MmapMut,
    len: usize,
}

/// Maps `capacity` bytes. They are allocated first, or a full disk would raise SIGBUS.
fn map(file: &File, capacity: usize) -> io::Result<MmapMut> {
    fallocate(file, FallocateFlags::empty(), 0, capacity as u64)?;
    // SAFETY: The file has no name, so only its buffer changes it, and that never shortens it.
    unsafe { MmapMut::map_mut(file) }
}

impl SpillBuffer {
    /// Appends bytes.
    #[inline]
    pub fn extend_from_slice(&mut self, bytes: &[u8]) {
        if self.mapped.is_none() && self.heap.len() + bytes.len() <= HEAP_LIMIT {
            self.heap.extend_from_slice(bytes);
        } else {
            self.extend_large(bytes);
        }
    }

    fn extend_large(&mut self, bytes: &[u8]) {
        let has_given_up = self.heap.len() > HEAP_LIMIT;
        if has_given_up || self.extend_file(bytes).is_err() {
            self.move_to_heap(0);
            self.heap.extend_from_slice(bytes);
        }
    }

    fn extend_file(&mut self, bytes: &[u8]) -> io::Result<()> {
        let end = self.len() + bytes.len();
        let mapped = match &mut self.mapped {
            Some(mapped) => mapped,
            None => {
                let (file, len) = (tempfile::tempfile()?, self.heap.len());
                let mut map = map(&file, end + HEAP_LIMIT)?;
                map[..len].copy_from_slice(&std::mem::take(&mut self.heap));
                self.mapped.insert(Box::new(Mapped { file, map, len }))
            }
        };
        if end > mapped.map.len() {
            mapped.map = map(&mapped.file, end + HEAP_LIMIT)?;
        }
        mapped.map[mapped.len..end].copy_from_slice(bytes);
        mapped.len = end;
        Ok(())
    }

    fn move_to_heap(&mut self, from: usize) {
        if let Some(mapped) = self.mapped.take() {
            self.heap = mapped.map[from..mapped.len].to_vec();
        }
    }

    /// Removes the first `count` bytes.
    pub fn consume(&mut self, count: usize) {
        match &mut self.mapped {
            _ if count == 0 => {}
            Some(mapped) if mapped.len - count > HEAP_LIMIT => {
                mapped.map.copy_within(count..mapped.len, 0);
                mapped.len -= count;
            }
            Some(_) => self.move_to_heap(count),
            None => {
                self.heap.drain(..count);
                self.heap.shrink_to(4 * self.heap.len().max(1 << 16));
            }
        }
    }
}

impl Deref for SpillBuffer {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        self.mapped.as_ref().map_or(&self.heap, |mapped| &mapped.map[..mapped.len])
    }
}

impl AsRef<[u8]> for SpillBuffer {
    fn as_ref(&self) -> &[u8] {
        self
    }
}

/// It never fails.
impl Write for SpillBuffer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bytes_are_the_same_on_the_heap_and_in_a_file() {
        let piece = (0..=250).collect::<Vec<u8>>().repeat(HEAP_LIMIT / 400);
        let (mut buffer, mut model) = (SpillBuffer::default(), Vec::new());
        for (pieces, consumed, is_mapped) in
            [(1, 7, false), (1, 0, true), (3, 9, true), (0, 4 * piece.len(), false), (1, 1, true)]
        {
            (0..pieces).for_each(|_| buffer.extend_from_slice(&piece));
            (0..pieces).for_each(|_| model.extend_from_slice(&piece));
            buffer.consume(consumed);
            model.drain(..consumed);
            assert!(*buffer == model && buffer.mapped.is_some() == is_mapped);
        }
    }
}
