//! The documents that contain one term, with the term's frequency and positions in each.

/// A block is split beyond either size, which bounds the memory that a change moves.
const BLOCK_DOCUMENTS_MAX: usize = 256;
const BLOCK_POSITIONS_MAX: usize = 4096;

/// Where a word occurs: its number in the document, and its TEXT field.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Position(u32);

impl Position {
    pub(super) fn new(word_number: u32, field: u8) -> Position {
        Position(word_number << 8 | u32::from(field))
    }

    pub(crate) fn word_number(self) -> u32 {
        self.0 >> 8
    }

    pub(crate) fn field(self) -> u8 {
        self.0 as u8
    }

    /// `fields` has a bit for each TEXT field.
    #[inline]
    pub(crate) fn is_in(self, fields: u128) -> bool {
        fields >> self.field() & 1 == 1
    }
}

/// The occurrences of a term, in ascending order of document ID.
#[derive(Default)]
pub(crate) struct Postings {
    /// No block is empty.
    blocks: Vec<Block>,
    len: usize,
}

#[derive(Default)]
struct Block {
    entries: Vec<BlockEntry>,
    positions: Vec<Position>,
}

#[derive(Clone, Copy)]
struct BlockEntry {
    id: u32,
    frequency: u32,
    /// The entry's positions begin where those of the entry before it end.
    positions_end: u32,
}

/// The occurrences of a term in one document.
#[derive(Clone, Copy)]
pub(crate) struct Posting<'p> {
    block: &'p Block,
    offset: usize,
}

impl<'p> Posting<'p> {
    #[inline]
    pub(crate) fn id(self) -> u32 {
        self.block.entries[self.offset].id
    }

    /// Returns the number of occurrences, weighted by their fields.
    #[inline]
    pub(crate) fn frequency(self) -> u32 {
        self.block.entries[self.offset].frequency
    }

    #[inline]
    pub(crate) fn positions(self) -> &'p [Position] {
        &self.block.positions[self.block.start(self.offset)..self.block.start(self.offset + 1)]
    }

    /// Returns whether the term occurs in one of `fields`.
    #[inline]
    pub(crate) fn is_in(self, fields: u128) -> bool {
        fields == u128::MAX || self.positions().iter().any(|position| position.is_in(fields))
    }
}

impl Postings {
    /// Returns the number of documents.
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = Posting<'_>> {
        let blocks = self.blocks.iter();
        blocks
            .flat_map(|block| (0..block.entries.len()).map(move |offset| Posting { block, offset }))
    }

    /// Appends the documents that have the term in one of `fields`.
    pub(crate) fn append_ids(&self, fields: u128, ids: &mut Vec<u32>) {
        if fields == u128::MAX {
            ids.reserve(self.len);
            for block in &self.blocks {
                ids.extend(block.entries.iter().map(|entry| entry.id));
            }
        } else {
            ids.extend(self.iter().filter(|posting| posting.is_in(fields)).map(Posting::id));
        }
    }

    pub(crate) fn get(&self, id: u32) -> Option<Posting<'_>> {
        let block = self.blocks.get(self.block_of(id))?;
        Some(Posting { block, offset: block.find(id).ok()? })
    }

    pub(crate) fn reader(&self) -> Reader<'_> {
        Reader { blocks: &self.blocks, offset: 0 }
    }

    /// Adds a document that is not in the list.
    pub(super) fn insert(&mut self, id: u32, frequency: u32, positions: &[Position]) {
        self.len += 1;
        let is_last = self.blocks.last().is_none_or(|block| block.last_id() < id);
        if is_last && self.blocks.last().is_none_or(Block::is_full) {
            // Most terms occur in one document, so the first allocations are exact.
            if self.blocks.is_empty() {
                self.blocks.reserve_exact(1);
            }
            let entry = BlockEntry { id, frequency, positions_end: positions.len() as u32 };
            self.blocks.push(Block { entries: vec![entry], positions: positions.to_vec() });
            return;
        }
        let number = if is_last { self.blocks.len() - 1 } else { self.block_of(id) };
        let block = &mut self.blocks[number];
        let must_split = block.is_full();
        block.insert(id, frequency, positions);
        if must_split {
            let upper = block.split_off_half();
            self.blocks.insert(number + 1, upper);
        }
    }

    /// Removes a document that is in the list.
    pub(super) fn remove(&mut self, id: u32) {
        self.len -= 1;
        let number = self.block_of(id);
        self.blocks[number].remove(id);
        if self.blocks[number].entries.is_empty() {
            self.blocks.remove(number);
        }
    }

    /// Returns the first block that ends at or after `id`.
    fn block_of(&self, id: u32) -> usize {
        self.blocks.partition_point(|block| block.last_id() < id)
    }
}

/// Looks up documents in ascending order, each from the place of the one before it.
pub(crate) struct Reader<'p> {
    blocks: &'p [Block],
    offset: usize,
}

impl<'p> Reader<'p> {
    #[inline]
    pub(crate) fn seek(&mut self, id: u32) -> Option<Posting<'p>> {
        if self.blocks.first()?.last_id() < id {
            let skipped = self.blocks.partition_point(|block| block.last_id() < id);
            *self = Reader { blocks: &self.blocks[skipped..], offset: 0 };
        }
        let block = self.blocks.first()?;
        // The block ends at or after `id`, so both loops stop within it.
        while block.entries.get(self.offset + 16).is_some_and(|entry| entry.id <= id) {
            self.offset += 16;
        }
        while block.entries[self.offset].id < id {
            self.offset += 1;
        }
        (block.entries[self.offset].id == id).then_some(Posting { block, offset: self.offset })
    }
}

impl Block {
    fn last_id(&self) -> u32 {
        self.entries[self.entries.len() - 1].id
    }

    fn is_full(&self) -> bool {
        self.entries.len() >= BLOCK_DOCUMENTS_MAX || self.positions.len() >= BLOCK_POSITIONS_MAX
    }

    fn find(&self, id: u32) -> Result<usize, usize> {
        if self.last_id() < id {
            return Err(self.entries.len());
        }
        self.entries.binary_search_by_key(&id, |entry| entry.id)
    }

    /// Returns where the positions of the entry at `offset` begin.
    #[inline]
    fn start(&self, offset: usize) -> usize {
        offset.checked_sub(1).map_or(0, |before| self.entries[before].positions_end as usize)
    }

    fn insert(&mut self, id: u32, frequency: u32, positions: &[Position]) {
        let offset = self.find(id).expect_err("a document is added to a term once");
        let start = self.start(offset);
        self.positions.splice(start..start, positions.iter().copied());
        self.entries.insert(offset, BlockEntry { id, frequency, positions_end: start as u32 });
        for entry in &mut self.entries[offset..] {
            entry.positions_end += positions.len() as u32;
        }
    }

    fn remove(&mut self, id: u32) {
        let offset = self.find(id).expect("the document was added to the term");
        let removed = self.positions.drain(self.start(offset)..self.start(offset + 1)).len();
        self.entries.remove(offset);
        for entry in &mut self.entries[offset..] {
            entry.positions_end -= removed as u32;
        }
        if self.positions.len() < self.positions.capacity() / 4 {
            self.shrink();
        }
    }

    fn split_off_half(&mut self) -> Block {
        let half = self.entries.len() / 2;
        let start = self.start(half);
        let mut entries = self.entries.split_off(half);
        for entry in &mut entries {
            entry.positions_end -= start as u32;
        }
        let upper = Block { entries, positions: self.positions.split_off(start) };
        self.shrink();
        upper
    }

    fn shrink(&mut self) {
        self.entries.shrink_to_fit();
        self.positions.shrink_to_fit();
    }
}
