//! Bounds the work and the memory of a query without a clock.

use std::cell::Cell;

use crate::{Error, limits};

const STEPS_PER_MS: u64 = 50_000;

/// The work that a query may still do, in steps of about 20 ns.
#[derive(Debug)]
pub struct Budget {
    // Cells, because the stages of an aggregation share the budget.
    left: Cell<u64>,
    /// The query's TIMEOUT passes when `left` would drop below this. Zero if it cannot pass.
    reserve: Cell<u64>,
    held_bytes: Cell<usize>,
    max_bytes: usize,
}

impl Budget {
    /// Allows `steps` steps.
    pub fn new(steps: u64) -> Budget {
        Budget {
            left: Cell::new(steps),
            reserve: Cell::new(0),
            held_bytes: Cell::new(0),
            max_bytes: usize::MAX,
        }
    }

    /// Allows the query to keep at most this much memory.
    #[must_use]
    pub fn with_max_bytes(self, max_bytes: usize) -> Budget {
        Budget { max_bytes, ..self }
    }

    /// Returns the steps that have not been spent.
    pub fn remaining(&self) -> u64 {
        self.left.get()
    }

    /// Forgets the timeout and the memory of an earlier command.
    pub(crate) fn begin_command(&mut self) {
        *self = Budget::new(self.remaining()).with_max_bytes(self.max_bytes);
    }

    pub(crate) fn set_timeout(&self, timeout_ms: u64) {
        let steps = timeout_ms.saturating_mul(STEPS_PER_MS);
        self.reserve.set(if timeout_ms == 0 { 0 } else { self.left.get().saturating_sub(steps) });
    }

    #[inline]
    pub(crate) fn spend(&self, steps: usize) -> Result<(), Error> {
        if steps as u64 > self.available() {
            return Err(self.exhausted());
        }
        self.left.set(self.left.get() - steps as u64);
        Ok(())
    }

    /// Charges for copying, comparing or hashing `bytes` bytes.
    pub(crate) fn spend_bytes(&self, bytes: usize) -> Result<(), Error> {
        self.spend(1 + bytes / 64)
    }

    /// Charges for memory that the query keeps.
    pub(crate) fn hold(&self, bytes: usize) -> Result<(), Error> {
        self.held_bytes.set(self.held_bytes.get().saturating_add(bytes));
        limits::RESULT_BYTES.check(self.held_bytes.get())?;
        if self.held_bytes.get() > self.max_bytes {
            return Err(Error::OutOfMemory);
        }
        self.spend_bytes(bytes)
    }

    /// Gives back memory that [`hold`](Self::hold) charged for.
    pub(crate) fn release(&self, bytes: usize) {
        self.held_bytes.set(self.held_bytes.get().saturating_sub(bytes));
    }

    /// Runs a search of a vector index, which counts its own steps.
    pub(crate) fn lend<T>(
        &self,
        search: impl FnOnce(&mut u64) -> Result<T, vector::Error>,
    ) -> Result<T, Error> {
        let mut steps = self.available();
        let result = search(&mut steps);
        self.left.set(self.reserve.get() + steps);
        result.map_err(|error| match error {
            vector::Error::OutOfSteps => self.exhausted(),
            _ => Error::invalid(format!("Error parsing vector similarity query: {error}")),
        })
    }

    fn available(&self) -> u64 {
        self.left.get() - self.reserve.get()
    }

    #[cold]
    fn exhausted(&self) -> Error {
        if self.reserve.get() > 0 { Error::Timeout } else { Error::OutOfSteps }
    }
}
