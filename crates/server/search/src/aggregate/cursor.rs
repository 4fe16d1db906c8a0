//! The rows of an aggregation, kept until a client has read them.

use std::collections::VecDeque;

use wire::reply::Reply;

use super::options::CursorOptions;
use crate::value::Value;
use crate::{Budget, Error, results};

/// The unread rows of FT.AGGREGATE. Later changes to the index do not affect them.
#[derive(Debug)]
pub struct Cursor {
    /// The names and values of each row.
    rows: VecDeque<Box<[(Value, Value)]>>,
    pub(super) total: usize,
    options: CursorOptions,
    bytes: usize,
}

impl Cursor {
    pub(super) fn new(options: CursorOptions) -> Cursor {
        Cursor { rows: VecDeque::new(), total: 0, options, bytes: 0 }
    }

    /// Writes the next `count` rows, by default as many as last time, followed by `id`.
    ///
    /// Returns whether rows remain. If none do, the reply has the ID 0.
    pub fn read(&mut self, id: u64, count: Option<usize>, reply: &mut Reply<'_>) -> bool {
        self.options.count = count.filter(|&count| count > 0).unwrap_or(self.options.count);
        reply.array(2);
        self.write_rows(self.options.count, reply);
        let has_more = !self.rows.is_empty();
        reply.integer(if has_more { id as i64 } else { 0 });
        has_more
    }

    /// Returns how long the cursor may stay unread.
    pub fn max_idle_ms(&self) -> u64 {
        self.options.max_idle_ms
    }

    /// Estimates the memory of the unread rows in bytes.
    pub fn footprint(&self) -> usize {
        size_of::<Cursor>() + self.bytes
    }

    pub(super) fn push(&mut self, row: Vec<(Value, Value)>, budget: &Budget) -> Result<(), Error> {
        let bytes = row_bytes(&row);
        budget.hold(bytes)?;
        // Formatting the values for the reply is charged now, because reading has no budget.
        budget.spend(5 + row.len() * 8)?;
        self.bytes += bytes;
        self.rows.push_back(row.into());
        Ok(())
    }

    pub(super) fn write_rows(&mut self, count: usize, reply: &mut Reply<'_>) {
        let count = count.min(self.rows.len());
        results::begin(self.total, count, 1, reply);
        for row in self.rows.drain(..count) {
            self.bytes -= row_bytes(&row);
            results::begin_result(1, reply);
            results::label("extra_attributes", reply);
            reply.map(row.len());
            for (name, value) in &row {
                name.write(reply);
                value.write(reply);
            }
            results::end_result(reply);
        }
        results::end(self.total, reply);
    }
}

fn row_bytes(row: &[(Value, Value)]) -> usize {
    32 + row.iter().map(|(name, value)| name.footprint() + value.footprint()).sum::<usize>()
}
