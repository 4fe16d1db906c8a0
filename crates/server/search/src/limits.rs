//! The limits on definitions, documents and queries. `docs/use/search.md` lists them.

use crate::Error;

/// The greatest allowed amount of something.
#[derive(Clone, Copy)]
pub(crate) struct Limit {
    pub(crate) max: usize,
    what: &'static str,
}

impl Limit {
    pub(crate) fn check(self, amount: usize) -> Result<(), Error> {
        if amount > self.max {
            return Err(Error::Limit { what: self.what, max: self.max });
        }
        Ok(())
    }
}

pub(crate) const FIELDS: Limit = Limit { max: 1024, what: "fields in a schema" };
/// A query keeps a set of TEXT fields in a `u128`.
pub(crate) const TEXT_FIELDS: Limit = Limit { max: 128, what: "TEXT fields in a schema" };
pub(crate) const DIMENSIONS: Limit = Limit { max: 32_768, what: "dimensions of a vector" };
/// A position has 24 bits.
pub(crate) const WORDS: Limit = Limit { max: (1 << 24) - 1, what: "words in a document" };
pub(crate) const NESTING: Limit = Limit { max: 128, what: "levels of nesting" };
pub(crate) const CLAUSES: Limit = Limit { max: 100_000, what: "clauses in a query" };
pub(crate) const EXPANSIONS: Limit =
    Limit { max: 1_000_000, what: "terms that the patterns of a query match" };
pub(crate) const OPERATORS: Limit = Limit { max: 10_000, what: "operands in an expression" };
pub(crate) const STAGES: Limit = Limit { max: 256, what: "steps in an aggregation" };
pub(crate) const PROPERTIES: Limit = Limit { max: 4096, what: "properties in a result" };
pub(crate) const SEARCH_RESULTS: Limit =
    Limit { max: 1_000_000, what: "results (offset plus count) of a search" };
pub(crate) const STRING_BYTES: Limit = Limit { max: 16 << 20, what: "bytes in a computed string" };
pub(crate) const RESULT_BYTES: Limit =
    Limit { max: 512 << 20, what: "bytes in the rows and the reply of a query" };
