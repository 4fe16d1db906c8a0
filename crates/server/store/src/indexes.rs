//! Search indexes. See docs/internals/indexes.md.
//!
//! Only their [`Definitions`] are data, which is replicated and saved. Each server derives the
//! indexes from its keys, and the crate `search` runs the queries.

mod definitions;
mod live;
mod query;

pub use definitions::{DEFINITION_FIELD, Definitions, foreign_index_command};
pub(crate) use definitions::{FOREIGN_INDEX_TYPES, index_name};
pub use live::IndexingTurn;
pub(crate) use live::{LiveIndex, LiveIndexes};
pub(crate) use query::{
    BACKGROUND_STEPS, BRIEF_STEPS, FrozenQuery, QueryRequest, UNINTERRUPTED_STEPS, run_query,
};
pub use query::{IndexWait, Rows};

/// The database whose keys can be indexed, as in Redis.
pub const INDEXED_DB: u32 = 0;

/// Why an FT command has failed. The texts are replies, and libraries match on those of Redis.
#[derive(Debug, thiserror::Error)]
pub(crate) enum IndexError {
    #[error("Index already exists")]
    Exists,
    #[error("Unknown index name")]
    Unknown,
    #[error("Unknown Index name")]
    UnknownToDrop,
    #[error("No such index {}", .0.escape_ascii())]
    UnknownToQuery(Vec<u8>),
    #[error("Unknown index name (or name is an alias itself)")]
    UnknownForAlias,
    #[error("Alias already exists")]
    AliasExists,
    #[error("Alias does not exist")]
    UnknownAlias,
    #[error("Cannot create index on db != 0")]
    OtherDatabase,
    #[error("NOPERM User does not have the required permissions to query the index")]
    Denied,
    #[error("ERR There can be at most {0} indexes and as many aliases. Drop one first")]
    TooMany(usize),
    #[error("ERR The index is being built or updated. Try again, or query it outside a script")]
    NotCurrent,
    #[error("OOM The server lacks the memory to build this index. Delete keys, or drop an index")]
    BuildStopped,
    #[error("ERR syntax error")]
    Syntax,
    #[error(transparent)]
    Search(#[from] search::Error),
}
