//! An array by document ID that grows without moving more than one chunk.

const CHUNK_LEN: usize = 4096;

/// One value for each document ID.
#[derive(Default)]
pub(crate) struct Column<T> {
    chunks: Vec<Vec<T>>,
}

impl<T: Default> Column<T> {
    #[inline]
    pub(crate) fn get(&self, id: u32) -> Option<&T> {
        self.chunks.get(id as usize / CHUNK_LEN)?.get(id as usize % CHUNK_LEN)
    }

    /// Returns the value of `id`, which is the default if it has never been set.
    pub(crate) fn slot(&mut self, id: u32) -> &mut T {
        let (chunk, offset) = (id as usize / CHUNK_LEN, id as usize % CHUNK_LEN);
        if self.chunks.len() <= chunk {
            self.chunks.resize_with(chunk + 1, Vec::new);
        }
        let chunk = &mut self.chunks[chunk];
        if chunk.len() <= offset {
            chunk.resize_with(offset + 1, T::default);
        }
        &mut chunk[offset]
    }

    pub(crate) fn footprint(&self) -> usize {
        let last = self.chunks.last().map_or(0, Vec::capacity);
        (self.chunks.len().saturating_sub(1) * CHUNK_LEN + last) * size_of::<T>()
    }
}
