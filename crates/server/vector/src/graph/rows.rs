//! A table with a row of fixed length for each node. It grows by pages, because moving a table of
//! a million vectors to a larger allocation would stall the caller.

const PAGE_ROWS: usize = 256;

#[derive(Debug)]
pub(super) struct Rows<T> {
    pages: Vec<Vec<T>>,
    row_len: usize,
    rows: usize,
}

impl<T: Copy + Default> Rows<T> {
    pub(super) fn new(row_len: usize) -> Self {
        Rows { pages: Vec::new(), row_len, rows: 0 }
    }

    pub(super) fn grow_to(&mut self, rows: u32) {
        while self.rows < rows as usize {
            if self.rows.is_multiple_of(PAGE_ROWS) {
                // The first page starts small, for the sake of small indexes.
                let capacity = if self.rows == 0 { 1 } else { PAGE_ROWS };
                self.pages.push(Vec::with_capacity(capacity * self.row_len));
            }
            let page = &mut self.pages[self.rows / PAGE_ROWS];
            page.resize(page.len() + self.row_len, T::default());
            self.rows += 1;
        }
    }

    pub(super) fn footprint(&self) -> usize {
        let last_page = self.pages.last().map_or(0, Vec::capacity);
        let full_pages = self.pages.len().saturating_sub(1);
        (full_pages * PAGE_ROWS * self.row_len + last_page) * size_of::<T>()
    }

    #[inline]
    pub(super) fn get(&self, row: u32) -> &[T] {
        let start = row as usize % PAGE_ROWS * self.row_len;
        &self.pages[row as usize / PAGE_ROWS][start..start + self.row_len]
    }

    pub(super) fn get_mut(&mut self, row: u32) -> &mut [T] {
        let start = row as usize % PAGE_ROWS * self.row_len;
        &mut self.pages[row as usize / PAGE_ROWS][start..start + self.row_len]
    }
}
