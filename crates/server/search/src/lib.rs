//! The engine of the `FT.*` commands: index definitions, indexes, queries and their replies.
//!
//! An [`Index`] owns a copy of each of its documents, so a query needs nothing but `&Index` and
//! can run on any thread. See `docs/internals/search-engine.md`.
#![forbid(unsafe_code)]

mod aggregate;
mod args;
mod budget;
pub mod cluster;
mod column;
mod definition;
mod document;
mod error;
mod expression;
mod index;
mod language;
mod limits;
mod order;
mod overlay;
mod partial;
mod plan;
mod query;
mod request;
mod results;
mod search;
mod source;
mod tag_values;
#[cfg(test)]
mod tests;
mod value;
mod words;

pub use aggregate::{Cursor, CursorRequest, Cursors};
pub use budget::Budget;
pub use definition::Definition;
pub use document::{Document, HashFields, KeyType};
pub use error::Error;
pub use index::{Index, Progress};
pub use overlay::{Overlay, View};
